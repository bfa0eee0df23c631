//! Renders a module's history as an SVG chart, embedded in a page or as a standalone file. Performs no I/O.

use crate::ui::format_utc;
use elpis_monitor::format::format_number;
use elpis_monitor::graph::Point;
use maud::{Markup, PreEscaped, html};

/// One series of the chart: a module's values, possibly from another period for comparison.
pub(crate) struct Series {
    /// The CSS class that styles the series.
    pub(crate) class: String,
    pub(crate) points: Vec<Point>,
    /// The value at the end of the time range.
    pub(crate) last: Option<f64>,
}

/// A marker for an event or an alert.
pub(crate) struct Marker {
    pub(crate) at: i64,
    /// The CSS class, which is the name of a state.
    pub(crate) class: &'static str,
    pub(crate) is_alert: bool,
    pub(crate) text: String,
}

/// The contents of a chart.
pub(crate) struct Chart<'a> {
    /// The series. The first one is drawn with a min-max band.
    pub(crate) lines: &'a [Series],
    pub(crate) span: (i64, i64),
    pub(crate) unknown: &'a [(i64, i64)],
    /// The warning and critical ranges; a bound may be infinite.
    pub(crate) warning: Option<(f64, f64)>,
    pub(crate) critical: Option<(f64, f64)>,
    /// Whether the values are boolean, which are drawn as steps between 0 and 1 without a band.
    pub(crate) boolean: bool,
    pub(crate) p95: Option<f64>,
    pub(crate) marks: &'a [Marker],
    pub(crate) title: &'a str,
}

/// Values of greater magnitude are clamped to the end of the axis.
const MAX_MAGNITUDE: f64 = 1e150;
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
    pub(crate) fn to_svg_file(&self, legend: &[(String, String)]) -> String {
        let height = FILE_CHART_SIZE.1 + 60 + legend.len() * LEGEND_ROW_HEIGHT;
        let markup = html! {
            svg xmlns="http://www.w3.org/2000/svg" width=(FILE_CHART_SIZE.0 + 40) height=(height) {
                style { (PreEscaped(include_str!("../../../web/graph.css"))) }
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

    /// Returns the minimum, the maximum and the grid step of the value axis.
    fn scale(&self) -> (f64, f64, f64) {
        if self.boolean {
            return (-0.1, 1.1, 1.0);
        }
        let band = self.lines.iter().take(1).flat_map(|line| &line.points).flat_map(|p| [p.min, p.max]);
        let others = self.lines.iter().skip(1).flat_map(|line| &line.points).map(|p| p.mean);
        let values = band.chain(others).chain(self.lines.iter().filter_map(|line| line.last));
        let low = values.clone().fold(f64::INFINITY, f64::min);
        let high = values.fold(f64::NEG_INFINITY, f64::max);
        if !low.is_finite() || !high.is_finite() {
            return (0.0, 1.0, 0.5);
        }
        // Clamp extreme bounds so that their difference stays finite.
        let (low, high) =
            (low.clamp(-MAX_MAGNITUDE, MAX_MAGNITUDE), high.clamp(-MAX_MAGNITUDE, MAX_MAGNITUDE));
        // Include zero unless the values are far from it relative to their range.
        let low = if low > 0.0 && low < (high - low) * 3.0 { 0.0 } else { low };
        let extent = (high - low).max(high.abs().max(low.abs()) * 0.02).max(1e-9);
        let step = round_step(extent / 4.0);
        ((low / step).floor() * step, ((high + extent * 0.04) / step).ceil() * step, step)
    }

    pub(crate) fn draw(&self) -> Markup {
        let (from, to) = self.span;
        let (low, high, step) = self.scale();
        let x = |at: i64| (at - from) as f64 / ((to - from).max(1)) as f64 * 100.0;
        let y = |value: f64| {
            PLOT_BOTTOM - (value.clamp(low, high) - low) / (high - low) * (PLOT_BOTTOM - PLOT_TOP)
        };
        let lines: Vec<f64> = match self.boolean {
            true => vec![0.0, 1.0],
            false => {
                (0..12).map(|n| low + f64::from(n) * step).take_while(|v| *v <= high + step * 0.01).collect()
            }
        };
        let steps = |line: &Series, value: fn(&Point) -> f64| {
            let ends = line.points.iter().flat_map(|p| {
                let v = y(value(p));
                [(x(p.from) * 10.0, v), (x(p.to) * 10.0, v)]
            });
            ends.collect::<Vec<_>>()
        };
        // For boolean data, plot the minimum: whether a failure occurred matters more than how long it
        // lasted.
        let value: fn(&Point) -> f64 = if self.boolean { |p| p.min } else { |p| p.mean };
        let curve = |line: &Series| {
            let mut curve = steps(line, value);
            curve.extend(line.last.filter(|_| !curve.is_empty()).map(|last| (1000.0, y(last))));
            points(&curve)
        };
        let band = self.lines.first().filter(|_| !self.boolean).map(|line| {
            let mut outline = steps(line, |p| p.max);
            outline.extend(steps(line, |p| p.min).into_iter().rev());
            points(&outline)
        });
        let zone = |range: Option<(f64, f64)>| {
            let (a, b) = range?;
            let (top, bottom) = (y(b.min(high)).max(PLOT_TOP), y(a.max(low)).min(PLOT_BOTTOM));
            (bottom - top > 0.1).then_some((top, bottom - top))
        };
        let (ticks, format) = time_ticks((from, to));
        let thresholds = [("warning", self.warning), ("critical", self.critical)];
        html! {
            svg.plot role="img" aria-label=(self.title) data-from=(from) data-to=(to) {
                @for (kind, range) in thresholds { @if let Some((top, height)) = zone(range) {
                    rect class={"zone " (kind)} width="100%" y=(percent(top)) height=(percent(height)) {}
                } }
                @for (a, b) in self.unknown {
                    rect.gap x=(percent(x(*a))) width=(percent((x(*b) - x(*a)).max(0.1))) y=(percent(PLOT_TOP)) height=(percent(PLOT_BOTTOM - PLOT_TOP)) {}
                }
                @for line in &lines {
                    line.grid x1="0" x2="100%" y1=(percent(y(*line))) y2=(percent(y(*line))) {}
                    text x="6" y=(percent(y(*line))) dy="-4" { (format_number(*line)) }
                }
                @for at in ticks.into_iter().filter(|at| *at > from && *at < to) {
                    line.grid x1=(percent(x(at))) x2=(percent(x(at))) y1=(percent(PLOT_TOP)) y2=(percent(PLOT_BOTTOM)) {}
                    // A label at the very edge would overflow the chart.
                    @if (4.0..=96.0).contains(&x(at)) { text.time x=(percent(x(at))) y="98%" text-anchor="middle" { (format_utc(at, format)) } }
                }
                svg viewBox="0 0 1000 100" preserveAspectRatio="none" width="100%" height="100%" {
                    @if let Some(band) = band { polygon.band points=(band) {} }
                    @for line in self.lines.iter().rev() { polyline class={"curve " (line.class)} points=(curve(line)) {} }
                }
                @if let Some(p95) = self.p95 {
                    line.p95 x1="0" x2="100%" y1=(percent(y(p95))) y2=(percent(y(p95))) {}
                    text.p95-text x="50%" y=(percent(y(p95))) dy="-5" text-anchor="middle" { "95 %: " (format_number(p95)) }
                }
                @for (kind, end) in thresholds.into_iter().filter_map(|(kind, range)| Some((kind, threshold_of(range?)?))).filter(|(_, end)| *end > low && *end < high) {
                    g class=(kind) {
                        line.limit x1="0" x2="100%" y1=(percent(y(end))) y2=(percent(y(end))) {}
                        text.limit-text x="99%" y=(percent(y(end))) dy="-5" text-anchor="end" { (kind) " " (format_number(end)) }
                    }
                }
                @for mark in self.marks {
                    line.event x1=(percent(x(mark.at))) x2=(percent(x(mark.at))) y1=(percent(PLOT_TOP)) y2=(percent(PLOT_BOTTOM)) {}
                    svg.sign x=(percent(x(mark.at))) y=(percent(PLOT_TOP)) width="1" height="1" overflow="visible" {
                        path class=(mark.class) d=(if mark.is_alert { ALERT_MARKER } else { EVENT_MARKER }) { title { (mark.text) } }
                    }
                }
            }
        }
    }
}

/// Returns the threshold at which a range begins: its first finite bound.
fn threshold_of((low, high): (f64, f64)) -> Option<f64> {
    [low, high].into_iter().find(|end| end.is_finite())
}

fn percent(value: f64) -> String {
    format!("{}%", (value * 100.0).round() / 100.0)
}

fn points(list: &[(f64, f64)]) -> String {
    list.iter()
        .map(|(x, y)| format!("{},{}", round_coordinate(*x), round_coordinate(*y)))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Rounds a coordinate to two decimals, which is precise enough for both axes.
fn round_coordinate(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// Rounds up to the next of 1, 2, 2.5 or 5 × 10^n.
fn round_step(rough: f64) -> f64 {
    let power = 10f64.powf(rough.log10().floor());
    [1.0, 2.0, 2.5, 5.0].into_iter().map(|m| m * power).find(|s| *s >= rough * 0.999).unwrap_or(10.0 * power)
}

/// Returns round times for the ticks of the time axis, and their format. At most 12 fall within the range.
fn time_ticks((from, to): (i64, i64)) -> (Vec<i64>, &'static str) {
    const DAY_S: i64 = 86_400;
    let steps = [300, 600, 1800, 3600, 7200, 10_800, 21_600, 43_200, DAY_S, 2 * DAY_S, 7 * DAY_S, 14 * DAY_S];
    if let Some(step) = steps.into_iter().find(|step| (to - from) / step <= 10) {
        let first = from.div_euclid(step) + 1;
        let format = if step < 43_200 { "%H:%M" } else { "%d %b" };
        return ((first..first + 12).map(|n| n * step).collect(), format);
    }
    // Months differ in length, so use the calendar.
    let every = [2, 6].into_iter().find(|months| (to - from) / (months * 30 * DAY_S) <= 10).unwrap_or(12);
    let year =
        jiff::Timestamp::from_second(from).map_or(1970, |at| at.to_zoned(jiff::tz::TimeZone::UTC).year());
    let months =
        (0..7).flat_map(|years| (1..=12).step_by(every as usize).map(move |month| (year + years, month)));
    let month_start = |(year, month)| {
        let day = jiff::civil::Date::new(year, month, 1).ok()?;
        Some(day.to_zoned(jiff::tz::TimeZone::UTC).ok()?.timestamp().as_second())
    };
    (months.filter_map(month_start).collect(), "%b %Y")
}

#[cfg(test)]
mod tests;
