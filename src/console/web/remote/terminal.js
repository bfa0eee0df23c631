// The display of an SSH or Telnet session.
import { find, importLibrary, onClick, part } from "./dom.js";
import { showNotice, writeClipboard } from "./panels.js";
import { openTerminal } from "./xterm.js";

/** @typedef {import("./xterm.js").Terminal} Terminal */

const MAX_PASTE_CHARACTERS = 1_000_000;
/** @type {Record<string, string>} */
const KEYS = { escape: "\x1b", tab: "\t", interrupt: "\x03" };
/** The last character of each arrow key's escape sequence. @type {Record<string, string>} */
const ARROWS = { up: "A", down: "B", right: "C", left: "D" };

/** @param {Terminal} terminal @param {string} text */
const paste = (terminal, text) => {
  if (text.length > MAX_PASTE_CHARACTERS) showNotice(tr("Nothing was pasted, because the text has more than a million characters. Paste it in parts."));
  // A control character could end bracketed paste early, and the shell would then run the rest.
  else terminal.paste(text.replace(/[^\P{Cc}\t\r\n]/gu, ""));
};

/** @param {Terminal} terminal */
const copy = (terminal) => {
  if (terminal.hasSelection()) writeClipboard(terminal.getSelection());
  else showNotice(tr("Select the text to copy first. If the program uses the mouse, hold Shift while you select."));
  terminal.clearSelection();
  terminal.focus();
};

/** @param {Terminal} terminal */
const setUpClipboard = (terminal) => {
  const isWindows = navigator.userAgent.includes("Windows");
  terminal.attachCustomKeyEventHandler((event) => {
    // After a session, the terminal only shows text, and Tab moves the focus as usual.
    if (terminal.options.disableStdin && event.key === "Tab") return false;
    if (event.type !== "keydown" || !event.ctrlKey || event.altKey) return true;
    const key = event.key.toLowerCase();
    if (key === "c" && (event.shiftKey || terminal.hasSelection())) {
      event.preventDefault();
      copy(terminal);
      return false;
    }
    // The browser turns these into a paste event.
    return !(key === "v" && (event.shiftKey || isWindows));
  });
  part("screen").addEventListener("paste", (event) => {
    event.preventDefault();
    event.stopPropagation();
    paste(terminal, event.clipboardData?.getData("text/plain") ?? "");
  }, true);
  onClick("copy", () => copy(terminal));
  onClick("paste", async () => {
    try {
      paste(terminal, await navigator.clipboard.readText());
    } catch {
      showNotice(tr("The browser does not let this page read the clipboard. Paste with Ctrl+Shift+V, or ⌘V on a Mac."));
    }
    terminal.focus();
  });
};

/** Connects the buttons for keys that on-screen keyboards lack. @param {Terminal} terminal */
const setUpKeyButtons = (terminal) => {
  for (const button of part("extra-keys").querySelectorAll("button")) {
    // Moving the focus would close the on-screen keyboard.
    button.addEventListener("mousedown", (event) => event.preventDefault());
    button.addEventListener("click", () => {
      const prefix = terminal.modes.applicationCursorKeysMode ? "\x1bO" : "\x1b[";
      terminal.input(KEYS[button.value] ?? prefix + ARROWS[button.value]);
    });
  }
};

/** @returns {Promise<import("./session.js").Display>} */
export const createDisplay = async () => {
  /** @type {[Terminal, typeof import("@xterm/addon-fit")]} */
  const [terminal, { FitAddon }] = await Promise.all([openTerminal(part("screen")), importLibrary("addon-fit/lib/addon-fit.mjs")]);
  const fitAddon = new FitAddon(), encoder = new TextEncoder();
  /** @type {import("./connection.js").Connection | undefined} */
  let connection;
  const size = () => ({ columns: terminal.cols, rows: terminal.rows });
  const sendSize = () => connection?.send({ type: "resize", ...size() });

  terminal.loadAddon(fitAddon);
  fitAddon.fit();
  new ResizeObserver(() => fitAddon.fit()).observe(part("screen"));
  terminal.onResize(sendSize);
  terminal.onData((text) => connection?.sendData(encoder.encode(text)));
  // Some mouse reports are not valid UTF-8.
  terminal.onBinary((text) => connection?.sendData(Uint8Array.from(text, (character) => character.charCodeAt(0))));
  terminal.textarea?.setAttribute("aria-describedby", "leave-hint");
  const screenReader = find("screen-reader", HTMLInputElement);
  screenReader.addEventListener("change", () => { terminal.options.screenReaderMode = screenReader.checked; });
  setUpClipboard(terminal);
  setUpKeyButtons(terminal);

  return {
    size,
    attach(opened) {
      connection = opened;
      terminal.reset();
      terminal.options.disableStdin = false;
      // The window may have changed while the user was logging in.
      fitAddon.fit();
      sendSize();
    },
    write: (data, done) => terminal.write(data, done),
    detach() {
      connection = undefined;
      terminal.options.disableStdin = true;
    },
    focus: () => terminal.focus(),
  };
};
