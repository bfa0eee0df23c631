// The session page's status line, notices, and the panel that explains why a session has ended.
import { create, part, sentence, showText } from "./dom.js";

/** @typedef {"connecting" | "prompt" | "key" | "connected" | "closed" | "failed" | "lost"} State */

const READING_TIME_MS = 10000;

/** Shows the elements whose `data-states` lists the state, and hides the others. @param {State} state @param {string} status */
export const setState = (state, status) => {
  part("remote").dataset.state = state;
  part("status").textContent = status;
  for (const element of part("remote").querySelectorAll("[data-states]")) {
    element.toggleAttribute("hidden", !element.getAttribute("data-states")?.split(" ").includes(state));
  }
};

/** Shows a notice that the user can dismiss, in place of the previous one on the same topic. @param {string} text */
export const showNotice = (text, topic = "page") => {
  const dismiss = create("button", { type: "button", className: "button quiet" }, tr("Dismiss"));
  // A long banner scrolls, which must be possible with the keyboard.
  const content = create("span", topic === "banner" ? { tabIndex: 0 } : {}, text);
  const notice = create("p", { id: `notice-${topic}`, className: topic === "warning" ? "note" : "note info" }, content, dismiss);
  dismiss.addEventListener("click", () => notice.remove());
  document.getElementById(notice.id)?.remove();
  part("notices").append(notice);
};

/**
 * Shows a notice from the console. Input makes an idle warning obsolete, so it removes the notice once the user has had
 * time to read it.
 * @param {string} text
 */
export const showSessionNotice = (text) => {
  showNotice(text, "session");
  const notice = part("notice-session");
  setTimeout(() => {
    for (const type of ["keydown", "click"]) part("screen").addEventListener(type, () => notice.remove(), { capture: true, once: true });
  }, READING_TIME_MS);
};

/** @param {string} text */
export const writeClipboard = (text) =>
  navigator.clipboard.writeText(text).catch(() => showNotice(tr("The browser does not let this page write to the clipboard. Copy with the context menu instead.")));

/** @param {import("./connection.js").HostKey | undefined} key */
const formatKey = (key) => (key ? `${key.algorithm} ${key.fingerprint}` : tr("None"));

/** @param {import("./connection.js").Attempt} attempt @param {string} generalAdvice */
const renderAttempt = ({ node, address, message, advice }, generalAdvice) =>
  create("li", {}, create("strong", {}, address ? tr("Node {node} to {address}", { node, address }) : tr("Node {node}", { node }), ": "), message ?? "",
    create("span", { className: "under-line" }, advice && advice !== generalAdvice ? sentence(advice) : ""));

/**
 * Returns the title, explanation and advice for the end of a session.
 * @param {import("./connection.js").Ending} ending @param {boolean} wasConnected @returns {[string, string, string]}
 */
const explain = (ending, wasConnected) => {
  if (ending.type === "closed") return [tr("Session ended"), ending.reason, ""];
  if (ending.type === "lost") {
    const node = part("remote").dataset.node;
    const symptom = node ? tr("The console of node {node} is not responding.", { node }) : tr("The console is not responding.");
    const message = `${symptom} ${tr("The node may have failed, or your network connection was interrupted.")}`;
    const advice = document.getElementById("other-consoles") ? tr("Reconnect, or continue on another node, where you may have to sign in.") : tr("Reconnect when the node is back.");
    return [tr("Connection to the node lost"), message, advice];
  }
  if (ending.kind === "host_key_changed") {
    const title = ending.presented_key ? tr("Warning: the device's host key has changed") : tr("Warning: the device no longer presents its pinned key");
    return [title, ending.message, ending.advice];
  }
  return [wasConnected ? tr("Connection lost") : tr("Cannot connect"), ending.message, ending.advice];
};

/** @param {import("./connection.js").Ending} ending @param {boolean} wasConnected */
export const showEnding = (ending, wasConnected) => {
  const [title, message, advice] = explain(ending, wasConnected);
  const failure = ending.type === "failed" ? ending : undefined;
  setState(ending.type, wasConnected ? tr("Disconnected") : tr("Not connected"));
  showText("ending-title", title);
  const attempts = failure?.attempts ?? [];
  showText("ending-message", attempts.some((attempt) => attempt.message === message) ? "" : sentence(message));
  showText("ending-advice", sentence(advice));
  part("attempts").replaceChildren(...attempts.map((attempt) => renderAttempt(attempt, advice)));
  part("attempts").hidden = attempts.length === 0;
  part("changed-key").hidden = failure?.kind !== "host_key_changed";
  showText("pinned-key", formatKey(failure?.pinned_key));
  showText("presented-key", formatKey(failure?.presented_key));
  part("ending").classList.toggle("bad", ending.type !== "closed");
  part("ending").classList.toggle("info", ending.type === "closed");
  document.getElementById("other-consoles")?.toggleAttribute("hidden", ending.type !== "lost" && failure?.kind !== "console_unavailable");
  // Not the Reconnect button, which a user who is still typing would press by accident.
  part("ending").focus();
};
