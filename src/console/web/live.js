// Progressive enhancement; every page works without this file. It adds live updates, modal dialogs,
// and keyboard shortcuts. `scripts/web` type-checks it.
"use strict";
(() => {
  /** @param {string} selector @param {ParentNode} [root] @returns {HTMLElement | null} */
  const query = (selector, root = document) => root.querySelector(selector);
  /** @param {string} selector @param {ParentNode} [root] @returns {HTMLElement[]} */
  const queryAll = (selector, root = document) => [...root.querySelectorAll(selector)].filter((e) => e instanceof HTMLElement);

  const live = query("#live");
  const liveStatus = query("#live-state");

  // A page with a form can limit updates to the elements that have `data-live-part` and an ID.
  const liveParts = queryAll("[data-live-part]");

  // The page of a share link has no navigation, and must notice a revocation whatever its visitor does.
  const isShared = live?.hasAttribute("data-shared") ?? false;

  /** Shows the status of live updates. @param {string} text @param {boolean} stale */
  const setStatus = (text, stale) => {
    if (liveStatus && liveStatus.textContent !== text) { liveStatus.textContent = text; liveStatus.className = stale ? "stale" : ""; }
    live?.classList.toggle("stale-part", stale);
  };

  /** Returns whether an update would interrupt the user, who may be selecting text or rows, typing, or using a graph. */
  const isUserBusy = () => {
    if (!live || query("dialog[open]")) return true;
    if (isShared) return false;
    return (liveParts.length ? liveParts : [live]).some((root) => isInUse(root) || query("input:focus", root) !== null);
  };
  /** @param {HTMLElement} root */
  const isInUse = (root) => {
    const selection = document.getSelection();
    if (selection && !selection.isCollapsed && root.contains(selection.anchorNode)) return true;
    const edited = queryAll("input:not([type=hidden], [type=checkbox]), textarea", root)
      .some((f) => (f instanceof HTMLInputElement || f instanceof HTMLTextAreaElement) && f.value !== f.defaultValue);
    return edited || query(":is(select, textarea):focus, .dragging, .mark input:checked, details[open] form", root) !== null;
  };
  const PAUSED = tr("Updates paused while you interact");

  /** @param {string} html */
  const replaceLiveContent = (html) => {
    if (!live) return;
    const open = new Set(queryAll("details[open]", live).map((d) => d.id));
    const focusedHref = live.contains(document.activeElement) ? document.activeElement?.getAttribute("href") : null;
    const focusedId = live.contains(document.activeElement) ? document.activeElement?.id : "";
    const selectedHref = query("tr.here a", live)?.getAttribute("href");
    const parsed = new DOMParser().parseFromString(html, "text/html");
    const fresh = parsed.getElementById("live") ?? parsed.body;
    const pill = parsed.getElementById("pill-now");
    if (pill instanceof HTMLTemplateElement) { query("#pill")?.replaceChildren(pill.content.cloneNode(true)); pill.remove(); }
    if (fresh.dataset.title) document.title = fresh.dataset.title;
    // The interval changes when a dashboard's time range is edited.
    if (Number(fresh.dataset.refresh)) live.dataset.refresh = fresh.dataset.refresh;
    for (const element of queryAll("[data-stale-after]")) element.classList.remove("is-stale");
    if (!liveParts.length) live.replaceChildren(...fresh.childNodes);
    for (const part of liveParts) part.replaceChildren(...(parsed.getElementById(part.id)?.childNodes ?? []));
    for (const d of queryAll("details", live)) if (d instanceof HTMLDetailsElement && d.id && open.has(d.id)) d.open = true;
    if (focusedId) document.getElementById(focusedId)?.focus({ preventScroll: true });
    for (const a of queryAll("a", live)) {
      if (focusedHref && a.getAttribute("href") === focusedHref && !live.contains(document.activeElement)) a.focus({ preventScroll: true });
      if (selectedHref && a.getAttribute("href") === selectedHref && !query("tr.here", live)) a.closest("tr")?.classList.add("here");
    }
    document.dispatchEvent(new Event("live-updated"));
  };

  // Captured before `done` is removed from the URL below, so that refreshes keep the confirmation message.
  let refreshUrl = location.href;
  const RETRY_MS = 3000;
  /** Ends a request on a hung connection, but leaves slow pages enough time. The server limits the time of shared pages. */
  const POLL_TIMEOUT_MS = isShared ? 25_000 : 120_000;
  /** Shows new content, and records its time for the notice about a lost connection. @param {string} html */
  const showUpdate = (html) => {
    replaceLiveContent(html);
    if (live) live.dataset.updatedAt = String(Date.now());
    setStatus(tr("Live"), false);
  };
  /** Fetches a page without counting as the user's activity. @param {string} url @param {AbortSignal} [signal] */
  const fetchUpdate = async (url, signal) => {
    const response = await fetch(url, { headers: { "x-live": "1" }, redirect: "manual", signal: signal ?? null });
    // The session has ended, so go to the sign-in page, unless the page has a form that can hold unsaved text.
    const hasForm = liveParts.length > 0 && query("#live form :is(textarea, select, input:not([type=hidden]))") !== null;
    if (response.type === "opaqueredirect" && !hasForm) location.assign(location.pathname + location.search);
    return response;
  };
  /** Fetches the page's content, which may be an error message. @param {AbortSignal} [signal] */
  const fetchContent = async (signal) => {
    const response = await fetchUpdate(refreshUrl, signal);
    // The share link has stopped working. Its data is removed first, because the reload may fail.
    if (isShared && response.status === 404 && !query('[data-error="404"]')) { live?.replaceChildren(); location.reload(); }
    // An error page does not contain the parts to update, and a wall screen keeps its data, marked as stale.
    if ((liveParts.length || isShared) && !response.ok) throw new Error(String(response.status));
    const html = await response.text();
    if (!html.startsWith('<div id="live"')) throw new Error(String(response.status));
    return { html, ok: response.ok };
  };
  /** @param {string} url */
  const followStream = (url) => {
    /** @type {EventSource | undefined} */
    let stream;
    // An event is sent only once, so the latest one waits here while the user is busy.
    let pending = "";
    const applyPending = () => {
      if (!pending) return;
      if (isUserBusy()) setStatus(PAUSED, false); else { showUpdate(pending); pending = ""; }
    };
    const connect = () => {
      stream?.close();
      stream = new EventSource(url);
      stream.addEventListener("part", (e) => { pending = e.data; applyPending(); });
      stream.onerror = () => {
        pending = "";
        setStatus(tr("Connection lost; reconnecting"), true);
        // The browser does not reconnect after an error response. Fetching the page detects an ended session.
        if (stream?.readyState === EventSource.CLOSED) setTimeout(() => fetchContent().then(connect, connect), RETRY_MS);
      };
    };
    connect();
    setInterval(applyPending, 500);
    addEventListener("elpis-reconnected", connect);
  };
  const refreshMs = () => Number(live?.dataset.refresh) * 1000;
  const pollContent = () => {
    let timer = 0, request = new AbortController();
    const poll = async () => {
      clearTimeout(timer);
      request.abort();
      const current = (request = new AbortController());
      if (!refreshMs()) return;
      let isErrorPage = false;
      if (isUserBusy()) setStatus(PAUSED, false);
      else if (!document.hidden) {
        try {
          AbortSignal.timeout(POLL_TIMEOUT_MS).addEventListener("abort", () => current.abort());
          const { html, ok } = await fetchContent(current.signal);
          // A page that was opened during an outage does not know its own update interval or navigation entry.
          if (ok && openedWithError) { location.reload(); return; }
          isErrorPage = !ok;
          if (!isUserBusy()) showUpdate(html);
        } catch {
          // A newer poll has replaced this one.
          if (current !== request) return;
          setStatus(liveParts.length ? tr("Updates failed; retrying") : tr("Connection lost; reconnecting"), true);
        }
      }
      timer = setTimeout(poll, isErrorPage ? RETRY_MS : refreshMs());
    };
    const openedWithError = query("[data-error]") !== null;
    timer = setTimeout(poll, refreshMs());
    addEventListener("elpis-reconnected", () => { if (!live?.ariaBusy) poll(); });

    /** Shows the content for the browser's current URL. If that fails, loading the page shows why. */
    const showLocation = async () => {
      if (!live) return;
      clearTimeout(timer);
      request.abort();
      const current = (request = new AbortController());
      AbortSignal.timeout(POLL_TIMEOUT_MS).addEventListener("abort", () => current.abort());
      refreshUrl = location.href;
      shownQuery = location.search;
      live.ariaBusy = "true";
      const content = await fetchContent(current.signal).catch(() => null);
      if (current !== request) return;
      if (!content?.ok) { location.reload(); return; }
      live.ariaBusy = null;
      live.dataset.refresh = "0";
      showUpdate(content.html);
      query('form[action="/theme"] [name=back]')?.setAttribute("value", location.pathname + location.search);
      if (refreshMs()) timer = setTimeout(poll, refreshMs()); else setStatus("", false);
    };
    let shownQuery = location.search;
    // `live-navigate` asks for this page with another query. Cancelling the event tells its sender not to load the page.
    addEventListener("live-navigate", (e) => {
      if (!(e instanceof CustomEvent) || liveParts.length) return;
      e.preventDefault();
      history.replaceState({ isLive: true }, "");
      history.pushState({ isLive: true }, "", e.detail);
      showLocation();
    });
    addEventListener("popstate", (e) => { if (e.state?.isLive && location.search !== shownQuery) showLocation(); });
  };
  // This measures the age of the content itself, so it also detects a request that hangs and updates that are paused.
  const loadedAt = Date.now();
  const markStaleContent = () => {
    const ageS = (Date.now() - Number(live?.dataset.updatedAt ?? loadedAt)) / 1000;
    for (const element of queryAll("[data-stale-after]").filter((e) => ageS > Number(e.dataset.staleAfter))) {
      element.classList.add("is-stale");
      query(".stale-banner", element)?.removeAttribute("hidden");
    }
  };
  const startLiveUpdates = () => {
    if (query("[data-stale-after]")) setInterval(markStaleContent, 1000);
    if (live?.dataset.stream) followStream(live.dataset.stream);
    else if (live) pollContent();
  };

  // Remove `done` from the URL, so that a reload does not repeat the confirmation message.
  const pageUrl = new URL(location.href);
  if (pageUrl.searchParams.has("done")) {
    pageUrl.searchParams.delete("done");
    history.replaceState(null, "", pageUrl);
  }

  /** Reads a dialog's page. Its update interval is 0 if it has none. @param {Response} response */
  const readSheet = async (response) => {
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const sheet = query(".sheet", page);
    if (!sheet) throw new Error("the page contains no dialog");
    return { sheet, intervalMs: Number(query("#live", page)?.dataset.refresh ?? 0) * 1000 };
  };
  /** @param {HTMLElement} shown @param {HTMLElement} fresh */
  const replaceSheet = (shown, fresh) => {
    const focused = query(":focus", shown);
    fresh.prepend(...queryAll(".unconfirmed", shown));
    shown.replaceWith(fresh);
    if (!focused) return;
    const same = queryAll(focused.tagName, fresh).find((element) => element.isEqualNode(focused));
    (same ?? query("[data-close]", fresh))?.focus({ preventScroll: true });
  };
  /** Updates an open dialog as its own page would be. The page behind it is not updated meanwhile.
   * @param {HTMLDialogElement} dialog @param {string} url @param {number} intervalMs */
  const keepDialogCurrent = (dialog, url, intervalMs) => {
    const failure = Object.assign(document.createElement("p"), { className: "note bad", role: "status", textContent: tr("Updates failed; retrying") });
    /** @param {HTMLElement} sheet */
    const isReplaceable = (sheet) => sheet.isConnected && !sheet.ariaBusy && !isInUse(sheet);
    const update = async () => {
      const shown = query(".sheet", dialog);
      if (!shown || document.hidden || !isReplaceable(shown)) return;
      try {
        const fresh = await readSheet(await fetchUpdate(url, AbortSignal.timeout(intervalMs)));
        if (!isReplaceable(shown)) return;
        replaceSheet(shown, fresh.sheet);
        if (!fresh.intervalMs) stop();
      } catch { shown.prepend(failure); }
    };
    const timer = setInterval(update, intervalMs);
    const stop = () => { clearInterval(timer); removeEventListener("elpis-reconnected", update); };
    addEventListener("elpis-reconnected", update);
    dialog.addEventListener("close", stop);
  };
  // Every dialog is a page with its own URL. This opens it as a modal over the current page.
  /** @param {string} url */
  const openDialog = async (url) => {
    try {
      const { sheet, intervalMs } = await readSheet(await fetch(url));
      const dialog = document.createElement("dialog");
      dialog.append(sheet);
      dialog.setAttribute("aria-labelledby", query("h1", dialog)?.id ?? "");
      dialog.addEventListener("close", () => dialog.remove());
      document.body.append(dialog);
      dialog.showModal();
      if (intervalMs) keepDialogCurrent(dialog, url, intervalMs);
    } catch { location.href = url; }
  };
  // Selecting text also causes a click on the dialog's backdrop if the button is released there.
  let pressedOnBackdrop = false;
  addEventListener("pointerdown", (e) => { pressedOnBackdrop = e.target instanceof HTMLDialogElement; });
  addEventListener("click", (e) => {
    if (!(e.target instanceof Element) || e.ctrlKey || e.metaKey) return;
    const link = e.target.closest("a[data-dialog], a[data-close]"), dialog = e.target.closest("dialog");
    if (link instanceof HTMLAnchorElement && link.matches("[data-dialog]")) { e.preventDefault(); openDialog(link.href); }
    else if (dialog && (link || (e.target === dialog && pressedOnBackdrop))) { e.preventDefault(); dialog.close(); }
    for (const menu of queryAll(".menu[open]")) if (menu instanceof HTMLDetailsElement && (!menu.contains(e.target) || link)) menu.open = false;
  });

  // Keyboard shortcuts, active outside input fields. `?` lists them.
  /** @type {Record<string, string>} */
  const destinations = { p: "/", o: "/", a: "/agents", m: "/modules", e: "/events", c: "/cluster", s: "/settings" };
  let gPressedAt = -Infinity;
  addEventListener("keydown", (e) => {
    const typing = e.target instanceof Element && /^(INPUT|TEXTAREA|SELECT)$/.test(e.target.tagName) && !e.target.matches("[type=checkbox]");
    if (isShared || e.ctrlKey || e.metaKey || e.altKey || typing || query("dialog[open]")) return;
    const destination = destinations[e.key];
    if (destination && query(`#sidebar a[href^="${destination}"]`) && e.timeStamp - gPressedAt < 1500) { location.href = destination; return; }
    gPressedAt = e.key === "g" ? e.timeStamp : -Infinity;
    const rows = queryAll("main tbody tr:has(.name a)"), at = rows.findIndex((r) => r.classList.contains("here")), row = rows[at];
    if (e.key === "/") { const find = query(".find input"); if (find) { e.preventDefault(); find.focus(); } }
    else if (e.key === "?") openDialog("/keys");
    else if (e.key === "j" || e.key === "k") {
      row?.classList.remove("here");
      const next = rows[Math.max(0, Math.min(rows.length - 1, at + (e.key === "j" ? 1 : -1)))];
      next?.classList.add("here");
      if (next) query(".name a", next)?.focus();
    } else if (e.key === "x" && row) query(".mark input", row)?.click();
    else if (e.key === "a") {
      // If no row is selected, acknowledge only if the page has exactly one candidate.
      const acks = queryAll("[data-ack]", row ?? document);
      if (acks.length === 1) acks[0]?.click();
    }
    else if (e.key === "s" && row) query("[data-snooze]", row)?.click();
    else if (e.key === "u") query("[data-undo]")?.click();
    else if (e.key === "Escape") for (const menu of queryAll(".menu[open]")) if (menu instanceof HTMLDetailsElement) menu.open = false;
  });

  startLiveUpdates();
})();
