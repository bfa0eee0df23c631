// Keeps the outage banner of every page current, and shows a notice while the serving node does not respond. This runs
// independently of live updates, so it also covers forms and pages whose updates are paused.
"use strict";
(() => {
  const banner = document.getElementById("outage"), notice = document.getElementById("disconnected");
  if (!banner || !notice) return;
  const INTERVAL_MS = 2000, TIMEOUT_MS = 5000;
  const loadedAt = Date.now();
  let wasReadOnly = banner.hasAttribute("data-read-only");

  /** Formats the time of the page's content in the viewer's zone. */
  const contentTime = () => {
    const at = new Date(Number(document.getElementById("live")?.dataset.updatedAt ?? loadedAt));
    /** @type {Intl.DateTimeFormatOptions} */
    const format = { weekday: "short", hour: "2-digit", minute: "2-digit", second: "2-digit", timeZoneName: "short" };
    // The browser may not know the zone; then it uses its own, which the text names.
    try { return at.toLocaleString(dateLocale, { ...format, timeZone: notice.dataset.zone }); } catch { return at.toLocaleString(dateLocale, format); }
  };

  /** @param {Element | null} template */
  const setClusterBadge = (template) => {
    if (template instanceof HTMLTemplateElement) document.getElementById("pill")?.replaceChildren(template.content.cloneNode(true));
  };

  /** @param {boolean} isConnected */
  const setConnected = (isConnected) => {
    if (notice.hidden === isConnected) return;
    notice.querySelector("time")?.replaceChildren(contentTime());
    notice.hidden = isConnected;
    document.body.classList.toggle("disconnected", !isConnected);
    if (isConnected) dispatchEvent(new Event("elpis-reconnected"));
    else setClusterBadge(notice.querySelector("template"));
  };

  /** @param {string} html */
  const update = (html) => {
    const page = new DOMParser().parseFromString(html, "text/html"), fresh = page.getElementById("outage");
    if (!fresh) return;
    // Screen readers would announce an unchanged banner again.
    if (fresh.innerHTML !== banner.innerHTML) banner.replaceChildren(...fresh.childNodes);
    setClusterBadge(page.getElementById("pill-now"));
    wasReadOnly ||= fresh.hasAttribute("data-read-only");
    if (banner.hasChildNodes()) return;
    if (document.querySelector("[data-reload-on-recovery]")) location.reload();
    // Enable the buttons in place, because a reload would discard the user's input.
    if (wasReadOnly) for (const button of document.querySelectorAll(":is(main, dialog) button[disabled]")) button.removeAttribute("disabled");
    wasReadOnly = false;
  };

  let failures = 0;
  const poll = async () => {
    if (!document.hidden) {
      try {
        const response = await fetch("/live/notice", { signal: AbortSignal.timeout(TIMEOUT_MS) });
        // A proxy's error means that the node is gone. Any other error comes from a node of an earlier release.
        if (response.status >= 500) throw new Error(String(response.status));
        if (response.ok) update(await response.text());
        failures = 0;
      } catch { failures += 1; }
      // One failure may be a virtual IP moving to another node.
      if (failures !== 1) setConnected(failures === 0);
    }
    setTimeout(poll, failures === 1 ? INTERVAL_MS / 2 : INTERVAL_MS);
  };
  setTimeout(poll, INTERVAL_MS);
})();
