// The session page: connects a terminal or a VNC display to a device.
import { Connection } from "./connection.js";
import { describeError, onClick, part, sentence, setUpWindow } from "./dom.js";
import { clearPrompt, openKeyForm, setUpKeyForm, showLogin, showPrompt } from "./login.js";
import { setState, showEnding, showNotice, showSessionNotice } from "./panels.js";

/**
 * A terminal or a remote desktop. It serves one connection after another.
 * @typedef {object} Display
 * @property {() => {columns: number, rows: number}} size
 * @property {(connection: Connection) => void} attach
 * @property {(data: Uint8Array, done: () => void) => void} write
 * @property {() => void} detach
 * @property {() => void} focus
 */

const MAX_BANNER_CHARACTERS = 16000;
const { agent = "", protocol = "", csrf = "" } = part("remote").dataset;

class Session {
  /** @type {Connection | undefined} */
  connection;
  isConnected = false;
  /** The node whose gateway carries the session. */
  node = "";
  /** The node that the next attempt should avoid, because its gateway has failed. */
  failedNode = "";
  /** The text that the device has sent while logging in. */
  banner = "";

  /** @param {Display} display */
  constructor(display) { this.display = display; }

  /** @param {import("./connection.js").Login} [login] */
  connect(login = {}) {
    this.connection?.end();
    clearPrompt();
    part("notices").replaceChildren();
    this.banner = "";
    this.#showProgress(tr("Connecting…"));
    const connection = new Connection((message) => this.#handle(connection, message), this.display.write);
    this.connection = connection;
    connection.open({ agent, protocol, ...(this.failedNode ? { avoid_node: this.failedNode } : {}) }, csrf, { ...this.display.size(), ...login });
  }

  /** @param {string} text */
  #showProgress(text) {
    setState("connecting", text);
    showLogin(false);
  }

  /** @param {Connection} connection @param {import("./connection.js").Message} message */
  #handle(connection, message) {
    switch (message.type) {
      case "connecting":
        this.node = message.node;
        return this.#showProgress(tr("Connecting through node {node}…", { node: message.node }));
      case "banner":
        this.banner = `${this.banner}\n${message.text}`.trim().slice(-MAX_BANNER_CHARACTERS);
        return showNotice(`${tr("Message from the device:")}\n${this.banner}`, "banner");
      case "prompt":
        setState("prompt", tr("Logging in through node {node}", { node: this.node }));
        showLogin(true);
        return showPrompt(message, (responses) => {
          connection.send({ type: "answer", responses });
          this.#showProgress(tr("Logging in through node {node}…", { node: this.node }));
        });
      case "host_key_pinned":
        return showNotice(tr("First connection: Elpis has pinned the device's key ({algorithm} {fingerprint}) and will refuse any other.", message), "key");
      case "notice":
        return showSessionNotice(sentence(message.text));
      case "warning":
        return showNotice(sentence(message.text), "warning");
      case "connected":
        return this.#start(connection, message);
      case "failed":
      case "closed":
      case "lost":
        return this.#finish(message);
    }
  }

  /** @param {Connection} connection @param {import("./connection.js").Connected} details */
  #start(connection, details) {
    this.isConnected = true;
    this.node = details.node;
    this.failedNode = "";
    setState("connected", tr("Connected to {address} through node {node}", { address: details.address, node: details.node }));
    showLogin(false);
    part("unencrypted").hidden = details.is_encrypted;
    part("recorded").hidden = !details.is_recorded;
    this.display.attach(connection);
    this.display.focus();
  }

  /** @param {import("./connection.js").Ending} ending */
  #finish(ending) {
    const kind = ending.type === "failed" ? ending.kind : "";
    this.failedNode = kind === "gateway_unavailable" ? this.node : "";
    this.display.detach();
    clearPrompt();
    part("recorded").hidden = true;
    for (const topic of ["session", "warning"]) document.getElementById(`notice-${topic}`)?.remove();
    part("reconnect").textContent = this.failedNode && this.isConnected && document.getElementById("other-consoles") ? tr("Reconnect through another node") : tr("Reconnect");
    const offersKey = kind === "authentication" && document.getElementById("key-form") !== null;
    showLogin(offersKey);
    // A server that accepts only keys ends the first attempt without a prompt, which is no failure to the user.
    if (offersKey && ending.type === "failed" && ending.requires_key) {
      setState("key", tr("The device requires a private key"));
      openKeyForm();
    } else showEnding(ending, this.isConnected);
    this.isConnected = false;
  }
}

/** @param {Session} session */
const setUpControls = (session) => {
  const disconnect = () => session.connection?.end({ type: "closed", reason: tr("You disconnected") });
  onClick("disconnect", disconnect);
  onClick("reconnect", () => session.connect());
  setUpKeyForm((login) => session.connect(login));
  part("screen").addEventListener("keydown", (event) => {
    if (event.key !== "F6" || !event.ctrlKey || !event.shiftKey) return;
    event.preventDefault();
    event.stopPropagation();
    part(session.isConnected ? "disconnect" : "agent-link").focus();
  }, true);
  document.addEventListener("fullscreenchange", () => {
    if (session.isConnected) session.display.focus();
    // Where supported, Esc and the browser's shortcuts then reach the device. Holding Esc still leaves full screen.
    const { keyboard } = /** @type {{keyboard?: {lock(): Promise<void>}}} */ (navigator);
    if (document.fullscreenElement) keyboard?.lock().catch(() => showNotice(tr("Esc leaves full screen instead of reaching the device.")));
  });
  // Ctrl+W deletes a word in a shell, but closes the tab in a browser.
  addEventListener("beforeunload", (event) => { if (session.isConnected) event.preventDefault(); });
  addEventListener("pagehide", disconnect);
};

setUpWindow();
try {
  const { createDisplay } = await (protocol === "vnc" ? import("./vnc.js") : import("./terminal.js"));
  const session = new Session(await createDisplay());
  setUpControls(session);
  session.connect();
} catch (error) {
  const advice = tr("Reload the page. If it fails again, use a current version of Chrome, Edge, Firefox or Safari.");
  showEnding({ type: "failed", kind: "other", message: tr("The viewer cannot start: {why}", { why: describeError(error) }), advice, attempts: [] }, false);
  onClick("reconnect", () => location.reload());
}
