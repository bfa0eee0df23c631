//! Aggregates of a module's stored samples, for conditions such as `avg of last 15 min above 90`.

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
        let today = Timestamp::from_second(now).unwrap_or_default().to_zoned(zone.clone()).date();
        let day = match self {
            PeriodStart::Last(seconds) => return now - i64::from(seconds),
            PeriodStart::Today => today,
            PeriodStart::ThisWeek => today.saturating_sub(today.weekday().to_monday_zero_offset().days()),
            PeriodStart::ThisMonth => today.first_of_month(),
        };
        day.to_zoned(zone.clone()).map_or(now, |midnight| midnight.timestamp().as_second())
    }
}

/// The stored samples of one module in a period.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SampleSummary {
    /// The value at the start of the period: the last sample before it.
    pub carried: Option<f64>,
    /// The time of the first sample within the period; `None` if there is none.
    pub first_at: Option<i64>,
    /// The sum, minimum or maximum of the samples in the period. For the average: the sum of each value times
    /// its duration in seconds.
    pub total: f64,
    /// For the average: the last value.
    pub last: f64,
}

impl Aggregate {
    /// Computes the aggregate for the period `(from, to)`, in Unix seconds. Returns `None` if the module had
    /// no value in that period.
    pub fn compute(self, summary: SampleSummary, (from, to): (i64, i64)) -> Option<f64> {
        let SampleSummary { carried, first_at, total, last } = summary;
        let Some(first_at) = first_at else {
            return if self == Aggregate::Sum { Some(0.0) } else { carried };
        };
        let carried = carried.filter(|_| first_at > from);
        Some(match self {
            Aggregate::Sum => total,
            Aggregate::Min => carried.map_or(total, |carried| carried.min(total)),
            Aggregate::Max => carried.map_or(total, |carried| carried.max(total)),
            Aggregate::Avg => match carried {
                Some(carried) => {
                    (total + carried * (first_at - from) as f64) / (to.max(first_at) - from) as f64
                }
                None if to > first_at => total / (to - first_at) as f64,
                None => last,
            },
        })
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
        let unchanged = SampleSummary { carried: Some(95.0), ..SampleSummary::default() };
        let all = [Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Avg];
        assert_eq!(
            all.map(|aggregate| aggregate.compute(unchanged, (0, 100))),
            [0.0, 95.0, 95.0, 95.0].map(Some)
        );
        // 10 for 90 seconds, then 100 for 10 seconds.
        let rose = SampleSummary { carried: Some(10.0), first_at: Some(90), total: 1000.0, last: 100.0 };
        assert_eq!(Aggregate::Avg.compute(rose, (0, 100)), Some(19.0));
        assert_eq!(Aggregate::Min.compute(SampleSummary { total: 100.0, ..rose }, (0, 100)), Some(10.0));
        assert_eq!(Aggregate::Avg.compute(SampleSummary::default(), (0, 100)), None);
    }
}
