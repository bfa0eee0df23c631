// Dashboards: full-screen mode, whole rows, scroll positions, and moving and resizing widgets.
"use strict";
(() => {
  if (!document.querySelector(".dashboard")) return;

  // ---- Whole rows ----
  /** The IDs of the widgets that scroll through all their rows. @type {Set<string>} */
  const expanded = new Set();
  /** Hides the rows and tiles that do not fit completely, and offers them in the heading. @param {Element} body */
  const fitRows = (body) => {
    const widget = body.parentElement, rows = [...body.querySelectorAll(":scope > :is(ul, ol) > li")];
    if (!widget || !rows.length) return;
    for (const row of rows) row.removeAttribute("hidden");
    const isExpanded = expanded.has(widget.id);
    body.classList.toggle("whole-rows", !isExpanded);
    const bottom = body.getBoundingClientRect().bottom - body.scrollTop + 1, firstTop = rows[0]?.getBoundingClientRect().top ?? 0;
    const cut = rows.filter((row) => { const box = row.getBoundingClientRect(); return box.bottom > bottom && box.top > firstTop; });
    if (!isExpanded) for (const row of cut) row.setAttribute("hidden", "");
    const button = widget.querySelector(".widget-more") ?? Object.assign(document.createElement("button"), { className: "widget-more" });
    button.textContent = isExpanded ? tr("Fewer") : trn(cut.length, "{count} more", "{count} more");
    if (!cut.length) { button.remove(); body.classList.remove("whole-rows"); }
    else if (!button.isConnected) widget.querySelector("h2")?.after(button);
  };
  const sizes = new ResizeObserver((entries) => { for (const { target } of entries) fitRows(target); });
  const watchWidgets = () => {
    sizes.disconnect();
    for (const body of document.querySelectorAll(".widget-body")) sizes.observe(body, { box: "border-box" });
  };
  new MutationObserver((records) => {
    const added = records.flatMap((record) => [...record.addedNodes]);
    if (added.some((node) => node instanceof Element && node.querySelector(".widget-body"))) watchWidgets();
  }).observe(document.body, { childList: true, subtree: true });
  watchWidgets();
  addEventListener("click", (e) => {
    const widget = e.target instanceof Element && e.target.matches(".widget-more") ? e.target.closest(".widget") : null;
    const body = widget?.querySelector(".widget-body");
    if (!widget || !body) return;
    if (!expanded.delete(widget.id)) expanded.add(widget.id);
    fitRows(body);
    body.scrollTo({ top: expanded.has(widget.id) ? body.clientHeight : 0 });
  });

  // ---- Viewing ----
  if (document.getElementById("dashboard")) {
    // An update replaces the widgets, which would reset their scroll positions.
    /** @type {Map<string, number>} */
    const scrollTops = new Map();
    document.addEventListener("scroll", (e) => {
      if (e.target instanceof Element && e.target.matches(".widget-body")) scrollTops.set(e.target.parentElement?.id ?? "", e.target.scrollTop);
    }, true);
    document.addEventListener("live-updated", () => {
      for (const [id, top] of scrollTops) document.getElementById(id)?.querySelector(".widget-body")?.scrollTo({ top });
    });
    addEventListener("click", (e) => {
      if (!(e.target instanceof HTMLElement) || e.target.id !== "fill-screen") return;
      const button = e.target;
      (async () => document.documentElement.requestFullscreen())().catch(() => { button.textContent = tr("Use the browser's full-screen command"); });
    });
  }

  // ---- Layout ----
  const grid = document.getElementById("editor-canvas"), form = document.getElementById("layout-form");
  const status = document.getElementById("editor-status");
  if (!grid || !(form instanceof HTMLFormElement) || !status) return;
  const COLUMNS = 12, MIN_SIZE = 2, MAX_ROWS = 12;

  const widgets = () => [...grid.querySelectorAll(".widget")].filter((widget) => widget instanceof HTMLElement);
  /** @param {HTMLElement} widget */
  const sizeOf = (widget) => ({ width: Number(widget.dataset.width), height: Number(widget.dataset.height) });
  const layout = () => widgets().map(({ dataset }) => `${dataset.widget}:${dataset.width}:${dataset.height}`).join(" ");
  let savedLayout = layout();

  /** @param {HTMLElement} widget */
  const formOf = (widget) => document.querySelector(`#editor-panel form[action$="/widgets/${widget.dataset.widget}"]`);
  let savedGrid = grid.firstElementChild;
  document.addEventListener("editor-updated", () => {
    if (savedGrid !== grid.firstElementChild) [savedGrid, savedLayout] = [grid.firstElementChild, layout()];
    for (const widget of widgets()) widget.classList.toggle("selected", formOf(widget) !== null);
  });

  /** Saves the layout, and announces the change. @param {HTMLElement} widget */
  const record = (widget) => {
    // An open form would otherwise restore its widget's place.
    for (const [index, one] of widgets().entries()) {
      for (const [name, value] of Object.entries({ ...sizeOf(one), position: index + 1 })) {
        const input = formOf(one)?.querySelector(`[name=${name}]`);
        if (input instanceof HTMLInputElement) input.value = String(value);
      }
    }
    navigator.locks.request("elpis-editor", async () => {
      const { width, height } = sizeOf(widget), all = widgets(), sent = layout();
      if (sent === savedLayout) return;
      // Unchanged sizes are omitted, because somebody else may have changed them.
      const entries = sent.split(" ").map((entry) => (savedLayout.split(" ").includes(entry) ? entry.split(":")[0] : entry));
      const body = new URLSearchParams({ csrf: String(new FormData(form).get("csrf")), layout: entries.join(" ") });
      const request = fetch(form.action, { method: "POST", body, headers: { "x-live": "1" }, signal: AbortSignal.timeout(30_000) });
      const isSaved = await request.then((response) => response.status === 204, () => false);
      if (isSaved) savedLayout = sent;
      else document.dispatchEvent(new Event("editor-failed"));
      status.classList.toggle("stale", !isSaved);
      const title = widget.querySelector("h2")?.textContent ?? "", position = all.indexOf(widget) + 1;
      status.textContent = isSaved
        ? tr("Saved {title}: position {position} of {total}, {width} columns, {height} rows.", { title, position, total: all.length, width, height })
        : tr("The layout was not saved. Move a widget to retry, or reload the page.");
    });
  };
  /** @param {HTMLElement} widget @param {number} width @param {number} height */
  const resize = (widget, width, height) => {
    widget.dataset.width = String(Math.max(MIN_SIZE, Math.min(COLUMNS, width)));
    widget.dataset.height = String(Math.max(MIN_SIZE, Math.min(MAX_ROWS, height)));
  };
  /** Moves the other widgets around this one, which would otherwise lose the focus. @param {HTMLElement} widget @param {number} index */
  const move = (widget, index) => {
    const others = widgets().filter((other) => other !== widget), at = Math.max(0, index);
    widget.before(...others.slice(0, at));
    widget.after(...others.slice(at));
  };

  /** @type {Record<string, [number, number]>} */
  const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };
  grid.addEventListener("keydown", (e) => {
    const handle = e.target instanceof Element ? e.target.closest(".widget-move, .widget-resize") : null;
    const widget = handle?.closest(".widget"), arrow = ARROWS[e.key];
    if (!handle || !(widget instanceof HTMLElement) || !arrow || e.altKey || e.ctrlKey || e.metaKey) return;
    e.preventDefault();
    const [x, y] = arrow, { width, height } = sizeOf(widget);
    if (handle.matches(".widget-move")) move(widget, widgets().indexOf(widget) + x + y); else resize(widget, width + x, height + y);
    handle.scrollIntoView({ block: "nearest" });
    record(widget);
  });

  /** Returns the function that resizes a widget as the pointer moves. @param {HTMLElement} widget @param {PointerEvent} start */
  const followResize = (widget, start) => {
    const style = getComputedStyle(widget.parentElement ?? grid), gap = parseFloat(style.rowGap), { width, height } = sizeOf(widget);
    const columnPx = (grid.clientWidth + gap) / COLUMNS, rowPx = parseFloat(style.gridAutoRows) + gap;
    return (/** @type {PointerEvent} */ e) =>
      resize(widget, width + Math.round((e.pageX - start.pageX) / columnPx), height + Math.round((e.pageY - start.pageY) / rowPx));
  };
  /** Returns the function that moves a widget to the place of the one under the pointer. @param {HTMLElement} widget */
  const followMove = (widget) => {
    const widgetAt = (/** @type {PointerEvent} */ e) => document.elementFromPoint(e.clientX, e.clientY)?.closest(".editing .widget");
    // A larger widget can still be under the pointer after the move, and must not be swapped back at once.
    /** @type {Element | null | undefined} */
    let ignored;
    return (/** @type {PointerEvent} */ e) => {
      const target = widgetAt(e);
      if (target instanceof HTMLElement && target !== widget && target !== ignored) move(widget, widgets().indexOf(target));
      ignored = widgetAt(e);
    };
  };
  grid.addEventListener("pointerdown", (start) => {
    const target = start.target instanceof Element && !start.target.closest("a, .widget-more") ? start.target : null;
    const handle = target?.closest(".widget-resize, .widget > header"), widget = handle?.closest(".widget");
    if (start.button !== 0 || !handle || !(widget instanceof HTMLElement) || grid.querySelector(".dragging")) return;
    const drag = new AbortController(), { signal } = drag;
    const index = widgets().indexOf(widget), { width, height } = sizeOf(widget);
    const follow = handle.matches(".widget-resize") ? followResize(widget, start) : followMove(widget);
    const finish = (/** @type {PointerEvent} */ e) => {
      if (e.pointerId !== start.pointerId) return;
      if (e.type === "pointercancel") { move(widget, index); resize(widget, width, height); }
      drag.abort();
      widget.classList.remove("dragging");
      record(widget);
    };
    widget.classList.add("dragging");
    addEventListener("pointermove", (e) => { if (e.pointerId === start.pointerId) follow(e); }, { signal });
    addEventListener("pointerup", finish, { signal });
    addEventListener("pointercancel", finish, { signal });
  });

  addEventListener("beforeunload", (e) => { if (layout() !== savedLayout) e.preventDefault(); });
})();
