// The editors of dashboards and maps. Their links and forms replace the canvas and the side panel without a page load.
// Every change holds the lock "elpis-editor", so that changes reach the server in the order in which they were made.
"use strict";
(() => {
  const canvas = document.getElementById("editor-canvas"), panel = document.getElementById("editor-panel");
  const status = document.getElementById("editor-status");
  if (!canvas || !panel || !status) return;
  const TIMEOUT_MS = 60_000;

  /** @param {string} text */
  const showStatus = (text, isError = false) => { status.textContent = text; status.classList.toggle("stale", isError); };

  let hasUnsavedInput = false;
  panel.addEventListener("input", () => { hasUnsavedInput = true; });
  addEventListener("beforeunload", (e) => { if (hasUnsavedInput) e.preventDefault(); });

  /** Shows the editor's state at `url`, after posting `body` if there is one. @param {string} url @param {URLSearchParams} [body] */
  const load = (url, body) => navigator.locks.request("elpis-editor", async () => {
    panel.setAttribute("aria-busy", "true");
    try {
      const response = await fetch(url, { method: body ? "POST" : "GET", body: body ?? null, signal: AbortSignal.timeout(TIMEOUT_MS) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      const newCanvas = page.getElementById(canvas.id), newPanel = page.getElementById(panel.id);
      if (!newCanvas || !newPanel) {
        throw new Error(response.ok ? "your session has ended" : page.querySelector(".error-text")?.textContent ?? `status ${response.status}`);
      }
      if (body && response.ok) canvas.replaceChildren(...newCanvas.childNodes);
      panel.replaceChildren(...newPanel.childNodes);
      hasUnsavedInput = !response.ok;
      showStatus(body && response.ok ? "Saved." : "");
      document.dispatchEvent(new Event("editor-updated"));
      // Conditional fields are shown in the meantime.
      await Promise.resolve();
      const candidates = ["[aria-invalid]", "form :is(input, select, textarea)", "h2"].flatMap((css) => [...panel.querySelectorAll(css)]);
      const first = candidates.find((element) => element.checkVisibility());
      panel.scrollTo({ top: 0 });
      if (first instanceof HTMLElement) first.focus();
    } catch (error) {
      showStatus(`${body ? "Not saved" : "Not loaded"} (${error instanceof Error ? error.message : error}). Try again, or reload the page.`, true);
      status.scrollIntoView({ block: "nearest" });
    }
    panel.removeAttribute("aria-busy");
  });

  addEventListener("click", (e) => {
    const link = e.target instanceof Element ? e.target.closest("a[data-in-place], #editor-done") : null, url = link?.getAttribute("href");
    if (!link || !url || e.defaultPrevented || e.ctrlKey || e.metaKey) return;
    e.preventDefault();
    if (link.id === "editor-done") navigator.locks.request("elpis-editor", () => location.assign(url));
    else load(url);
  });
  let isSubmitting = false;
  addEventListener("submit", async (e) => {
    const form = e.target;
    if (!(form instanceof HTMLFormElement) || !form.matches('#editor-panel form, dialog form[action$="/delete"]')) return;
    e.preventDefault();
    if (isSubmitting) return;
    isSubmitting = true;
    const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
    form.closest("dialog")?.close();
    await load(e.submitter?.getAttribute("formaction") ?? form.action, body);
    isSubmitting = false;
  });
  document.addEventListener("editor-post", (e) => { if (e instanceof CustomEvent) load(e.detail.url, e.detail.body); });
})();
