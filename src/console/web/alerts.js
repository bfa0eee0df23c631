// Updates the result of a channel's test until it is final, without touching the form beside it.
"use strict";
(() => {
  const result = document.getElementById("test-result");
  if (!result) return;
  let delay = 500;
  const poll = async () => {
    const url = result.dataset.poll;
    if (!url) return;
    try {
      const response = await fetch(url, { headers: { "x-live": "1" }, redirect: "error" });
      const latest = new DOMParser().parseFromString(await response.text(), "text/html").getElementById(result.id);
      if (!latest) throw new Error(String(response.status));
      result.dataset.poll = latest.dataset.poll ?? "";
      // Replacing equal content would make screen readers repeat it.
      if (latest.innerHTML !== result.innerHTML) result.replaceChildren(...latest.childNodes);
    } catch { result.replaceChildren(tr("Cannot load the result; retrying.")); }
    delay = Math.min(delay * 1.25, 10000);
    setTimeout(poll, delay);
  };
  setTimeout(poll, delay);
})();
