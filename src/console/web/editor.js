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
  panel.addEventListener("input", (e) => { hasUnsavedInput ||= e.target instanceof Element && !e.target.matches("[name=type]"); });
  const mayReplacePanel = () => !hasUnsavedInput || confirm(tr("Discard the unsaved changes in the side panel?"));
  addEventListener("beforeunload", (e) => { if (hasUnsavedInput) e.preventDefault(); });

  /** @param {Document} page */
  const tokenOf = (page) => page.querySelector("input[name=csrf]")?.getAttribute("value") ?? "";
  /** After a failure, offers a sign-in in another tab, or adopts the session from there. Both keep the unsaved input. */
  const checkSession = () => navigator.locks.request("elpis-editor", async () => {
    if (!status.matches(".stale")) return;
    try {
      const response = await fetch("/keys", { redirect: "manual", signal: AbortSignal.timeout(5000) });
      const token = tokenOf(new DOMParser().parseFromString(await response.text(), "text/html"));
      if (response.type === "opaqueredirect") {
        const link = Object.assign(document.createElement("a"), { href: "/", target: "_blank", textContent: tr("Sign in in a new tab") });
        const [before = "", after = ""] = tr("Your session has ended. {sign_in}, and then try again here.").split("{sign_in}");
        status.replaceChildren(before, link, after);
      } else if (token && token !== tokenOf(document)) {
        for (const input of document.querySelectorAll("input[name=csrf]")) input.setAttribute("value", token);
        showStatus(tr("You are signed in again. Repeat your last action."), true);
      }
    } catch { /* The status already reports the failure. */ }
    status.scrollIntoView({ block: "center" });
  });
  document.addEventListener("editor-failed", checkSession);
  addEventListener("focus", checkSession);

  /** Shows the editor's state at `url`, after posting `body` if there is one. @param {string} url @param {URLSearchParams} [body] */
  const load = (url, body) => navigator.locks.request("elpis-editor", async () => {
    panel.setAttribute("aria-busy", "true");
    body?.set("csrf", tokenOf(document));
    try {
      const response = await fetch(url, { method: body ? "POST" : "GET", body: body ?? null, signal: AbortSignal.timeout(TIMEOUT_MS) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      const newCanvas = page.getElementById(canvas.id), newPanel = page.getElementById(panel.id);
      if (!newCanvas || !newPanel) {
        throw new Error(response.ok ? tr("your session has ended") : page.querySelector(".error-text p")?.textContent ?? tr("status {status}", { status: response.status }));
      }
      // After a conflict, the canvas shows the other change.
      if (body && (response.ok || response.status === 409)) canvas.replaceChildren(...newCanvas.childNodes);
      panel.replaceChildren(...newPanel.childNodes);
      hasUnsavedInput = !response.ok;
      showStatus(body && response.ok ? tr("Saved.") : "");
      document.dispatchEvent(new Event("editor-updated"));
      // Conditional fields are shown in the meantime.
      await Promise.resolve();
      const candidates = ["[aria-invalid]", "form :is(input, select, textarea)", "h2"].flatMap((css) => [...panel.querySelectorAll(css)]);
      const first = candidates.find((element) => element.checkVisibility());
      panel.scrollTo({ top: 0 });
      if (first instanceof HTMLElement) first.focus();
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      showStatus(body ? tr("Not saved ({why}). Try again, or reload the page.", { why }) : tr("Not loaded ({why}). Try again, or reload the page.", { why }), true);
      checkSession();
    }
    panel.removeAttribute("aria-busy");
  });

  addEventListener("click", (e) => {
    const link = e.target instanceof Element ? e.target.closest("a[data-in-place], #editor-done") : null, url = link?.getAttribute("href");
    if (!link || !url || e.defaultPrevented || e.ctrlKey || e.metaKey) return;
    e.preventDefault();
    if (link.id === "editor-done") navigator.locks.request("elpis-editor", () => location.assign(url));
    else if (panel.contains(link) || mayReplacePanel()) load(url);
  });
  let isSubmitting = false;
  addEventListener("submit", async (e) => {
    const form = e.target;
    if (!(form instanceof HTMLFormElement) || !form.matches('#editor-panel form, dialog form[action$="/delete"]')) return;
    e.preventDefault();
    if (isSubmitting || !(panel.contains(form) || mayReplacePanel())) return;
    isSubmitting = true;
    const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
    form.closest("dialog")?.close();
    await load(e.submitter?.getAttribute("formaction") ?? form.action, body);
    isSubmitting = false;
  });
  document.addEventListener("editor-post", (e) => { if (e instanceof CustomEvent && mayReplacePanel()) load(e.detail.url, e.detail.body); });
})();
