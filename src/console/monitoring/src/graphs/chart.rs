//! Renders a module's history as an SVG chart, embedded in a page or as a standalone file. Performs no I/O.

use elpis_console_core::ui::assets;
use elpis_monitor::format::format_number;
use elpis_monitor::graph::Point;
use elpis_reports::graphs::axis::{AxisUnit, Scale, time_ticks};
use elpis_reports::graphs::series::Series;
use jiff::tz::TimeZone;
use maud::{Markup, PreEscaped, html};

/// A marker for an event or an alert.
pub(super) struct Marker {
    pub(super) at: i64,
    /// The CSS class, which is the name of a state.
    pub(super) class: &'static str,
    pub(super) is_alert: bool,
    pub(super) text: String,
}

/// The contents of a chart.
pub(super) struct Chart<'a> {
    /// The series. The first one is drawn with a min-max band.
    pub(super) lines: &'a [Series],
    pub(super) span: (i64, i64),
    pub(super) zone: &'a TimeZone,
    /// The unit of the left axis, to which the thresholds and the percentile refer.
    pub(super) unit: AxisUnit,
    pub(super) right_unit: Option<AxisUnit>,
    pub(super) unknown: &'a [(i64, i64)],
    /// The time of the first value, if there is no earlier data.
    pub(super) first_value_at: Option<i64>,
    /// The warning and critical ranges; a bound may be infinite.
    pub(super) warning: Option<(f64, f64)>,
    pub(super) critical: Option<(f64, f64)>,
    pub(super) p95: Option<f64>,
    /// Whether the percentile is an estimate from downsampled data.
    pub(super) is_p95_estimated: bool,
    pub(super) marks: &'a [Marker],
    pub(super) title: &'a str,
    /// Whether the chart is one of many, with fewer labels and without zooming.
    pub(super) is_small: bool,
}

/// Width of the right axis in pixels, as in `graphs.css`. It is outside the plot so as not to cover the latest values.
const RIGHT_AXIS_WIDTH: usize = 44;
/// Minimum width of a period that has a label, in percent of the chart's width.
const MIN_LABELLED_WIDTH: f64 = 8.0;
/// Top and bottom of the plot area, in percent of the chart's height. Text is positioned in percent too, so
/// it is never scaled.
const PLOT_TOP: f64 = 4.0;
const PLOT_BOTTOM: f64 = 90.0;

/// SVG paths of the markers: a diamond for alerts and a downward triangle for events.
const ALERT_MARKER: &str = "M0-6 6 0 0 6-6 0Z";
const EVENT_MARKER: &str = "M-5-5H5L0 4Z";
/// Size of the chart in a standalone file, and the height of a legend row, in pixels.
const FILE_CHART_SIZE: (usize, usize) = (1000, 320);
const LEGEND_ROW_HEIGHT: usize = 20;

impl Chart<'_> {
    /// Renders a standalone SVG file. `legend` holds the CSS class and the text of each legend row.
    pub(super) fn to_svg_file(&self, legend: &[(String, String)]) -> String {
        let height = FILE_CHART_SIZE.1 + 60 + legend.len() * LEGEND_ROW_HEIGHT;
        let markup = html! {
            svg xmlns="http://www.w3.org/2000/svg" width=(FILE_CHART_SIZE.0 + 40 + self.right_unit.as_ref().map_or(0, |_| RIGHT_AXIS_WIDTH)) height=(height) {
                style { (PreEscaped(assets::concatenate(assets::GRAPH_FILE_STYLES))) }
                rect width="100%" height="100%" fill="#fff" {}
                text.title x="20" y="26" { (self.title) }
                svg x="20" y="40" width=(FILE_CHART_SIZE.0) height=(FILE_CHART_SIZE.1) overflow="visible" { (self.draw()) }
                @for (n, (class, text)) in legend.iter().enumerate() {
                    g transform={"translate(20 " (FILE_CHART_SIZE.1 + 60 + n * LEGEND_ROW_HEIGHT) ")"} {
                        line class={"key " (class)} x2="22" y1="-4" y2="-4" {} text x="30" { (text) }
                    }
                }
            }
        };
        // XML does not allow these characters, even when escaped.
        markup
            .into_string()
            .chars()
            .filter(|c| !c.is_control() && !matches!(c, '\u{fffe}' | '\u{ffff}'))
            .collect()
    }

    fn scale(&self, unit: &AxisUnit, is_right: bool) -> Scale {
        let lines = self.lines.iter().enumerate().filter(|(_, line)| line.is_on_right_axis == is_right);
        let values = lines.flat_map(|(index, line)| {
            let drawn = move |p: &Point| if index == 0 { [p.min, p.max] } else { [p.mean; 2] };
            line.points.iter().flat_map(drawn).chain(line.last)
        });
        Scale::fit(unit, values, if self.is_small { 2 } else { 4 })
    }

    /// Returns the horizontal position of a time, in percent.
    fn x(&self, at: i64) -> f64 {
        let (from, to) = self.span;
        (at - from) as f64 / ((to - from).max(1)) as f64 * 100.0
    }

    pub(super) fn draw(&self) -> Markup {
        let (from, to) = self.span;
        let left = self.scale(&self.unit, false);
        let right = self.right_unit.as_ref().map(|unit| (unit, self.scale(unit, true)));
        let ticks = time_ticks(self.span, self.zone, if self.is_small { 4 } else { 10 });
        // A label at the very edge would overflow the chart.
        let labelled = if self.is_small { 8.0..=92.0 } else { 4.0..=96.0 };
        let is_zoomable = !self.is_small;
        html! {
            svg.plot.small-plot[self.is_small].two-axes[right.is_some()] role="img" aria-label=(self.title) data-from=[is_zoomable.then_some(from)] data-to=[is_zoomable.then_some(to)] {
                (self.shaded_areas(&left))
                @for (value, _) in &left.ticks { (horizontal_line("grid", y(&left, *value))) }
                @for (at, label) in ticks {
                    (vertical_line("grid", self.x(at)))
                    @if labelled.contains(&self.x(at)) { text.time x=(percent(self.x(at))) y=(percent(PLOT_BOTTOM)) dy="16" text-anchor="middle" { (label) } }
                }
                svg viewBox="0 0 1000 100" preserveAspectRatio="none" width="100%" height="100%" {
                    @for (index, line) in self.lines.iter().enumerate().rev() {
                        @match right.as_ref().filter(|_| line.is_on_right_axis) {
                            Some((unit, scale)) => (self.curve(line, unit, scale, false)),
                            None => (self.curve(line, &self.unit, &left, index == 0)),
                        }
                    }
                }
                @for (value, label) in &left.ticks { text.value x="6" y=(percent(y(&left, *value))) dy="-4" { (label) } }
                @if let Some((_, scale)) = &right { g.right-axis { @for (value, label) in &scale.ticks {
                    line x1="99%" x2="100%" y1=(percent(y(scale, *value))) y2=(percent(y(scale, *value))) {}
                    text.value x="100%" dx=(RIGHT_AXIS_WIDTH) y=(percent(y(scale, *value))) dy="-4" text-anchor="end" { (label) }
                } } }
                (self.overlays(&left))
            }
        }
    }

    fn thresholds(&self) -> impl Iterator<Item = (&'static str, (f64, f64))> {
        [("warning", self.warning), ("critical", self.critical)]
            .into_iter()
            .filter_map(|(kind, range)| Some((kind, range?)))
    }

    /// Draws the threshold ranges, the unknown periods, and the period before the first value.
    fn shaded_areas(&self, scale: &Scale) -> Markup {
        let min_width = MIN_LABELLED_WIDTH * if self.is_small { 2.5 } else { 1.0 };
        let label = |begin: f64, end: f64, text: &str| {
            html! {
                text.period x=(percent((begin + end) / 2.0)) y="58%" text-anchor="middle" { (text) }
            }
        };
        html! {
            @for (kind, (low, high)) in self.thresholds() {
                @let (top, bottom) = (y(scale, high), y(scale, low));
                @if bottom - top > 0.1 { rect class={"zone " (kind)} width="100%" y=(percent(top)) height=(percent(bottom - top)) {} }
            }
            @for (begin, end) in self.unknown.iter().map(|(begin, end)| (self.x(*begin), self.x(*end))) {
                rect.gap x=(percent(begin)) width=(percent((end - begin).max(0.1))) y=(percent(PLOT_TOP)) height=(percent(PLOT_BOTTOM - PLOT_TOP)) { title { "unknown" } }
                @if end - begin >= min_width { (label(begin, end, "unknown")) }
            }
            @if let Some(first) = self.first_value_at.filter(|at| self.unknown.first().is_none_or(|(begin, _)| begin >= at)) {
                @if self.x(first) >= 2.0 * min_width { (label(0.0, self.x(first), "no earlier data")) }
            }
        }
    }

    fn curve(&self, line: &Series, unit: &AxisUnit, scale: &Scale, with_band: bool) -> Markup {
        let steps = |segment: &[Point], value: fn(&Point) -> f64| {
            let ends =
                segment.iter().flat_map(|p| [p.from, p.to].map(|at| (self.x(at) * 10.0, y(scale, value(p)))));
            ends.collect::<Vec<_>>()
        };
        let is_boolean = *unit == AxisUnit::Boolean;
        // For boolean data, plot the minimum: whether a failure occurred matters more than how long it lasted.
        let value: fn(&Point) -> f64 = if is_boolean { |p| p.min } else { |p| p.mean };
        let segments: Vec<&[Point]> = line.points.chunk_by(|a, b| a.to >= b.from).collect();
        html! { @for (index, segment) in segments.iter().enumerate() {
            @if with_band && !is_boolean {
                polygon.band points=(points(steps(segment, |p| p.max).into_iter().chain(steps(segment, |p| p.min).into_iter().rev()))) {}
            }
            @let end = line.last.filter(|_| index + 1 == segments.len()).map(|last| (1000.0, y(scale, last)));
            polyline class={"curve " (line.class)} points=(points(steps(segment, value).into_iter().chain(end))) {}
        } }
    }

    /// Draws the percentile, the threshold lines and the markers.
    fn overlays(&self, scale: &Scale) -> Markup {
        let bounds = self.thresholds().filter_map(|(kind, range)| Some((kind, threshold_of(range)?)));
        html! {
            @if let Some(p95) = self.p95 {
                (horizontal_line("p95", y(scale, p95)))
                text.p95-text x="35%" y=(percent(y(scale, p95))) dy="-5" text-anchor="middle" { "p95: " (format_number(p95)) @if self.is_p95_estimated { " (estimate)" } }
            }
            @for (kind, bound) in bounds.filter(|(_, bound)| *bound > scale.low && *bound < scale.high) {
                g class=(kind) {
                    (horizontal_line("limit", y(scale, bound)))
                    @if !self.is_small {
                        text.limit-text x="100%" dx="-6" y=(percent(y(scale, bound))) dy="-5" text-anchor="end" { (kind) " " (format_number(bound)) }
                    }
                }
            }
            @for mark in self.marks {
                (vertical_line("event", self.x(mark.at)))
                svg.sign x=(percent(self.x(mark.at))) y=(percent(PLOT_TOP)) width="1" height="1" overflow="visible" {
                    path class=(mark.class) d=(if mark.is_alert { ALERT_MARKER } else { EVENT_MARKER }) { title { (mark.text) } }
                }
            }
        }
    }
}

/// Returns the vertical position of a value, in percent.
fn y(scale: &Scale, value: f64) -> f64 {
    let share = (value.max(scale.low).min(scale.high) - scale.low) / (scale.high - scale.low);
    PLOT_BOTTOM - share * (PLOT_BOTTOM - PLOT_TOP)
}

fn horizontal_line(class: &str, y: f64) -> Markup {
    html! { line class=(class) x1="0" x2="100%" y1=(percent(y)) y2=(percent(y)) {} }
}

fn vertical_line(class: &str, x: f64) -> Markup {
    html! { line class=(class) x1=(percent(x)) x2=(percent(x)) y1=(percent(PLOT_TOP)) y2=(percent(PLOT_BOTTOM)) {} }
}

/// Returns the threshold at which a range begins: its first finite bound.
fn threshold_of((low, high): (f64, f64)) -> Option<f64> {
    [low, high].into_iter().find(|end| end.is_finite())
}

fn percent(value: f64) -> String {
    format!("{}%", (value * 100.0).round() / 100.0)
}

fn points(list: impl Iterator<Item = (f64, f64)>) -> String {
    let mut list: Vec<_> =
        list.map(|(x, y)| format!("{},{}", round_coordinate(x), round_coordinate(y))).collect();
    list.dedup();
    list.join(" ")
}

/// Rounds a coordinate to two decimals, which is precise enough for both axes.
fn round_coordinate(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests;
