// Changes a page's time range without loading the page, and passes a chosen range on to other pages with graphs.
"use strict";
(() => {
  const PAGES_WITH_RANGE = /^\/((modules|web-checks)\/\d+|agents\/id:\d+(\/graphs)?)$/;

  /** @param {string} url */
  const navigate = (url) => {
    if (dispatchEvent(new CustomEvent("live-navigate", { detail: url, cancelable: true }))) location.assign(url);
  };
  /** @param {HTMLFormElement} form The picker's form. @param {Record<string, number>} [range] Replaces its dates. */
  const apply = (form, range = {}) => {
    const fields = [...new FormData(form)].map(([name, value]) => [name, String(range[name] ?? value)]);
    navigate(`?${new URLSearchParams(fields)}`);
  };

  addEventListener("click", (e) => {
    const link = e.target instanceof Element && e.target.closest(":is(.time-picker, .switches) a[href^='?']");
    if (!(link instanceof HTMLAnchorElement) || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
    e.preventDefault();
    navigate(link.href);
  });
  addEventListener("submit", (e) => {
    if (!(e.target instanceof HTMLFormElement) || !e.target.closest(".time-picker")) return;
    e.preventDefault();
    document.getElementById("range-label")?.focus();
    apply(e.target);
  });
  addEventListener("graph-zoom", (e) => {
    const form = document.querySelector(".time-picker form");
    if (form instanceof HTMLFormElement && e instanceof CustomEvent) apply(form, e.detail);
  });
  // Dates that were changed but not applied would pause live updates.
  addEventListener("toggle", (e) => {
    if (e.target instanceof Element && e.target.matches(".time-picker details:not([open])")) e.target.querySelector("form")?.reset();
  }, true);

  const passRangeOn = () => {
    const range = document.querySelector(".time-picker")?.getAttribute("data-range");
    if (!range || !/[?&](span|from)=/.test(location.search)) return;
    for (const link of document.querySelectorAll("main a[href^='/']")) {
      const path = link.getAttribute("href") ?? "";
      if (PAGES_WITH_RANGE.test(path)) link.setAttribute("href", `${path}?${range}`);
    }
  };
  passRangeOn();
  document.addEventListener("live-updated", passRangeOn);
})();
