//! Aggregates of a module's stored samples, for conditions such as `avg of last 15 min above 90`.

use crate::{SampleRun, SampleSink};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use serde::{Deserialize, Serialize};

/// How the samples of a period are reduced to one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aggregate {
    /// The sum of the stored samples. A synchronous module stores a repeated value only once.
    Sum,
    /// The minimum value.
    Min,
    /// The maximum value.
    Max,
    /// The average, weighted by how long each value lasted.
    Avg,
}

/// The start of a period that ends now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeriodStart {
    /// This many seconds ago.
    Last(u32),
    /// Midnight.
    Today,
    /// Midnight before Monday.
    ThisWeek,
    /// Midnight before the first day of the month.
    ThisMonth,
}

impl PeriodStart {
    /// Returns the start of the period in Unix seconds.
    pub fn start(self, now: i64, zone: &TimeZone) -> i64 {
        let today = Timestamp::from_second(now).unwrap_or_default().to_zoned_datetime(zone.clone()).date();
        let day = match self {
            PeriodStart::Last(seconds) => return now - i64::from(seconds),
            PeriodStart::Today => today,
            PeriodStart::ThisWeek => today.saturating_sub(today.weekday().to_monday_zero_offset().days()),
            PeriodStart::ThisMonth => today.first_of_month(),
        };
        day.to_zoned_datetime(zone.clone()).map_or(now, |midnight| midnight.timestamp().as_second())
    }
}

/// The aggregate of a period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AggregateValue {
    /// `None` if the module has no known value in the period.
    pub value: Option<f64>,
    /// Whether samples of the period were lost, so that `value` is only that of the others.
    pub has_loss: bool,
}

/// Calculates an aggregate from the samples since the start of a period. Those after its end count too, because an
/// agent's clock may be slightly ahead. The time of lost samples is left out.
#[derive(Clone, Copy, Debug)]
pub struct AggregateBuilder {
    function: Aggregate,
    period: (i64, i64),
    /// The value in effect, and since when.
    current: Option<(i64, f64)>,
    /// The last value that has counted.
    last: Option<f64>,
    /// The sum, minimum or maximum of the samples. For the average: the sum of each value times its duration.
    total: f64,
    /// The total of those durations, in seconds.
    known_s: i64,
    has_loss: bool,
}

impl AggregateBuilder {
    /// Creates a builder for a period in Unix seconds. `carried` is the value of the last sample before it.
    pub fn new(function: Aggregate, period: (i64, i64), carried: Option<f64>) -> AggregateBuilder {
        let total = match function {
            Aggregate::Sum | Aggregate::Avg => 0.0,
            Aggregate::Min => f64::INFINITY,
            Aggregate::Max => f64::NEG_INFINITY,
        };
        let current = carried.map(|value| (period.0, value));
        AggregateBuilder { function, period, current, last: None, total, known_s: 0, has_loss: false }
    }

    /// Returns the aggregate.
    pub fn finish(mut self) -> AggregateValue {
        self.end_current(i64::MAX);
        let value = match (self.function, self.last) {
            (Aggregate::Sum, None) if !self.has_loss => Some(0.0),
            (Aggregate::Avg, Some(_)) if self.known_s > 0 => Some(self.total / self.known_s as f64),
            (Aggregate::Avg, last) => last,
            (_, last) => last.map(|_| self.total),
        };
        AggregateValue { value, has_loss: self.has_loss }
    }

    /// Counts the time for which the current value lasted. A sum has only the samples themselves.
    fn end_current(&mut self, until: i64) {
        let Some((since, value)) = self.current.take() else { return };
        if self.function == Aggregate::Sum || until <= self.period.0 {
            return;
        }
        self.include(value);
        if self.function == Aggregate::Avg {
            let seconds = (until.min(self.period.1) - since).max(0);
            self.total += value * seconds as f64;
            self.known_s += seconds;
        }
    }

    fn include(&mut self, value: f64) {
        self.last = Some(value);
        match self.function {
            Aggregate::Sum => self.total += value,
            Aggregate::Min => self.total = self.total.min(value),
            Aggregate::Max => self.total = self.total.max(value),
            Aggregate::Avg => {}
        }
    }
}

impl SampleSink for AggregateBuilder {
    fn push(&mut self, at: i64, value: f64) {
        self.end_current(at);
        self.include(value);
        self.current = Some((at, value));
    }

    fn push_run(&mut self, run: &SampleRun) -> bool {
        if self.function == Aggregate::Sum || (self.function == Aggregate::Avg && run.last.0 > self.period.1)
        {
            return false;
        }
        self.end_current(run.first.0);
        self.include(run.min);
        self.include(run.max);
        if self.function == Aggregate::Avg {
            self.total += run.weighted_sum;
            self.known_s += run.seconds();
        }
        (self.current, self.last) = (Some(run.last), Some(run.last.1));
        true
    }

    fn interrupt(&mut self, at: i64) {
        self.end_current(at);
        // The lost samples are of one UTC day. After it, only their last value is missing, which a sum does not need.
        let day = |at: i64| at.div_euclid(86_400);
        self.has_loss |= self.function != Aggregate::Sum || day(at) >= day(self.period.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calendar_periods_start_at_local_midnight_across_a_daylight_saving_change() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let second = |text: &str| text.parse::<Timestamp>().unwrap().as_second();
        // A Sunday on which the clocks went back.
        let now = second("2026-10-25T12:00:00+01:00");
        assert_eq!(PeriodStart::Today.start(now, &zone), second("2026-10-25T00:00:00+02:00"));
        assert_eq!(PeriodStart::ThisWeek.start(now, &zone), second("2026-10-19T00:00:00+02:00"));
        assert_eq!(PeriodStart::ThisMonth.start(now, &zone), second("2026-10-01T00:00:00+02:00"));
        assert_eq!(PeriodStart::Last(900).start(now, &zone), now - 900);
    }

    #[test]
    fn earlier_value_carries_over_until_first_sample() {
        let of = |carried, samples: &[(i64, f64)]| {
            [Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Avg].map(|function| {
                let mut builder = AggregateBuilder::new(function, (0, 100), carried);
                samples.iter().for_each(|&(at, value)| builder.push(at, value));
                builder.finish().value
            })
        };
        assert_eq!(of(Some(95.0), &[]), [0.0, 95.0, 95.0, 95.0].map(Some));
        assert_eq!(of(Some(10.0), &[(90, 100.0)]), [100.0, 10.0, 100.0, 19.0].map(Some));
        assert_eq!(of(Some(1.0), &[(0, 4.0), (103, 6.0)]), [10.0, 4.0, 6.0, 4.0].map(Some));
        assert_eq!(of(None, &[]), [Some(0.0), None, None, None]);
    }

    #[test]
    fn the_time_of_lost_samples_has_no_value() {
        const FROM: i64 = 86_400 + 1000;
        let of = |lost_at: i64, samples: &[(i64, f64)]| {
            [Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Avg].map(|function| {
                let mut builder = AggregateBuilder::new(function, (FROM, FROM + 100), Some(10.0));
                builder.interrupt(FROM + lost_at);
                samples.iter().for_each(|&(at, value)| builder.push(FROM + at, value));
                builder.finish()
            })
        };
        let rest = |value: f64| AggregateValue { value: Some(value), has_loss: true };
        let lost = AggregateValue { value: None, has_loss: true };
        assert_eq!(of(10, &[(90, 100.0)]), [100.0, 10.0, 100.0, 55.0].map(rest));
        assert_eq!(of(-5, &[(90, 100.0)]), [100.0; 4].map(rest));
        assert_eq!(of(10, &[]), [lost, rest(10.0), rest(10.0), rest(10.0)]);
        assert_eq!(of(0, &[]), [lost; 4]);
        assert_eq!(
            of(-2000, &[]),
            [AggregateValue { value: Some(0.0), has_loss: false }, lost, lost, lost],
            "a sum needs no samples of the day before"
        );
    }
}
