// The editor of a map: moving and linking icons by pointer and keyboard. `editor.js` replaces the drawing after a change.
"use strict";
(() => {
  const editor = document.querySelector("[data-map-editor]"), saveState = document.getElementById("editor-status");
  if (!(editor instanceof HTMLElement) || !saveState) return;
  const canvas = () => /** @type {SVGSVGElement} */ (editor.querySelector("[data-canvas]"));
  const token = () => document.querySelector("input[name=csrf]")?.getAttribute("value") ?? "";

  /** @typedef {{ x: number, y: number }} Point */
  const GRID = 10, MAX_COORDINATE = 4000;
  /** The distance within which the end of a line snaps to an icon. */
  const SNAP_DISTANCE = 30;
  /** The distance in pixels that turns a click into a drag. */
  const DRAG_THRESHOLD = 4;
  const handles = () => [...editor.querySelectorAll("[data-item]")].filter((e) => e instanceof SVGElement);
  /** @param {EventTarget | null} target */
  const handleAt = (target) => handles().find((handle) => target instanceof Node && handle.contains(target));
  /** @param {SVGElement} handle @returns {Point} */
  const getPosition = (handle) => ({ x: Number(handle.dataset.x), y: Number(handle.dataset.y) });
  /** @param {Point} a @param {Point} b */
  const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);
  /** @param {SVGElement} handle */
  const isLineEnd = (handle) => handle.dataset.type === "line";
  const icons = () => handles().filter((handle) => handle.querySelector(".map-symbol"));
  /** Returns a handle together with the ends of the lines that are attached to it. @param {SVGElement} handle */
  const withAttached = (handle) => {
    const isHere = (/** @type {SVGElement} */ other) => distance(getPosition(other), getPosition(handle)) === 0;
    const [icon, secondIcon] = icons().filter(isHere);
    return [handle, ...(icon === handle && !secondIcon ? handles().filter(isLineEnd).filter(isHere) : [])];
  };

  /** @type {Set<SVGElement>} */
  const unsaved = new Set();
  let isSaving = false;
  /** @param {string} text */
  const showState = (text, isError = false) => { saveState.textContent = text; saveState.classList.toggle("stale", isError); };

  /** @param {SVGElement[]} group @param {Point} to */
  const move = (group, to) => {
    const { width, height } = canvas().viewBox.baseVal;
    const x = String(Math.max(0, Math.min(to.x, width, MAX_COORDINATE))), y = String(Math.max(0, Math.min(to.y, height, MAX_COORDINATE)));
    const [moved] = group;
    // Two icons in one place could not tell their links apart.
    if (!moved || (group.length > 1 && icons().some((icon) => icon.dataset.x === x && icon.dataset.y === y))) return;
    // The server moves an icon's lines with it.
    unsaved.add(moved);
    for (const handle of group) {
      Object.assign(handle.dataset, { x, y });
      handle.setAttribute("transform", `translate(${x} ${y})`);
      const line = editor.querySelector(`[data-line="${handle.dataset.item}"]`), end = handle.dataset.suffix || "1";
      line?.setAttribute(`x${end}`, x);
      line?.setAttribute(`y${end}`, y);
      const middle = ["x", "y"].map((axis) => (Number(line?.getAttribute(`${axis}1`)) + Number(line?.getAttribute(`${axis}2`))) / 2);
      editor.querySelector(`[data-middle="${handle.dataset.item}"]`)?.setAttribute("transform", `translate(${middle.join(" ")})`);
      // An open form would otherwise restore the position.
      for (const [axis, value] of Object.entries({ x, y })) {
        const input = document.querySelector(`[data-edited="${handle.dataset.item}"] [name=${axis}${handle.dataset.suffix}]`);
        if (input instanceof HTMLInputElement) input.value = value;
      }
    }
  };

  /** Saves the moved handles one at a time, so that an older position never overwrites a newer one. */
  const save = () => navigator.locks.request("elpis-editor", async () => {
    if (!unsaved.size) return;
    isSaving = true;
    showState(tr("Saving…"));
    // The iterator also visits handles that are moved again in the meantime.
    for (const handle of unsaved) {
      unsaved.delete(handle);
      const { x, y } = getPosition(handle), { item, suffix } = handle.dataset;
      try {
        const response = await fetch(`/api/v1/maps/${editor.dataset.mapEditor}/items/${item}`, {
          method: "PATCH",
          headers: { "content-type": "application/json", "x-csrf-token": token() },
          body: JSON.stringify({ [`x${suffix}`]: x, [`y${suffix}`]: y }),
          signal: AbortSignal.timeout(30_000),
        });
        if (response.status === 404) {
          showState(tr("Not saved: somebody else has removed this item. Reload the page."), true);
          continue;
        }
        if (!response.ok) {
          const { error } = await response.json();
          throw new Error(error ? await localize(error) : tr("status {status}", { status: response.status }));
        }
        if (!unsaved.size) showState(tr("Saved at {x}, {y}", { x, y }));
      } catch (error) {
        unsaved.add(handle);
        const why = error instanceof Error ? error.message : String(error);
        showState(tr("Not saved: {why}. Move an item to retry, or reload the page.", { why }), true);
        document.dispatchEvent(new Event("editor-failed"));
        break;
      }
    }
    isSaving = false;
  });
  addEventListener("beforeunload", (e) => { if (isSaving || unsaved.size) e.preventDefault(); });

  /** @param {PointerEvent} e @returns {Point} */
  const toCanvas = (e) => new DOMPoint(e.clientX, e.clientY).matrixTransform(canvas().getScreenCTM()?.inverse());

  /** The icon at which a new link starts. @type {SVGElement | undefined} */
  let linkStart;
  const draft = document.createElementNS("http://www.w3.org/2000/svg", "path");
  draft.classList.add("map-draft");
  /** @param {Point} to */
  const drawDraft = (to) => {
    draft.setAttribute("d", `M${linkStart?.dataset.x} ${linkStart?.dataset.y}L${to.x} ${to.y}`);
    if (!draft.isConnected) canvas().prepend(draft);
  };
  /** Adds the link, or abandons it without another icon. @param {SVGElement} [end] */
  const finishLink = (end) => {
    const from = linkStart?.dataset.item, to = end?.dataset.item;
    linkStart = undefined;
    draft.remove();
    if (!from || !to || from === to) return showState(tr("No link was added."));
    const detail = { url: `/maps/${editor.dataset.mapEditor}/edit`, body: new URLSearchParams({ csrf: token(), type: "link", from, to }) };
    document.dispatchEvent(new CustomEvent("editor-post", { detail }));
  };

  /** @type {{ pointerId: number, handle: SVGElement, group: SVGElement[], from: Point, grabbed: Point, pointer: Point } | undefined} */
  let drag;
  let wasDragged = false;
  editor.addEventListener("pointerdown", (e) => {
    if (drag && e.pointerId !== drag.pointerId) return;
    const handle = handleAt(e.target);
    wasDragged = false;
    if (!handle || e.button !== 0) return;
    draft.remove();
    linkStart = e.target instanceof Element && e.target.closest(".map-connector") ? handle : undefined;
    const pointer = { x: e.clientX, y: e.clientY };
    drag = { pointerId: e.pointerId, handle, group: withAttached(handle), from: getPosition(handle), grabbed: toCanvas(e), pointer };
    handle.setPointerCapture(e.pointerId);
  });
  editor.addEventListener("pointermove", (e) => {
    if (!drag || e.pointerId !== drag.pointerId) return;
    if (!wasDragged && distance(drag.pointer, { x: e.clientX, y: e.clientY }) < DRAG_THRESHOLD) return;
    wasDragged = true;
    if (linkStart) return drawDraft(toCanvas(e));
    const at = toCanvas(e), { from, grabbed } = drag;
    const to = { x: Math.round((from.x + at.x - grabbed.x) / GRID) * GRID, y: Math.round((from.y + at.y - grabbed.y) / GRID) * GRID };
    const targets = isLineEnd(drag.handle) ? icons().map(getPosition) : [];
    move(drag.group, targets.find((icon) => distance(icon, to) <= SNAP_DISTANCE) ?? to);
  });
  /** @param {PointerEvent} e */
  const endDrag = (e) => {
    if (!drag || e.pointerId !== drag.pointerId) return;
    if (linkStart) finishLink(icons().find((icon) => e.type === "pointerup" && icon.contains(document.elementFromPoint(e.clientX, e.clientY))));
    // The original position is saved too, because a save that was in progress may have sent an intermediate one.
    else if (e.type === "pointercancel" && wasDragged) move(drag.group, drag.from);
    drag = undefined;
    save();
  };
  editor.addEventListener("pointerup", endDrag);
  editor.addEventListener("pointercancel", endDrag);
  // A drag must neither follow the item's link, drag its URL, nor scroll the page.
  editor.addEventListener("click", (e) => { if (wasDragged) e.preventDefault(); wasDragged = false; });
  editor.addEventListener("dragstart", (e) => e.preventDefault());
  editor.addEventListener("touchmove", (e) => { if (drag) e.preventDefault(); }, { passive: false });

  /** @type {Record<string, Point>} */
  const DIRECTIONS = { ArrowLeft: { x: -1, y: 0 }, ArrowRight: { x: 1, y: 0 }, ArrowUp: { x: 0, y: -1 }, ArrowDown: { x: 0, y: 1 } };
  /** The focused handle and its lines. Lines that it passes while a key is held do not become attached. @type {SVGElement[]} */
  let keyboardGroup = [];
  editor.addEventListener("keydown", (e) => {
    const handle = handleAt(e.target), direction = DIRECTIONS[e.key];
    if (!handle || e.ctrlKey || e.metaKey || e.altKey) return;
    if (e.key === "Escape" && linkStart) finishLink();
    if (e.key.toLowerCase() === "l" && icons().includes(handle)) {
      if (linkStart) return finishLink(handle);
      linkStart = handle;
      showState(tr("Focus the other icon and press L, or press Escape to cancel."));
    }
    if (!direction) return;
    e.preventDefault();
    if (!keyboardGroup.length) keyboardGroup = withAttached(handle);
    const { x, y } = getPosition(handle), step = e.shiftKey ? 1 : GRID;
    move(keyboardGroup, { x: x + direction.x * step, y: y + direction.y * step });
  });
  for (const type of ["keyup", "focusout"]) editor.addEventListener(type, () => { keyboardGroup = []; save(); });
  editor.addEventListener("focusin", (e) => { const handle = handleAt(e.target); if (linkStart && handle) drawDraft(getPosition(handle)); });
})();
