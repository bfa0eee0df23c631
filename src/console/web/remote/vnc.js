// The display of a VNC session. The gateway has already logged in, so noVNC never sees a password.
import { find, importLibrary, onClick, part } from "./dom.js";
import { showNotice, writeClipboard } from "./panels.js";

/**
 * The part of noVNC's interface that this page uses.
 * @typedef {EventTarget & {
 *   background: string, scaleViewport: boolean, viewOnly: boolean, focus(): void, sendCtrlAltDel(): void,
 *   sendKey(keysym: number, code: string | null): void, clipboardPasteFrom(text: string): void,
 * }} Rfb
 */

const MAX_TYPED_CHARACTERS = 2000;
/** @type {Record<string, number>} */
const CONTROL_KEYSYMS = { "\n": 0xff0d, "\t": 0xff09 };

/** Presents the binary frames of a session to noVNC as a WebSocket. */
class Channel {
  binaryType = "arraybuffer";
  protocol = "";
  readyState = "open";
  onopen = null;
  onerror = null;
  /** @type {((event: {data: Uint8Array}) => void) | null} */
  onmessage = null;
  /** @type {((event: {code: number}) => void) | null} */
  onclose = null;

  /** @param {import("./connection.js").Connection} connection */
  constructor(connection) { this.connection = connection; }

  /** @param {Uint8Array<ArrayBuffer>} data */
  send(data) { this.connection.sendData(data); }

  close() {
    if (this.readyState === "closed") return;
    this.readyState = "closed";
    queueMicrotask(() => this.onclose?.({ code: 1000 }));
    // This has an effect only if noVNC closes the channel while the session is still open.
    this.connection.fail(tr("The VNC server sent data that the viewer cannot decode"), tr("Reconnect. If it happens again, check the VNC server's log."));
  }
}

/** Returns the X11 keysym that types a character. @param {string} character */
const keysymOf = (character) => {
  const codePoint = character.codePointAt(0) ?? 0;
  return CONTROL_KEYSYMS[character] ?? (codePoint < 0x100 ? codePoint : 0x1000000 + codePoint);
};

/**
 * Connects the clipboard panel. The device's clipboard only appears there, and reaches the user's when they copy it.
 * @param {() => Rfb | undefined} current
 */
const setUpClipboard = (current) => {
  const text = find("clipboard-text", HTMLTextAreaElement), panel = part("clipboard");
  onClick("show-clipboard", () => {
    panel.hidden = !panel.hidden;
    part("show-clipboard").setAttribute("aria-expanded", String(!panel.hidden));
    if (!panel.hidden) text.focus();
  });
  onClick("clipboard-copy", () => writeClipboard(text.value));
  onClick("clipboard-send", () => {
    current()?.clipboardPasteFrom(text.value);
    current()?.focus();
  });
  onClick("clipboard-type", () => {
    if (text.value.length > MAX_TYPED_CHARACTERS) showNotice(tr("At most {limit} characters can be typed. Send longer text to the device's clipboard.", { limit: MAX_TYPED_CHARACTERS }));
    else for (const character of text.value) current()?.sendKey(keysymOf(character), null);
  });
};

/** @returns {Promise<import("./session.js").Display>} */
export const createDisplay = async () => {
  /** @type {{default: new (target: HTMLElement, channel: Channel) => Rfb}} */
  const { default: RFB } = await importLibrary("novnc/core/rfb.js");
  const scale = find("scale", HTMLInputElement), viewOnly = find("view-only", HTMLInputElement);
  /** @type {{rfb: Rfb, channel: Channel} | undefined} */
  let session;

  const applyOptions = () => {
    part("remote").classList.toggle("view-only", viewOnly.checked);
    if (!session) return;
    session.rfb.scaleViewport = scale.checked;
    session.rfb.viewOnly = viewOnly.checked;
  };
  for (const option of [scale, viewOnly]) option.addEventListener("change", applyOptions);
  onClick("ctrl-alt-del", () => {
    session?.rfb.sendCtrlAltDel();
    session?.rfb.focus();
  });
  setUpClipboard(() => session?.rfb);
  // noVNC releases held keys only when the window loses the focus, not when another element gets it.
  part("screen").addEventListener("focusout", () => dispatchEvent(new Event("blur")));

  return {
    size: () => ({ columns: 80, rows: 24 }),
    attach(connection) {
      const channel = new Channel(connection), rfb = new RFB(part("screen"), channel);
      session = { rfb, channel };
      rfb.background = "transparent";
      rfb.addEventListener("clipboard", (event) => {
        if (event instanceof CustomEvent) find("clipboard-text", HTMLTextAreaElement).value = event.detail.text;
      });
      const attributes = { tabindex: "0", role: "application", "aria-label": tr("Remote desktop"), "aria-describedby": "leave-hint" };
      for (const [name, value] of Object.entries(attributes)) part("screen").querySelector("canvas")?.setAttribute(name, value);
      applyOptions();
    },
    write(data, done) {
      session?.channel.onmessage?.({ data });
      done();
    },
    detach() {
      session?.channel.close();
      session = undefined;
    },
    focus: () => session?.rfb.focus(),
  };
};
