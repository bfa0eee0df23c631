//! PURE: Everything that is drawn, with its axes and texts. The renderers only convert it to pixels, so they agree, and
//! the browser needs no formatter. `graphs-canvas.js` declares the same types.

use super::{Chart, Line, Marker, Size};
use elpis_i18n::{decimal, tr};
use elpis_monitor::format::ellipsize;
use elpis_monitor::graph::Point;
use elpis_monitor::time::zone_name;
use elpis_reports::graphs::axis::{AxisUnit, Scale, time_ticks};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Plot<'a> {
    pub(super) span: (i64, i64),
    zone: &'a str,
    pub(super) time_ticks: Vec<(i64, String)>,
    /// The left axis and, if there is one, the right axis.
    pub(super) axes: Vec<Axis>,
    /// One for each entry of the legend.
    pub(super) curves: Vec<Curve<'a>>,
    /// Shaded areas, behind the curves.
    pub(super) areas: Vec<Area>,
    pub(super) levels: Vec<Level>,
    pub(super) marks: &'a [Marker],
}

#[derive(Serialize)]
pub(super) struct Axis {
    pub(super) low: f64,
    pub(super) high: f64,
    pub(super) ticks: Vec<(f64, String)>,
}

#[derive(Default, Serialize)]
pub(super) struct Curve<'a> {
    pub(super) class: &'a str,
    pub(super) axis: usize,
    /// The axis while no other curve is shown.
    own_axis: Option<Axis>,
    /// The time, value and description of the vertices of each uninterrupted part.
    pub(super) runs: Vec<Vec<(i64, f64, String)>>,
    /// The outlines of the band from the minimum to the maximum.
    pub(super) band: Vec<Vec<(i64, f64)>>,
    /// The parts of a state bar, which replaces the line.
    pub(super) states: Vec<Area>,
}

/// A rectangle in the units of the time axis and the left axis.
#[derive(Serialize)]
pub(super) struct Area {
    pub(super) class: String,
    pub(super) span: (i64, i64),
    /// The bottom and the top, or `None` for the full height.
    pub(super) values: Option<(f64, f64)>,
    pub(super) label: String,
}

/// A horizontal line on the left axis.
#[derive(Serialize)]
pub(super) struct Level {
    pub(super) class: &'static str,
    pub(super) value: f64,
    pub(super) label: String,
}

impl<'a> Plot<'a> {
    pub(super) fn new(chart: &'a Chart, size: Size) -> Plot<'a> {
        let (range, is_large) = (&chart.range, size == Size::Large);
        let (axes, curves) = match chart.has_state_bars() {
            true => state_bars(&chart.lines),
            false => curves(chart, if is_large { 5 } else { 4 }),
        };
        let thresholds = chart.thresholds.iter().filter_map(|&(class, (low, high))| {
            let value = [low, high].into_iter().find(|end| end.is_finite())?;
            Some(Level {
                class,
                value,
                label: if is_large { threshold_label(chart, class, value) } else { String::new() },
            })
        });
        let p95 = chart.p95.clone().map(|(value, label)| Level { class: "p95", value, label });
        Plot {
            span: range.span,
            zone: zone_name(&range.zone),
            time_ticks: time_ticks(range.span, &range.zone, if is_large { 12 } else { 8 }),
            axes,
            curves,
            areas: areas(chart),
            levels: thresholds.chain(p95).collect(),
            marks: &chart.marks,
        }
    }
}

/// A threshold is shown as it was configured, so it needs its unit, which may differ from that of the axis.
fn threshold_label(chart: &Chart, kind: &str, value: f64) -> String {
    let (kind, value) = (tr(kind), decimal(value.to_string()));
    match chart.units.first() {
        Some(AxisUnit::Number(unit)) if !unit.is_empty() => {
            format!("{kind} {value}\u{a0}{}", ellipsize(unit, 12))
        }
        _ => format!("{kind} {value}"),
    }
}

fn curves(chart: &Chart, intervals: u8) -> (Vec<Axis>, Vec<Curve<'_>>) {
    let fit = |unit: &AxisUnit, values: &[f64]| {
        let Scale { low, high, ticks } = Scale::fit(unit, values.iter().copied(), intervals);
        Axis { low, high, ticks }
    };
    let (mut curves, mut axis_values) = (Vec::new(), vec![Vec::<f64>::new(); chart.units.len()]);
    for (index, line) in chart.lines.iter().enumerate() {
        let Some(axis) = chart.axis_of(line) else {
            curves.push(Curve::default());
            continue;
        };
        let (vertices, has_band) =
            (line.runs(), chart.has_band && index == 0 && line.unit != AxisUnit::Boolean);
        let mut curve = Curve { class: &line.class, axis, ..Curve::default() };
        for run in &vertices {
            let described = run
                .iter()
                .map(|(at, point)| (*at, shorten(line.value(point)), line.describe(point, has_band)));
            curve.runs.push(described.collect());
            if has_band && run.iter().any(|(_, point)| point.min != point.max) {
                let top = run.iter().map(|(at, point)| (*at, shorten(point.max)));
                curve
                    .band
                    .push(top.chain(run.iter().rev().map(|(at, point)| (*at, shorten(point.min)))).collect());
            }
        }
        let values: Vec<f64> = vertices
            .iter()
            .flatten()
            .flat_map(|(_, p)| if has_band { [p.min, p.max] } else { [p.mean; 2] })
            .collect();
        curve.own_axis = (chart.lines.len() > 1).then(|| fit(&line.unit, &values));
        axis_values[axis].extend(values);
        curves.push(curve);
    }
    (chart.units.iter().zip(&axis_values).map(|(unit, values)| fit(unit, values)).collect(), curves)
}

/// Lays out one bar for each line, from the top. Failures are higher, so that they can be seen without colour.
fn state_bars(lines: &[Line]) -> (Vec<Axis>, Vec<Curve<'_>>) {
    let (mut curves, mut ticks) = (Vec::new(), Vec::new());
    for (index, line) in lines.iter().enumerate() {
        let middle = (lines.len() - index) as f64 - 0.5;
        let state = |point: &Point| (point.min == 0.0, point.max == 0.0);
        let periods = line.series.points.chunk_by(|a, b| a.to >= b.from && state(a) == state(b));
        let areas = periods.filter_map(|period| {
            let (first, last) = (period.first()?, period.last()?);
            let (class, half) =
                if first.min == 0.0 { ("state critical", 0.42) } else { ("state normal", 0.26) };
            let values = Some((middle - half, middle + half));
            Some(Area {
                class: class.to_owned(),
                span: (first.from, last.to),
                values,
                label: line.describe(first, false),
            })
        });
        let mut states: Vec<Area> = areas.collect();
        // Failures are drawn last, because a short one is widened.
        states.sort_by_key(|area| area.class.ends_with("critical"));
        curves.push(Curve { states, ..Curve::default() });
        ticks.extend((lines.len() > 1).then(|| (middle, ellipsize(&line.label, 14))));
    }
    (vec![Axis { low: 0.0, high: lines.len() as f64, ticks }], curves)
}

fn areas(chart: &Chart) -> Vec<Area> {
    let (from, to) = chart.range.span;
    let period = |class: &str, label: &str, (begin, end): (i64, i64)| Area {
        class: class.to_owned(),
        span: (begin.max(from), end.min(to)),
        values: None,
        label: label.to_owned(),
    };
    let zones = chart.thresholds.iter().map(|(kind, (low, high))| Area {
        // JSON has no infinity.
        values: Some((low.max(f64::MIN), high.min(f64::MAX))),
        ..period(&format!("zone {kind}"), "", (from, to))
    });
    let first = chart.first_value_at.filter(|at| chart.unknown.first().is_none_or(|(begin, _)| begin >= at));
    zones
        .chain(chart.unknown.iter().map(|span| period("gap", tr("unknown"), *span)))
        .chain(first.map(|first| period("blank", tr("no earlier data"), (from, first))))
        .chain(chart.highlight.map(|span| period("highlight", "", span)))
        .filter(|area| area.span.0 <= area.span.1)
        .collect()
}

/// Rounds to six significant digits, which is finer than a pixel on any axis, to keep pages small.
fn shorten(value: f64) -> f64 {
    let scale = 10f64.powf(5.0 - value.abs().log10().floor());
    Some((value * scale).round() / scale).filter(|short| short.is_finite()).unwrap_or(value)
}
