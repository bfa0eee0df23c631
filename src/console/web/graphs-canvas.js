// Draws the parts of a graph that uPlot does not: shaded areas, state bars, levels and marks. Only `graphs.js` uses it.
"use strict";
/**
 * @typedef {import("uplot")} Chart
 * @typedef {{low: number, high: number, ticks: [number, string][]}} Axis
 * @typedef {{class: string, span: [number, number], values: [number, number] | null, label: string}} Area
 * @typedef {{axis: number, own_axis: Axis | null, runs: [number, number, string][][], band: [number, number][][], states: Area[]}} Curve
 * @typedef {{span: [number, number], zone: string, time_ticks: [number, string][], axes: Axis[], curves: Curve[], areas: Area[],
 *   levels: {class: string, value: number, label: string}[], marks: {at: number, class: string, is_alert: boolean, text: string}[]}} Plot
 */
const graphCanvas = (() => {
  /** The theme's colour and the opacity for each class of area. @type {Record<string, [string, number]>} */
  const FILLS = {
    "zone warning": ["amber", 0.06], "zone critical": ["critical", 0.06], gap: ["unknown", 0.18], highlight: ["held", 0.16],
    "state normal": ["normal", 0.75], "state critical": ["critical", 1],
  };

  /** @type {Map<string, string>} */
  const colours = new Map();
  /** Resolves a colour of the theme, which a canvas cannot do. @param {string} name */
  const colour = (name) => {
    if (!colours.has(name)) {
      const probe = document.body.appendChild(document.createElement("span"));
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

  /** Draws on a chart's canvas, in CSS pixels from the corner of the plot. */
  class Painter {
    /** @param {Chart} chart @param {string} font @param {number} pxRatio */
    constructor(chart, font, pxRatio) {
      this.pxRatio = pxRatio;
      this.chart = chart;
      this.font = font;
      this.width = chart.bbox.width / pxRatio;
      this.height = chart.bbox.height / pxRatio;
    }
    /** @param {number} at */
    x(at) { return this.chart.valToPos(at, "x"); }
    /** @param {number} value */
    y(value, axis = 0) { return Math.max(0, Math.min(this.height, this.chart.valToPos(value, `y${axis}`))); }
    /** uPlot caches the canvas's styles, so they are restored. @param {string} style @param {number} opacity @param {(c: CanvasRenderingContext2D) => void} draw */
    paint(style, opacity, draw) {
      const { ctx, bbox } = this.chart;
      ctx.save();
      ctx.setTransform(this.pxRatio, 0, 0, this.pxRatio, bbox.left, bbox.top);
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

  return { Painter, colour, widestLabel, forgetColours: () => colours.clear() };
})();
