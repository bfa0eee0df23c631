// The <elpis-graph> element, which draws a plot with uPlot. The server has laid it out and formatted its values; see
// `graphs/chart/plot.rs`. This runs after the rest of the script file, which ends with the library.
"use strict";
queueMicrotask(() => {
  /**
   * @typedef {import("uplot")} Chart
   * @typedef {{low: number, high: number, ticks: [number, string][]}} Axis
   * @typedef {{class: string, span: [number, number], values: [number, number] | null, label: string}} Area
   * @typedef {{axis: number, own_axis: Axis | null, runs: [number, number, string][][], band: [number, number][][], states: Area[]}} Curve
   * @typedef {{span: [number, number], zone: string, time_ticks: [number, string][], axes: Axis[], curves: Curve[], areas: Area[],
   *   levels: {class: string, value: number, label: string}[], marks: {at: number, class: string, is_alert: boolean, text: string}[]}} Plot
   */
  /** @type {typeof import("uplot") | undefined} */
  const library = Reflect.get(window, "uPlot");
  const root = document.documentElement;
  if (!library) { root.classList.add("static-graphs"); return; }
  const UPlot = library;

  const MIN_ZOOM_S = 60, MIN_DRAG_PX = 6;
  const PATTERNS_KEY = "elpis-line-patterns";
  /** The theme's colour and the opacity for each class of area. @type {Record<string, [string, number]>} */
  const FILLS = {
    "zone warning": ["amber", 0.06], "zone critical": ["critical", 0.06], gap: ["unknown", 0.18], highlight: ["held", 0.16],
    "state normal": ["normal", 0.75], "state critical": ["critical", 1],
  };

  // Live updates replace the elements, so the user's state is kept here.
  /** The name of the isolated series, by graph. @type {Map<string, string>} */
  const isolatedNames = new Map();
  /** @type {{x: number, y: number} | null} */
  let pointer = null;

  /** @param {string} tag @param {...(Node | string)} children */
  const create = (tag, ...children) => {
    const element = document.createElement(tag);
    element.append(...children);
    return element;
  };
  /** @type {Map<string, string>} */
  const colours = new Map();
  /** Resolves a colour of the theme, which a canvas cannot do. @param {string} name */
  const colour = (name) => {
    if (!colours.has(name)) {
      const probe = document.body.appendChild(create("span"));
      probe.style.stroke = `var(--${name})`;
      colours.set(name, getComputedStyle(probe).stroke);
      probe.remove();
    }
    return colours.get(name) ?? "";
  };
  const ruler = document.createElement("canvas").getContext("2d");
  /** @param {[number, string][]} ticks @param {string} font */
  const widestLabel = (ticks, font) => {
    if (ruler) ruler.font = font;
    return Math.ceil(Math.max(0, ...ticks.map(([, label]) => ruler?.measureText(label).width ?? 0)));
  };
  /** @param {number} at @param {string} zone @returns {string} */
  const formatTime = (at, zone) => {
    try {
      return new Date(at * 1000).toLocaleString("en-GB", { timeZone: zone, dateStyle: "medium", timeStyle: "medium" });
    } catch { return new Date(at * 1000).toUTCString(); } // The browser does not know the zone.
  };

  /** Identifies a series. Two modules can have the same label. @param {HTMLElement} entry */
  const nameOf = (entry) => `${entry.parentElement?.querySelector("a")?.pathname} ${entry.title}`;
  /** Returns the times and values of a curve, with null in its gaps. @param {Curve} curve @returns {import("uplot").AlignedData} */
  const toTable = ({ runs }) => [
    runs.flatMap((run) => [...run.map(([at]) => at), (run.at(-1)?.[0] ?? 0) + 0.5]),
    runs.flatMap((run) => [...run.map(([, value]) => value), null]),
  ];
  /** Describes a curve at a time. @param {Curve} curve @param {number} at @param {number} slack Seconds by which the pointer may miss. */
  const readingAt = (curve, at, slack) => {
    const covers = (from = 0, to = 0) => from - slack <= at && at <= to + slack;
    const run = curve.runs.find((one) => covers(one[0]?.[0], one.at(-1)?.[0]));
    const nearest = run?.reduce((a, b) => (Math.abs(b[0] - at) < Math.abs(a[0] - at) ? b : a));
    return nearest?.[2] ?? curve.states.findLast((state) => covers(...state.span))?.label ?? "no data";
  };

  /** Draws on a chart's canvas, in CSS pixels from the corner of the plot. */
  class Painter {
    /** @param {Chart} chart @param {string} font */
    constructor(chart, font) {
      this.chart = chart;
      this.font = font;
      this.width = chart.bbox.width / UPlot.pxRatio;
      this.height = chart.bbox.height / UPlot.pxRatio;
    }
    /** @param {number} at */
    x(at) { return this.chart.valToPos(at, "x"); }
    /** @param {number} value */
    y(value, axis = 0) { return Math.max(0, Math.min(this.height, this.chart.valToPos(value, `y${axis}`))); }
    /** uPlot caches the canvas's styles, so they are restored. @param {string} style @param {number} opacity @param {(c: CanvasRenderingContext2D) => void} draw */
    paint(style, opacity, draw) {
      const { ctx, bbox } = this.chart;
      ctx.save();
      ctx.setTransform(UPlot.pxRatio, 0, 0, UPlot.pxRatio, bbox.left, bbox.top);
      Object.assign(ctx, { fillStyle: style, strokeStyle: style, globalAlpha: opacity, lineWidth: 1, lineCap: "butt", font: this.font });
      ctx.setLineDash([]);
      draw(ctx);
      ctx.restore();
    }
    /** @param {string} style @param {number} opacity @param {string} path */
    fill(style, opacity, path) { this.paint(style, opacity, (c) => c.fill(new Path2D(path))); }
    /** @param {string} style @param {number[]} dash @param {string} path */
    stroke(style, dash, path) { this.paint(style, 0.7, (c) => { c.setLineDash(dash); c.stroke(new Path2D(path)); }); }
    /** @param {string} style @param {string} text @param {number} x @param {number} y @param {CanvasTextAlign} textAlign */
    text(style, text, x, y, textAlign) {
      this.paint(style, 1, (c) => {
        Object.assign(c, { textAlign, textBaseline: "middle", strokeStyle: colour("panel"), lineWidth: 3, lineJoin: "round" });
        if (textAlign !== "center") c.strokeText(text, x, y);
        c.fillText(text, x, y);
      });
    }
    /** @param {Area} area */
    area({ class: kind, span, values, label }) {
      // Whole pixels leave no seam between neighbours.
      const [begin = 0, end = 0] = span.map((at) => Math.round(this.x(at)));
      const width = Math.max(2, end - begin), left = Math.min(begin, this.width - width);
      const [bottom, top] = values?.map((value) => this.y(value)) ?? [this.height, 0], fill = FILLS[kind];
      if (fill) this.fill(colour(fill[0]), fill[1], `M${left} ${top}h${width}V${bottom}H${left}z`);
      if (!values && width > widestLabel([[0, label]], this.font) + 8) this.text(colour("muted"), label, left + width / 2, this.height / 2, "center");
    }
    /** Draws what a curve has besides its line. @param {Curve} curve @param {string} style */
    curve({ states, band, runs, axis }, style) {
      for (const state of states) this.area(state);
      for (const outline of band) this.fill(style, 0.18, `M${outline.map(([at, value]) => [this.x(at), this.y(value)])}z`);
      // The first samples of a module would be too short a line to see.
      for (const run of runs) {
        const [at = 0, value = 0] = run.at(-1) ?? [];
        if (this.x(at) - this.x(run[0]?.[0] ?? 0) < 4) this.fill(style, 1, `M${this.x(at)} ${this.y(value, axis) - 2.5}a2.5 2.5 0 1 0 .01 0`);
      }
    }
    /** @param {Plot["levels"][number]} level @param {boolean} isLabelBelow Levels are often close together. */
    level({ class: kind, value, label }, isLabelBelow) {
      const y = Math.round(this.chart.valToPos(value, "y0")), style = colour(kind === "p95" ? "held" : kind);
      if (y < 0 || y > this.height) return;
      this.stroke(style, [5, 4], `M0 ${y + 0.5}H${this.width}`);
      this.text(style, label, kind === "p95" ? this.width / 2 : 6, y + (isLabelBelow && y < this.height - 16 ? 9 : -7), "left");
    }
    /** @param {Plot["marks"][number]} mark */
    mark({ at, class: state, is_alert }) {
      const x = Math.round(this.x(at)) + 0.5;
      this.stroke(colour("muted"), [2, 3], `M${x} 0V${this.height}`);
      this.fill(colour(state === "warning" ? "amber" : state), 1, is_alert ? `M${x} -10l5 5-5 5-5-5z` : `M${x - 5} -8h10l-5 8z`);
    }
  }

  class Graph extends HTMLElement {
    /** @type {Chart | undefined} */
    chart;
    /** The legend's entries, in the order of the curves. @type {HTMLElement[]} */
    entries = [];
    key = "";
    // As a popover, it is not clipped by a widget or covered by a dialog.
    tooltip = Object.assign(create("div"), { className: "graph-tooltip", popover: "manual", ariaHidden: "true" });
    observer = new ResizeObserver(() => this.draw());

    connectedCallback() {
      const position = [...document.querySelectorAll("elpis-graph")].indexOf(this);
      this.entries = [...this.querySelectorAll(".graph-series")].filter((entry) => entry instanceof HTMLElement);
      this.key = String(position);
      this.entries.forEach((entry, index) => {
        // A live update restores the focus by ID.
        entry.id = `graph-${position}-${index}`;
        if (entry instanceof HTMLButtonElement) entry.onclick = () => this.toggle(entry);
      });
      this.style.setProperty("--lines", String(this.entries.length));
      this.observer.observe(this);
    }

    disconnectedCallback() {
      this.observer.disconnect();
      this.chart?.destroy();
      this.chart = undefined;
    }

    /** Shows only one series, or all again. @param {HTMLElement} entry */
    toggle(entry) {
      if (isolatedNames.get(this.key) === nameOf(entry)) isolatedNames.delete(this.key); else isolatedNames.set(this.key, nameOf(entry));
      this.draw();
    }

    /** Chooses the most detailed form of a widget's legend that shows all series, because a wall screen cannot scroll. */
    fitLegend() {
      const legend = this.querySelector(".graph-fill .graph-legend");
      if (!legend || this.entries.length < 2) return;
      for (const form of ["is-table", "is-list", "is-dense"]) {
        legend.className = `graph-legend ${form}`;
        const isSqueezed = [...legend.querySelectorAll(".graph-series span")].some((name) => name.clientWidth < Math.min(80, name.scrollWidth));
        if (!isSqueezed && legend.scrollHeight <= legend.clientHeight) return;
      }
    }

    draw() {
      const area = this.querySelector(".graph-area");
      const isolated = this.entries.findIndex((entry) => nameOf(entry) === isolatedNames.get(this.key));
      this.querySelectorAll("button.graph-series").forEach((button, index) => { button.ariaPressed = String(index === isolated); });
      this.fitLegend();
      if (!(area instanceof HTMLElement) || !this.dataset.plot || !area.clientWidth) return;
      /** @type {Plot} */
      const plot = JSON.parse(this.dataset.plot);
      const alone = plot.curves[isolated];
      if (alone?.own_axis) plot.axes = plot.axes.map((axis, index) => (index === alone.axis && alone.own_axis) || { ...axis, ticks: [] });
      // Thresholds and unknown periods are those of the first module.
      if (isolated > 0) Object.assign(plot, { levels: [], areas: plot.areas.filter((one) => one.class === "highlight") });
      const options = this.options(plot, area, (index) => isolated < 0 || index === isolated);
      const data = UPlot.join([[plot.span], ...plot.curves.map(toTable).reverse()]);
      this.chart?.destroy();
      area.replaceChildren(this.tooltip);
      this.chart = new UPlot(options, data, area);
    }

    /** @param {Plot} plot @param {HTMLElement} area @param {(index: number) => boolean} isShown @returns {import("uplot").Options} */
    options(plot, area, isShown) {
      const text = getComputedStyle(area), fontPx = Math.round(parseFloat(text.fontSize)), font = `${fontPx}px ${text.fontFamily}`;
      const lines = plot.curves.map((curve, index) => {
        const { stroke, strokeDasharray } = getComputedStyle(this.entries[index]?.querySelector("line") ?? this);
        const dash = (strokeDasharray.match(/[\d.]+/g) ?? []).map((length) => Number(length) * UPlot.pxRatio);
        return { scale: `y${curve.axis}`, show: isShown(index), stroke, dash, width: 1.75, pxAlign: 0, points: { show: false } };
      });
      const sizes = plot.axes.map(({ ticks }) => Math.max(ticks.length ? 4 * fontPx : 1, widestLabel(ticks, font) + 8));
      const timeWidth = widestLabel(plot.time_ticks, font), timeHeight = fontPx + 10;
      /** Omits ticks until their labels fit, but keeps the unit or a date. @param {[number, string][]} ticks @param {number} room The number that fits. */
      const axis = (ticks, room) => {
        const anchor = ticks.findLastIndex(([, label]) => /\s/.test(label));
        const kept = ticks.filter((_, index) => (Math.max(0, anchor) - index) % Math.ceil(ticks.length / Math.max(1, room)) === 0);
        const style = { font, stroke: colour("muted"), gap: 6, space: 1, ticks: { show: false }, grid: { stroke: colour("line-soft"), width: 1 } };
        return { ...style, splits: () => kept.map(([value]) => value), values: () => kept.map(([, label]) => label) };
      };
      const [left = 0, right = 6] = sizes, plotWidth = area.clientWidth - left - right, [from, to] = plot.span;
      /** @type {[number, string][]} */
      const timeTicks = plot.time_ticks.map(([at, label]) => {
        const x = left + ((at - from) / (to - from)) * plotWidth;
        return [at, Math.min(x, area.clientWidth - x) < timeWidth / 2 ? "" : label];
      });
      const canZoom = document.querySelector(".time-picker") !== null && !this.closest("dialog, aside");
      return {
        width: area.clientWidth,
        height: area.clientHeight,
        padding: [fontPx, sizes.length > 1 ? 0 : right, 0, 0],
        legend: { show: false },
        // The first line is drawn last, on top.
        series: [{}, ...lines.toReversed()],
        scales: {
          x: { time: false, range: plot.span },
          ...Object.fromEntries(plot.axes.map(({ low, high }, index) => [`y${index}`, { range: [low, high] }])),
        },
        axes: [
          { ...axis(timeTicks, plotWidth / (timeWidth + 10)), size: timeHeight },
          ...plot.axes.map(({ ticks }, index) => ({
            ...axis(ticks, (area.clientHeight - timeHeight) / (fontPx + 4)),
            scale: `y${index}`,
            size: sizes[index] ?? 0,
            ...(index > 0 && { side: 1, grid: { show: false } }),
          })),
        ],
        cursor: {
          y: false,
          points: { show: false },
          drag: { x: canZoom, y: false, setScale: false, dist: MIN_DRAG_PX },
          sync: { key: "page", filters: { pub: (type) => type === "mousemove" } },
        },
        hooks: {
          drawAxes: [(chart) => {
            const painter = new Painter(chart, font);
            for (const one of plot.areas) painter.area(one);
            plot.curves.forEach((curve, index) => { if (isShown(index)) painter.curve(curve, lines[index]?.stroke ?? ""); });
          }],
          draw: [(chart) => {
            const painter = new Painter(chart, font);
            for (const level of plot.levels) painter.level(level, plot.levels.some((other) => other.class !== "p95" && other.value > level.value));
            for (const mark of plot.marks) painter.mark(mark);
          }],
          setCursor: [(chart) => this.showTooltip(chart, plot, isShown)],
          setSelect: [(chart) => this.zoom(chart)],
          // All graphs of an update must exist before they can share the crosshair.
          ready: [(chart) => requestAnimationFrame(() => {
            if (pointer && isPointerOn(chart)) chart.over.dispatchEvent(new MouseEvent("mousemove", { clientX: pointer.x, clientY: pointer.y }));
          })],
        },
      };
    }

    /** @param {Chart} chart @param {Plot} plot @param {(index: number) => boolean} isShown */
    showTooltip(chart, plot, isShown) {
      const { tooltip } = this, left = chart.cursor.left ?? -1;
      if (!tooltip.isConnected) return;
      if (left < 0 || !pointer || !isPointerOn(chart)) { tooltip.togglePopover(false); return; }
      const at = chart.posToVal(left, "x"), pixelS = chart.posToVal(left + 1, "x") - at;
      const rows = plot.curves.map((curve, index) => {
        const entry = this.entries[index], swatch = entry?.querySelector("svg")?.cloneNode(true) ?? "";
        return create("div", swatch, create("span", entry?.title ?? ""), create("b", readingAt(curve, at, 2 * pixelS)));
      });
      const marks = plot.marks.filter((mark) => Math.abs(mark.at - at) < 6 * pixelS).slice(0, 3);
      tooltip.replaceChildren(
        create("p", formatTime(at, plot.zone)),
        ...rows.filter((_, index) => isShown(index)),
        ...marks.map((mark) => create("p", `${mark.is_alert ? "◆" : "▼"} ${mark.text}`)),
      );
      tooltip.togglePopover(true);
      /** @param {number} start @param {number} size @param {number} room */
      const beside = (start, size, room) => `${Math.max(4, start + size + 20 < room ? start + 16 : start - size - 16)}px`;
      tooltip.style.left = beside(pointer.x, tooltip.offsetWidth, root.clientWidth);
      tooltip.style.top = beside(pointer.y, tooltip.offsetHeight, root.clientHeight);
    }

    /** Asks the page to show the selected time range. @param {Chart} chart */
    zoom(chart) {
      const { left, width } = chart.select;
      if (width < MIN_DRAG_PX) return;
      const to = Math.round(chart.posToVal(left + width, "x")), from = Math.min(Math.round(chart.posToVal(left, "x")), to - MIN_ZOOM_S);
      dispatchEvent(new CustomEvent("graph-zoom", { detail: { from, to } }));
    }
  }

  /** @param {Chart} chart */
  const isPointerOn = (chart) => pointer !== null && document.elementFromPoint(pointer.x, pointer.y) === chart.over;
  const graphs = () => [...document.querySelectorAll("elpis-graph")].filter((graph) => graph instanceof Graph);
  const redrawAll = () => {
    colours.clear();
    for (const graph of graphs()) graph.draw();
  };

  addEventListener("mousemove", (e) => { pointer = { x: e.clientX, y: e.clientY }; }, true);
  root.addEventListener("mouseleave", () => { pointer = null; });
  addEventListener("scroll", () => { for (const graph of graphs()) if (graph.tooltip.isConnected) graph.tooltip.togglePopover(false); });
  // Live updates wait while an element has this class.
  addEventListener("mousedown", (e) => { if (e.button === 0 && e.target instanceof Element) e.target.closest("elpis-graph")?.classList.add("dragging"); });
  for (const type of ["mouseup", "dragend", "contextmenu"]) addEventListener(type, () => { for (const graph of graphs()) graph.classList.remove("dragging"); });
  // uPlot listens only to the mouse. A horizontal swipe acts like dragging it.
  for (const [touch, mouse] of Object.entries({ pointerdown: "mousedown", pointermove: "mousemove", pointerup: "mouseup", pointercancel: "mouseup" })) {
    addEventListener(touch, (e) => {
      if (!(e instanceof PointerEvent) || e.pointerType !== "touch") return;
      const chart = graphs().find((graph) => graph.chart?.over === e.target)?.chart;
      if (touch === "pointercancel") chart?.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
      chart?.over.dispatchEvent(new MouseEvent(mouse, { clientX: e.clientX, clientY: e.clientY, movementX: 1, bubbles: true }));
    });
  }
  for (const media of ["(prefers-color-scheme: dark)", "(forced-colors: active)", "print"]) matchMedia(media).addEventListener("change", redrawAll);
  new MutationObserver(redrawAll).observe(root, { attributeFilter: ["data-theme", "data-line-patterns"] });

  const showPatternChoice = () => document.getElementById("line-patterns")?.toggleAttribute("checked", root.hasAttribute("data-line-patterns"));
  addEventListener("change", (e) => {
    if (!(e.target instanceof HTMLInputElement) || e.target.id !== "line-patterns") return;
    root.toggleAttribute("data-line-patterns", e.target.checked);
    localStorage.setItem(PATTERNS_KEY, String(e.target.checked));
  });
  document.addEventListener("live-updated", showPatternChoice);

  customElements.define("elpis-graph", Graph);
  // This comes last, because it fails in a browser that blocks storage.
  root.toggleAttribute("data-line-patterns", localStorage.getItem(PATTERNS_KEY) === "true");
  showPatternChoice();
});
