// Problems: submits the forms of the side panel in place, and updates the count in the title of a background tab.
"use strict";
(() => {
  const TITLE_INTERVAL_MS = 5000;

  /** Submits a form, and shows the page that follows it, or its error, in the panel.
   * @param {HTMLFormElement} form @param {HTMLElement | null} button @param {Element} sheet */
  const submitInPanel = async (form, button, sheet) => {
    const body = new URLSearchParams([...new FormData(form, button)].map(([name, value]) => [name, String(value)]));
    sheet.ariaBusy = "true";
    try {
      const url = button?.getAttribute("formaction") ?? form.action;
      const response = await fetch(url, { method: "POST", body, signal: AbortSignal.timeout(30_000) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      const fresh = page.querySelector(".problem-sheet");
      if (!fresh) throw new Error(page.querySelector("[data-error] + .panel")?.textContent ?? tr("Reload the page and try again."));
      sheet.replaceWith(fresh);
      fresh.closest("dialog")?.addEventListener("close", () => location.reload());
      const next = fresh.querySelector(form.matches(".problem-note") ? ".problem-note [name=note]" : "[data-close]");
      if (next instanceof HTMLElement) next.focus();
    } catch (error) {
      sheet.ariaBusy = null;
      sheet.querySelector("[role=alert]")?.remove();
      const textContent = `${tr("The change was not confirmed.")} ${error instanceof Error ? error.message : ""}`;
      form.after(Object.assign(document.createElement("p"), { className: "note bad unconfirmed", role: "alert", textContent }));
    }
  };
  addEventListener("submit", (e) => {
    if (!(e.target instanceof HTMLFormElement)) return;
    const sheet = e.target.closest("dialog .problem-sheet");
    if (!sheet) return;
    e.preventDefault();
    if (!sheet.ariaBusy) submitInPanel(e.target, e.submitter, sheet);
  });

  // Live updates pause in a background tab, where the title is all that the user sees.
  const updateTitle = async () => {
    if (document.hidden) {
      try {
        const response = await fetch(location.href, { headers: { "x-live": "1" }, redirect: "error", signal: AbortSignal.timeout(30_000) });
        const page = new DOMParser().parseFromString(await response.text(), "text/html");
        const title = response.ok ? page.getElementById("live")?.dataset.title : undefined;
        if (!title) throw new Error(String(response.status));
        document.title = title;
      } catch { document.title = `(?) ${tr("Problems")} · Elpis`; }
    }
    setTimeout(updateTitle, TITLE_INTERVAL_MS);
  };
  if (document.querySelector(".problem-list")) setTimeout(updateTitle, TITLE_INTERVAL_MS);
})();
