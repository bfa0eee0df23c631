// Lets a finger drag across a graph, and keeps live updates from interrupting a drag.
"use strict";
(() => {
  // Live updates wait while an element has this class.
  addEventListener("mousedown", (e) => { if (e.button === 0 && e.target instanceof Element) e.target.closest("elpis-graph")?.classList.add("dragging"); });
  for (const type of ["mouseup", "dragend", "contextmenu"]) {
    addEventListener(type, () => { for (const graph of document.querySelectorAll("elpis-graph.dragging")) graph.classList.remove("dragging"); });
  }
  // uPlot listens only to the mouse.
  for (const [touch, mouse] of Object.entries({ pointerdown: "mousedown", pointermove: "mousemove", pointerup: "mouseup", pointercancel: "mouseup" })) {
    addEventListener(touch, (e) => {
      if (!(e instanceof PointerEvent) || e.pointerType !== "touch" || !(e.target instanceof Element) || !e.target.matches(".u-over")) return;
      e.target.dispatchEvent(new MouseEvent(mouse, { clientX: e.clientX, clientY: e.clientY, movementX: 1, bubbles: true }));
    });
  }
})();
