// Adds a Copy button to each command, link or secret that is meant to be pasted elsewhere.
"use strict";
(() => {
  const CONFIRMATION_MS = 3000;

  /** @param {Element} code @param {HTMLButtonElement} button */
  const copy = async (code, button) => {
    try {
      await navigator.clipboard.writeText(code.textContent ?? "");
      button.textContent = tr("Copied");
    } catch {
      // The browser denies access to the clipboard.
      getSelection()?.selectAllChildren(code);
      button.textContent = tr("Press Ctrl+C");
    }
    setTimeout(() => { button.textContent = tr("Copy"); }, CONFIRMATION_MS);
  };
  const addButtons = () => {
    for (const code of document.querySelectorAll(":not(.copyable) > code.command")) {
      const row = Object.assign(document.createElement("span"), { className: "copyable" });
      const button = Object.assign(document.createElement("button"), { type: "button", className: "button", textContent: tr("Copy"), ariaLive: "polite" });
      button.addEventListener("click", () => copy(code, button));
      code.replaceWith(row);
      row.append(code, button);
    }
  };

  addButtons();
  document.addEventListener("live-updated", addButtons);
})();
