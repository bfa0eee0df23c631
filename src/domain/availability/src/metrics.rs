//! The metrics of a report: percentages, outages and the error budget.

use crate::{State, Timeline};
use elpis_monitor::parse_number;
use std::fmt;
use std::ops::Range;

const MILLION: i64 = 1_000_000;
/// Parts per million in one percent.
const PPM_PER_PERCENT: f64 = 10_000.0;

/// A percentage with four decimals. It is never rounded up, so 100% means that there was no outage at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Percent {
    ppm: i64,
}

impl Percent {
    /// Parses a target such as `99.9` or `99,95 %`.
    ///
    /// # Errors
    /// If it is not a percentage from 1 to 100 with at most four decimals.
    pub fn parse_target(text: &str) -> Result<Percent, String> {
        // A value below 1 is probably meant as a fraction.
        let percent = parse_number(text.trim().trim_end_matches('%')).filter(|n| (1.0..=100.0).contains(n));
        let ppm = percent.ok_or("must be a percentage from 1 to 100, such as 99.9")? * PPM_PER_PERCENT;
        if (ppm - ppm.round()).abs() > 1e-6 {
            return Err("must have at most four decimals".to_owned());
        }
        Ok(Percent { ppm: ppm.round() as i64 })
    }

    /// Converts a number from 0 to 100, such as a stored target.
    pub fn from_f64(percent: f64) -> Percent {
        Percent { ppm: (percent * PPM_PER_PERCENT).round() as i64 }
    }

    fn from_ratio(part: i64, whole: i64) -> Option<Percent> {
        (whole > 0).then(|| Percent { ppm: part * MILLION / whole })
    }

    /// Returns the percentage as a number from 0 to 100.
    pub fn to_f64(self) -> f64 {
        self.ppm as f64 / PPM_PER_PERCENT
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.to_f64())
    }
}

/// The seconds spent in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Time that counts as available.
    pub up_s: i64,
    /// Time that counts as unavailable.
    pub down_s: i64,
    /// Time without valid data, including time in which the module was not monitored.
    pub unknown_s: i64,
    /// Time without valid data while Elpis itself was down.
    pub monitoring_outage_s: i64,
    /// Time in scheduled downtimes.
    pub downtime_s: i64,
    /// Time outside business hours.
    pub outside_hours_s: i64,
}

impl Totals {
    /// Adds up the steps of timelines.
    pub fn sum(spans: impl Iterator<Item = (Range<i64>, State)>) -> Totals {
        let mut totals = Totals::default();
        for (span, state) in spans {
            *match state {
                State::Up => &mut totals.up_s,
                State::Down => &mut totals.down_s,
                State::Unknown | State::NotMonitored => &mut totals.unknown_s,
                State::MonitoringOutage => &mut totals.monitoring_outage_s,
                State::Downtime => &mut totals.downtime_s,
                State::OutsideHours => &mut totals.outside_hours_s,
            } += span.end - span.start;
        }
        totals
    }

    /// Returns up / (up + down), or `None` if nothing was measured.
    pub fn availability(&self) -> Option<Percent> {
        Percent::from_ratio(self.up_s, self.up_s + self.down_s)
    }

    /// Returns the measured share of the time that counts, or `None` if no time counts.
    pub fn coverage(&self) -> Option<Percent> {
        let measured_s = self.up_s + self.down_s;
        Percent::from_ratio(measured_s, measured_s + self.unknown_s + self.monitoring_outage_s)
    }

    /// Returns whether the target was met, or `None` if the data cannot tell: nothing was measured, or the time without
    /// data exceeds the [error budget](Totals::error_budget_s).
    pub fn meets(&self, target: Percent, future_s: i64) -> Option<bool> {
        if self.availability()? < target {
            return Some(false);
        }
        (self.unknown_s + self.monitoring_outage_s <= self.error_budget_s(target, future_s)).then_some(true)
    }

    /// Returns the seconds of outage that `target` allows in the measured time plus `future_s`.
    pub fn error_budget_s(&self, target: Percent, future_s: i64) -> i64 {
        (self.up_s + self.down_s + future_s) * (MILLION - target.ppm) / MILLION
    }
}

/// The time from a failure until the next recovery. Unknown and excluded time does not end an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// From the first to the last second that counts as down.
    pub span: Range<i64>,
    /// The seconds that count as down.
    pub down_s: i64,
    /// Whether the recovery lies within the period.
    pub has_recovered: bool,
}

impl Outage {
    /// Returns the outages of a timeline, oldest first.
    pub fn find_all(timeline: &Timeline<State>) -> Vec<Outage> {
        let mut outages: Vec<Outage> = Vec::new();
        for (span, state) in timeline.spans() {
            let down_s = span.end - span.start;
            match (state, outages.last_mut().filter(|outage| !outage.has_recovered)) {
                (State::Up, Some(open)) => open.has_recovered = true,
                (State::Down, Some(open)) => (open.span.end, open.down_s) = (span.end, open.down_s + down_s),
                (State::Down, None) => outages.push(Outage { span, down_s, has_recovered: false }),
                _ => {}
            }
        }
        outages
    }
}

/// Returns the mean down time of the outages that have ended, in seconds.
pub fn mean_time_to_recovery<'a>(outages: impl Iterator<Item = &'a Outage>) -> Option<i64> {
    let ended = outages.filter(|outage| outage.has_recovered);
    let (sum, count) = ended.fold((0_i64, 0), |(sum, count), outage| (sum + outage.down_s, count + 1));
    sum.checked_div(count)
}
