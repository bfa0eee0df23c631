//! Predictions from a module's stored samples. An unchanged value is stored only once a day, so each sample counts for
//! as long as it remained the module's value.

use crate::definition::parse_number;
use crate::evaluation::Evaluation;
use crate::snapshot::ModuleInfo;
use elpis_i18n::{Language, countable, decimal, tr};
use elpis_monitor::UNCHANGED_STORE_INTERVAL_S;
use elpis_monitor::format::{count_of, format_quantity, plain_number};
use elpis_monitor::setting::Invalid;
use elpis_monitor::time::{Unit, format_duration, parse_duration_in};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use serde::{Deserialize, Serialize};

const HOUR_S: u32 = 3600;
const DAY_S: u32 = 86_400;
/// The number of days that is reported if the limit is not reached sooner. It is high, so that it crosses no threshold.
pub const NEVER_DAYS: f64 = 3650.0;
/// Minimum number of samples in a trend.
const MIN_SAMPLES: f64 = 10.0;
/// The samples of a trend must span at least this fraction of its period.
const MIN_COVERAGE: f64 = 0.1;
const WEEKS: i64 = 4;
const MIN_WEEKS: usize = 3;
/// The weekly pattern uses the samples that are at most this many seconds from the same time of day.
const WEEKLY_RADIUS_S: i64 = 1800;
/// The standard deviation is at least this fraction of the usual value, so that a tiny change of a steady value is small.
const MIN_RELATIVE_DEVIATION: f64 = 0.01;
const MAX_DEVIATIONS: f64 = 100.0;

/// The formula of a prediction.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Prediction {
    /// The days until the trend reaches a limit.
    Limit {
        /// The value to reach.
        limit: f64,
        /// Whether the limit is a lower one.
        is_falling: bool,
        /// Length of the history that is used, in seconds.
        period_s: u32,
    },
    /// The trend's value at a future time.
    Forecast {
        /// Seconds from now.
        ahead_s: u32,
        /// Length of the history that is used, in seconds.
        period_s: u32,
    },
    /// The distance from the values at the same time in previous weeks, in standard deviations.
    Weekly,
}

/// The stored samples for a time range.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Window {
    /// The start and the end, in Unix seconds.
    pub range: (i64, i64),
    /// The last sample before the range, and those in it, in ascending order. NaN marks the time from which samples
    /// are lost.
    pub samples: Vec<(i64, f64)>,
}

impl Window {
    /// Returns the start, the duration and the value of each period in which one sample was current.
    fn runs(&self, interval_s: u32) -> impl Iterator<Item = (i64, i64, f64)> {
        let ((from, to), samples) = (self.range, &self.samples);
        let max_age_s = UNCHANGED_STORE_INTERVAL_S + 2 * i64::from(interval_s);
        let ends = samples.iter().skip(1).map(|(at, _)| *at).chain([to]);
        samples.iter().zip(ends).filter_map(move |(&(at, value), end)| {
            // A longer gap means that the module stopped reporting at an unknown time.
            let end = if end - at > max_age_s { at + i64::from(interval_s) } else { end };
            let (start, end) = (at.max(from), end.min(to));
            (start < end && !value.is_nan()).then_some((start, end - start, value))
        })
    }
}

/// A straight line that is fitted to samples by least squares.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Trend {
    /// The change per second.
    pub slope: f64,
    /// The line's value at the end of the window.
    current: f64,
}

impl Trend {
    /// Fits a line to a window of a module with this interval.
    ///
    /// # Errors
    /// If there is too little data for a period of `period_s` seconds.
    pub fn fit(window: &Window, interval_s: u32, period_s: u32) -> Result<Trend, String> {
        let step = f64::from(interval_s.max(1));
        let (mut points, mut covered_s) = (Vec::new(), 0);
        for (start, duration_s, value) in window.runs(interval_s) {
            let count = (duration_s as f64 / step).round().max(1.0);
            points.push((count, (start - window.range.1) as f64 + (count - 1.0) * step / 2.0, value));
            covered_s += duration_s;
        }
        let total: f64 = points.iter().map(|(count, ..)| count).sum();
        let needed_s = f64::from(period_s) * MIN_COVERAGE;
        if total < MIN_SAMPLES || (covered_s as f64) < needed_s {
            return Err(format!(
                "too little data: a trend needs {MIN_SAMPLES} samples that span {}, but the source has {} that span {}",
                approximate(needed_s),
                total.abs(),
                approximate(covered_s as f64)
            ));
        }
        let mean_x = points.iter().map(|(count, x, _)| count * x).sum::<f64>() / total;
        let mean_y = points.iter().map(|(count, _, y)| count * y).sum::<f64>() / total;
        let (mut covariance, mut variance) = (0.0, 0.0);
        for (count, x, y) in points {
            covariance += count * (x - mean_x) * (y - mean_y);
            // The second term is the spread of the repeated samples around their middle.
            variance += count * ((x - mean_x).powi(2) + (count * count - 1.0) * step * step / 12.0);
        }
        let slope = covariance / variance;
        let current = mean_y - slope * mean_x;
        current
            .is_finite()
            .then_some(Trend { slope, current })
            .ok_or_else(|| "the values are too large".to_owned())
    }
}

/// Formats a number of seconds in its largest unit.
fn approximate(seconds: f64) -> String {
    let (length_s, unit) = match seconds {
        ..5400.0 => (60.0, countable("minute")),
        ..172_800.0 => (3600.0, countable("hour")),
        _ => (86_400.0, countable("day")),
    };
    count_of((seconds / length_s).round() as i64, unit)
}

/// Formats days as the module's stored value is displayed, so that the remark never gives another figure.
fn as_displayed(days: f64) -> String {
    Language::ENGLISH.with(|| format_quantity((days * 1e5).round() / 1e5, "days")).replace('\u{a0}', " ")
}

fn with_unit(value: f64, unit: &str) -> String {
    format!("{} {unit}", plain_number(value)).trim_end().to_owned()
}

impl Prediction {
    pub(crate) fn parse<'a>(get: &impl Fn(&str) -> &'a str) -> Result<Prediction, Invalid> {
        let duration = |key: &str, default, range| match get(key) {
            "" => Ok(default),
            text => parse_duration_in(text, Unit::Seconds, range).map_err(|why| Invalid::field(key, why)),
        };
        let period = || duration("period", 7 * DAY_S, HOUR_S..=90 * DAY_S);
        let method = match (get("method"), get("limit"), get("ahead")) {
            ("", _, "") => "limit",
            ("", "", _) => "forecast",
            ("", ..) => return Err(Invalid::field("method", "specify either a limit or a time ahead")),
            (method, ..) => method,
        };
        match method.to_lowercase().as_str() {
            "limit" if get("limit").is_empty() => {
                Err(Invalid::field("limit", "enter the value to reach, such as 100"))
            }
            "limit" => Ok(Prediction::Limit {
                limit: parse_number(get("limit").trim_end_matches('%'))
                    .map_err(|why| Invalid::field("limit", why))?,
                is_falling: match get("direction").to_lowercase().as_str() {
                    "" | "up" => false,
                    "down" => true,
                    _ => return Err(Invalid::field("direction", "use up or down")),
                },
                period_s: period()?,
            }),
            "forecast" => Ok(Prediction::Forecast {
                ahead_s: duration("ahead", DAY_S, 60..=365 * DAY_S)?,
                period_s: period()?,
            }),
            "weekly" => Ok(Prediction::Weekly),
            _ => Err(Invalid::field("method", "use limit, forecast or weekly")),
        }
    }

    pub(crate) fn settings(&self) -> Vec<(&'static str, String)> {
        let none = String::new;
        let values = match *self {
            Prediction::Limit { limit, is_falling, period_s } => {
                let direction = if is_falling { "down" } else { "up" };
                [
                    "limit".to_owned(),
                    limit.to_string(),
                    direction.to_owned(),
                    none(),
                    format_duration(period_s),
                ]
            }
            Prediction::Forecast { ahead_s, period_s } => {
                ["forecast".to_owned(), none(), none(), format_duration(ahead_s), format_duration(period_s)]
            }
            Prediction::Weekly => ["weekly".to_owned(), none(), none(), none(), none()],
        };
        ["method", "limit", "direction", "ahead", "period"].into_iter().zip(values).collect()
    }

    /// Describes what is predicted for `source`.
    pub fn describe(&self, source: &str) -> String {
        match *self {
            Prediction::Limit { limit, is_falling, period_s } => {
                let (limit, period) = (decimal(limit.to_string()), format_duration(period_s));
                match is_falling {
                    true => tr!("Days until {source} falls to {limit}, by the trend of the last {period}"),
                    false => tr!("Days until {source} rises to {limit}, by the trend of the last {period}"),
                }
            }
            Prediction::Forecast { ahead_s, period_s } => {
                let (ahead, period) = (format_duration(ahead_s), format_duration(period_s));
                tr!("Value of {source} in {ahead}, by the trend of the last {period}")
            }
            Prediction::Weekly => {
                tr!("Deviation of {source} from its weekly pattern, in standard deviations")
            }
        }
    }

    /// Returns the unit, the warning threshold and the critical threshold of a new module.
    pub fn module_defaults<'a>(&self, source_unit: &'a str) -> [&'a str; 3] {
        match self {
            Prediction::Limit { .. } => ["days", "..14", "..3"],
            Prediction::Forecast { .. } => [source_unit, "none", "none"],
            Prediction::Weekly => ["σ", "!-3..3", "none"],
        }
    }

    /// Returns the time ranges whose samples are needed. Weeks follow the wall clock of `zone`.
    pub fn ranges(&self, now: i64, zone: &TimeZone) -> Vec<(i64, i64)> {
        if let Prediction::Limit { period_s, .. } | Prediction::Forecast { period_s, .. } = self {
            return vec![(now - i64::from(*period_s), now)];
        }
        let range = |weeks: i64| {
            let local = Timestamp::from_second(now).ok()?.to_zoned_datetime(zone.clone());
            let middle = local.checked_sub(weeks.weeks()).ok()?.timestamp().as_second();
            Some((middle - WEEKLY_RADIUS_S, middle + WEEKLY_RADIUS_S))
        };
        (1..=WEEKS).filter_map(range).collect()
    }

    /// Calculates the prediction from the source's `current` value and the samples for [`Prediction::ranges`].
    pub fn evaluate(&self, source: &ModuleInfo, current: f64, windows: &[Window]) -> Evaluation {
        let trend =
            |period_s| Trend::fit(windows.first().unwrap_or(&Window::default()), source.interval_s, period_s);
        let result = match *self {
            Prediction::Limit { limit, is_falling, period_s } => {
                time_to_limit((limit, is_falling), current, trend(period_s), source)
            }
            Prediction::Forecast { ahead_s, period_s } => trend(period_s).map(|trend| {
                let value = trend.current + trend.slope * f64::from(ahead_s);
                let value = source.valid_range.map_or(value, |(min, max)| value.max(min).min(max));
                (
                    value,
                    format!(
                        "Expected to be {} in {}",
                        with_unit(value, &source.unit),
                        approximate(ahead_s.into())
                    ),
                )
            }),
            Prediction::Weekly => weekly_deviation(source, current, windows),
        };
        match result {
            Ok((value, note)) if value.is_finite() => Evaluation::value(value, note),
            Ok(_) => Evaluation::unknown("the values are too large"),
            Err(too_little_data) => Evaluation { awaits_data: true, ..Evaluation::unknown(&too_little_data) },
        }
    }
}

fn time_to_limit(
    (limit, is_falling): (f64, bool),
    current: f64,
    trend: Result<Trend, String>,
    source: &ModuleInfo,
) -> Result<(f64, String), String> {
    let unit = source.unit.as_str();
    let (sign, target) = (if is_falling { -1.0 } else { 1.0 }, with_unit(limit, unit));
    if sign * current >= sign * limit {
        return Ok((0.0, format!("Has reached {target}")));
    }
    let trend = trend?;
    let seconds_from = |value: f64| (limit - value) / trend.slope;
    // After a cleanup, the line is much closer to the limit than the current value, which is up to an interval old.
    let seconds = seconds_from(trend.current).max(seconds_from(current) - f64::from(source.interval_s));
    let days = Some(seconds.max(0.0) / f64::from(DAY_S));
    let is_capacity = !is_falling && limit == 100.0 && unit == "%";
    Ok(match days.filter(|days| sign * trend.slope > 0.0 && *days < NEVER_DAYS) {
        None => (NEVER_DAYS, format!("Not expected to reach {target}")),
        Some(days) if is_capacity => (days, format!("Full in {}", as_displayed(days))),
        Some(days) => (days, format!("Reaches {target} in {}", as_displayed(days))),
    })
}

fn weekly_deviation(source: &ModuleInfo, current: f64, windows: &[Window]) -> Result<(f64, String), String> {
    let runs = |window: &Window| {
        window.runs(source.interval_s).map(|(_, seconds, value)| (seconds as f64, value)).collect()
    };
    let is_covered =
        |runs: &Vec<(f64, f64)>| runs.iter().map(|run| run.0).sum::<f64>() >= WEEKLY_RADIUS_S as f64;
    let weeks: Vec<Vec<(f64, f64)>> = windows.iter().map(runs).filter(is_covered).collect();
    if weeks.len() < MIN_WEEKS {
        return Err(format!(
            "too little data: the weekly pattern needs samples at this time in {MIN_WEEKS} of the last {WEEKS} weeks, \
             but the source has them in {}",
            weeks.len()
        ));
    }
    let runs = weeks.concat();
    let total_s: f64 = runs.iter().map(|(seconds, _)| seconds).sum();
    let mean = runs.iter().map(|(seconds, value)| seconds * value).sum::<f64>() / total_s;
    let variance =
        runs.iter().map(|(seconds, value)| seconds * (value - mean).powi(2)).sum::<f64>() / total_s;
    let deviation = variance.sqrt().max(mean.abs() * MIN_RELATIVE_DEVIATION).max(f64::MIN_POSITIVE);
    let [now, usual] = [current, mean].map(|value| with_unit(value, &source.unit));
    let note = format!("Now {now}; usually {usual} ± {} at this time of the week", plain_number(deviation));
    Ok((((current - mean) / deviation).clamp(-MAX_DEVIATIONS, MAX_DEVIATIONS), note))
}
