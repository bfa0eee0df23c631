// One attempt to open a session: the ticket, the WebSocket, flow control, and detection of a lost node.
import { responseError } from "./dom.js";

/**
 * @typedef {{node: string, address?: string, message?: string, advice?: string}} Attempt
 * @typedef {{algorithm: string, fingerprint: string}} HostKey
 * @typedef {{type: "prompt", message: string, questions: {label: string, is_secret: boolean}[]}} Prompt
 * @typedef {{type: "connected", node: string, address: string, is_encrypted: boolean, is_recorded: boolean, idle_timeout_s: number}} Connected
 * @typedef {{type: "failed", kind: string, message: string, advice: string, attempts: Attempt[], requires_key?: boolean,
 *   pinned_key?: HostKey, presented_key?: HostKey}} Failed
 * @typedef {Failed | {type: "closed", reason: string} | {type: "lost"}} Ending The page itself reports `lost`.
 * @typedef {Prompt | Connected | Ending | {type: "connecting", node: string} | {type: "banner" | "notice" | "warning", text: string}
 *   | {type: "host_key_pinned"} & HostKey | {type: "heartbeat"}} Message
 * @typedef {{agent: string, protocol: string, avoid_node?: string}} TicketRequest
 * @typedef {{user?: string, private_key?: string}} Login
 */

const TICKET_TIMEOUT_MS = 20000;
/** The console sends a heartbeat every 2 s. */
const MAX_SILENT_SECONDS = 8;
/** Well below the 512 KiB of unacknowledged data at which the console pauses. */
const ACK_BYTES = 32 * 1024;
const MAX_FRAME_BYTES = 16 * 1024;

export class Connection {
  /** @type {WebSocket | undefined} */
  #socket;
  #hasEnded = false;
  #watchdog = 0;
  #silentSeconds = 0;
  #unacknowledgedBytes = 0;

  /**
   * @param {(message: Message) => void} onMessage Receives nothing after an `Ending`.
   * @param {(data: Uint8Array, done: () => void) => void} onData Calls `done` when it has processed the data.
   */
  constructor(onMessage, onData) {
    this.onMessage = onMessage;
    this.onData = onData;
  }

  /** @param {TicketRequest} request @param {string} csrfToken @param {Login & {columns: number, rows: number}} options */
  async open(request, csrfToken, options) {
    try {
      const response = await fetch("/api/v1/remote/tickets", {
        method: "POST",
        headers: { "content-type": "application/json", "x-csrf-token": csrfToken },
        body: JSON.stringify(request),
        signal: AbortSignal.timeout(TICKET_TIMEOUT_MS),
      });
      if (response.status === 401) this.fail(tr("You are no longer signed in"), tr("Reload this page to sign in again."));
      else if (!response.ok) this.fail(await responseError(response), "", response.status >= 500 ? "console_unavailable" : "other");
      else this.#openSocket({ type: "open", ticket: (await response.json()).ticket, ...options });
    } catch {
      this.end({ type: "lost" });
    }
  }

  /** @param {object} firstMessage */
  #openSocket(firstMessage) {
    if (this.#hasEnded) return;
    const socket = (this.#socket = new WebSocket(`wss://${location.host}/remote/socket`));
    socket.binaryType = "arraybuffer";
    socket.onopen = () => this.send(firstMessage);
    socket.onmessage = (event) => this.#receive(event.data);
    socket.onclose = () => this.end({ type: "lost" });
    // Counting ticks instead of comparing times avoids a false alarm after the browser has suspended the page.
    this.#watchdog = setInterval(() => {
      if (++this.#silentSeconds >= MAX_SILENT_SECONDS) this.end({ type: "lost" });
    }, 1000);
  }

  /** @param {string | ArrayBuffer} frame */
  #receive(frame) {
    if (this.#hasEnded) return;
    this.#silentSeconds = 0;
    if (typeof frame !== "string") {
      this.onData(new Uint8Array(frame), () => this.#acknowledge(frame.byteLength));
      return;
    }
    /** @type {Message} */
    const message = JSON.parse(frame);
    if (message.type === "failed" || message.type === "closed") this.end(message);
    else this.onMessage(message);
  }

  /** @param {number} bytes */
  #acknowledge(bytes) {
    this.#unacknowledgedBytes += bytes;
    if (this.#unacknowledgedBytes < ACK_BYTES) return;
    this.send({ type: "ack", bytes: this.#unacknowledgedBytes });
    this.#unacknowledgedBytes = 0;
  }

  /** @param {object} message */
  send(message) {
    if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message));
  }

  /** @param {Uint8Array<ArrayBuffer>} data */
  sendData(data) {
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    for (let start = 0; start < data.length; start += MAX_FRAME_BYTES) this.#socket.send(data.subarray(start, start + MAX_FRAME_BYTES));
  }

  /** Ends the connection with a failure that the page has detected. @param {string} message @param {string} advice */
  fail(message, advice, kind = "other") {
    this.end({ type: "failed", kind, message, advice, attempts: [] });
  }

  /** Closes the connection and reports `ending`, unless it has already ended. @param {Ending} [ending] */
  end(ending) {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    clearInterval(this.#watchdog);
    this.#socket?.close(1000);
    if (ending) this.onMessage(ending);
  }
}
