//! PURE: The value axes and the time axis of a chart.

use crate::labels::format_in_zone;
use elpis_i18n::{decimal, tr, tr_in};
use elpis_monitor::format::{ellipsize, format_number, scale_unit};
use elpis_monitor::time::offset_at;
use elpis_monitor::{Module, ValueKind};
use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;

const DAY_S: i64 = 86_400;
/// Values of greater magnitude are clamped to the end of the axis.
const MAX_MAGNITUDE: f64 = 1e150;

/// What a value axis measures. Modules share an axis only if this is equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AxisUnit {
    /// Up or down.
    Boolean,
    /// A number with this unit, which may be empty.
    Number(String),
}

impl AxisUnit {
    pub fn of(module: &Module) -> AxisUnit {
        match module.module_type.kind() {
            ValueKind::Boolean => AxisUnit::Boolean,
            // The graph of a text module counts its changes.
            ValueKind::Text => AxisUnit::Number(String::new()),
            _ => AxisUnit::Number(module.unit.trim().to_owned()),
        }
    }

    /// Names the unit within a sentence.
    pub fn describe(&self) -> String {
        match self {
            AxisUnit::Boolean => tr("up/down").to_owned(),
            AxisUnit::Number(unit) if unit.is_empty() => tr("no unit").to_owned(),
            AxisUnit::Number(unit) => ellipsize(unit, 20),
        }
    }
}

/// The range of a value axis, and its labelled values.
#[derive(Debug, PartialEq)]
pub struct Scale {
    pub low: f64,
    pub high: f64,
    pub ticks: Vec<(f64, String)>,
}

impl Scale {
    /// Returns a scale that includes all `values`, with about `intervals` intervals between its ticks.
    pub fn fit(unit: &AxisUnit, values: impl Iterator<Item = f64>, intervals: u8) -> Scale {
        let AxisUnit::Number(unit) = unit else {
            return Scale {
                low: -0.1,
                high: 1.1,
                ticks: vec![(0.0, tr_in("value", "down").to_owned()), (1.0, tr_in("value", "up").to_owned())],
            };
        };
        let (min, max) = values
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(min, max), value| (min.min(value), max.max(value)));
        // Ticks are round in the unit that is shown, such as GiB for a module in bytes.
        let (divisor, unit) = scale_unit(min.abs().max(max.abs()), unit);
        let (min, max) = (min / divisor, max / divisor);
        let (low, high, step) = match unit == "%" && min >= 0.0 && max <= 100.0 {
            true => (0.0, 100.0, round_step(100.0 / f64::from(intervals))),
            false => round_range(min, max, intervals),
        };
        let high = if unit == "%" && max <= 100.0 { high.min(100.0) } else { high };
        let values =
            (0..12).map(|n| low + f64::from(n) * step).take_while(|value| *value <= high + step * 0.01);
        let mut ticks: Vec<_> = values.map(|value| (value * divisor, tick_label(value, step))).collect();
        if let Some((_, label)) = ticks.last_mut().filter(|_| !unit.is_empty()) {
            *label = format!("{label}\u{a0}{}", ellipsize(unit, 12));
        }
        Scale { low: low * divisor, high: high * divisor, ticks }
    }
}

/// Formats a tick with the digits that tell it from its neighbours, which may be more than a measurement has.
fn tick_label(value: f64, step: f64) -> String {
    if !(1e-6..1e15).contains(&step) {
        return format_number(value);
    }
    let prefixes = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    let (size, prefix) =
        prefixes.into_iter().find(|(size, _)| value.abs() >= f64::max(*size, 1e4)).unwrap_or((1.0, ""));
    // Adding zero removes the sign of a negative zero.
    decimal(format!("{}{prefix}", (value / size * 1e7).round() / 1e7 + 0.0))
}

/// Returns round bounds around `min` and `max`, and the step between ticks.
fn round_range(min: f64, max: f64, intervals: u8) -> (f64, f64, f64) {
    if !min.is_finite() || !max.is_finite() || (min == 0.0 && max == 0.0) {
        return (0.0, 1.0, 0.5);
    }
    // Clamp extreme bounds so that their difference stays finite.
    let (low, high) = (min.clamp(-MAX_MAGNITUDE, MAX_MAGNITUDE), max.clamp(-MAX_MAGNITUDE, MAX_MAGNITUDE));
    // A constant on the bottom edge would look like zero.
    let (low, high) = if low == high { (low.min(0.0), high.max(0.0)) } else { (low, high) };
    // Include zero unless the values are far from it relative to their range.
    let low = if low > 0.0 && low < (high - low) * 3.0 { 0.0 } else { low };
    let extent = (high - low).max(high.abs().max(low.abs()) * 0.02).max(1e-9);
    let step = round_step(extent / f64::from(intervals));
    ((low / step).floor() * step, ((high + extent * 0.04) / step).ceil() * step, step)
}

/// Rounds up to the next of 1, 2, 2.5 or 5 × 10^n.
fn round_step(rough: f64) -> f64 {
    let power = 10f64.powf(rough.log10().floor());
    [1.0, 2.0, 2.5, 5.0].into_iter().map(|m| m * power).find(|s| *s >= rough * 0.999).unwrap_or(10.0 * power)
}

/// Returns about `max_ticks` or fewer times within the range that are round in `zone`, with their labels.
pub fn time_ticks((from, to): (i64, i64), zone: &TimeZone, max_ticks: i64) -> Vec<(i64, String)> {
    let fits = |step: &i64| (to - from) / step <= max_ticks;
    if let Some(step) = [60, 300, 600, 1800, 3600, 7200, 10_800, 21_600, 43_200].into_iter().find(fits) {
        return clock_ticks((from, to), zone, step);
    }
    let utc = |at| Timestamp::from_second(at).ok().map(|time| TimeZone::UTC.to_datetime(time));
    // Days and months differ in length, so use the calendar.
    let (starts, format): (Vec<DateTime>, _) =
        match [1, 2, 7, 14].map(|days| days * DAY_S).into_iter().find(fits) {
            Some(step) => ((from / step..=to / step + 1).filter_map(|n| utc(n * step)).collect(), "%d %b"),
            None => {
                let every = [1, 2, 6].into_iter().find(|months| fits(&(months * 30 * DAY_S))).unwrap_or(12);
                let year = utc(from).map_or(1970, DateTime::year);
                let months = (0..7).flat_map(|years| {
                    (1..=12).step_by(every as usize).map(move |month| (year + years, month))
                });
                (
                    months
                        .filter_map(|(year, month)| Date::new(year, month, 1).ok())
                        .map(DateTime::from)
                        .collect(),
                    "%b %Y",
                )
            }
        };
    let times = starts.into_iter().filter_map(|start| Some(zone.to_timestamp(start).ok()?.as_second()));
    times.filter(|at| *at > from && *at < to).map(|at| (at, format_in_zone(at, zone, format))).collect()
}

/// Returns the times at which the clock shows a multiple of `step` seconds. Midnight is labelled with the date, and the
/// first tick after a daylight-saving change with the zone.
fn clock_ticks((from, to): (i64, i64), zone: &TimeZone, step: i64) -> Vec<(i64, String)> {
    // The offsets of all zones are multiples of 15 minutes.
    let resolution = if step <= 600 { 60 } else { 900 };
    let (mut ticks, mut previous_offset) = (Vec::new(), offset_at(zone, from));
    for at in (from / resolution + 1..=(to - 1) / resolution).map(|n| n * resolution) {
        let offset = offset_at(zone, at);
        if (at + offset) % step == 0 {
            let format = match ((at + offset) % DAY_S, offset == previous_offset) {
                (0, _) => "%d %b",
                (_, true) => "%H:%M",
                (_, false) => "%H:%M %Z",
            };
            ticks.push((at, format_in_zone(at, zone, format)));
            previous_offset = offset;
        }
    }
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(zone: &str, from: &str, length_s: i64) -> Vec<String> {
        let from = from.parse::<Timestamp>().unwrap().as_second();
        let ticks = time_ticks((from, from + length_s), &TimeZone::get(zone).unwrap(), 10);
        ticks.into_iter().map(|(_, label)| label).collect()
    }

    #[test]
    fn percentage_axis_ends_at_100_unless_values_exceed_it() {
        let high =
            |values: [f64; 2]| Scale::fit(&AxisUnit::Number("%".to_owned()), values.into_iter(), 4).high;
        assert_eq!([[0.0, 100.0], [3.0, 7.0], [-5.0, 100.0]].map(high), [100.0; 3]);
        assert!(high([0.0, 100.5]) > 100.5);
    }

    #[test]
    fn value_ticks_are_round_and_distinct_in_the_shown_unit() {
        for (unit, values, expected) in [
            ("s", [0.01, 0.055], "0, 20, 40, 60\u{a0}ms"),
            ("B", [0.0, 4e9], "0, 1, 2, 3, 4\u{a0}GiB"),
            ("", [50.0, 50.0], "0, 20, 40, 60"),
            ("", [12_300.0, 12_480.0], "12.3k, 12.4k, 12.5k"),
        ] {
            let ticks = Scale::fit(&AxisUnit::Number(unit.to_owned()), values.into_iter(), 4).ticks;
            assert_eq!(Vec::from_iter(ticks.into_iter().map(|(_, label)| label)).join(", "), expected);
        }
    }

    #[test]
    fn ticks_follow_the_clock_across_daylight_saving_changes() {
        let autumn = labels("Europe/Berlin", "2026-10-24T22:30Z", 6 * 3600);
        assert_eq!(autumn, ["01:00", "02:00", "02:00 CET", "03:00", "04:00", "05:00"]);
        let spring = labels("Europe/Berlin", "2026-03-28T22:30Z", 6 * 3600);
        assert_eq!(spring, ["29 Mar", "01:00", "03:00 CEST", "04:00", "05:00", "06:00"]);
        let week = labels("Europe/Berlin", "2026-10-22T12:00Z", 7 * DAY_S);
        assert_eq!(week, ["23 Oct", "24 Oct", "25 Oct", "26 Oct", "27 Oct", "28 Oct", "29 Oct"]);
        assert_eq!(labels("Asia/Kathmandu", "2026-10-22T00:00Z", 6 * 3600)[0], "06:00");
    }

    #[test]
    fn time_ticks_are_few_and_round() {
        for (length_s, count, first) in [
            (3600, 6, "00:10"),
            (DAY_S, 8, "03:00"),
            (7 * DAY_S, 7, "26 Nov"),
            (365 * DAY_S, 6, "Jan 2027"),
            (5 * 365 * DAY_S, 10, "Jan 2027"),
        ] {
            let labels = labels("UTC", "2026-11-25T00:00:01Z", length_s);
            assert_eq!((labels.len(), labels[0].as_str()), (count, first), "{length_s}");
        }
    }
}
