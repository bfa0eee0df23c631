//! The backup retention policy. Does no I/O. Times are Unix seconds, and days and weeks are in UTC.

use std::collections::BTreeSet;

const DAY: i64 = 86_400;
/// Number of daily backups to keep, followed by the weekly and monthly counts. The newest backup of each
/// period is kept, and periods without a backup are not counted.
const DAYS: usize = 7;
const WEEKS: usize = 4;
const MONTHS: usize = 12;

/// Returns the times of the backups to keep.
pub(super) fn kept(made: &[i64]) -> BTreeSet<i64> {
    // 1 January 1970 was a Thursday, and weeks start on Monday.
    let week = |at: i64| (at.div_euclid(DAY) + 3).div_euclid(7);
    let month = |at: i64| {
        let date = jiff::Timestamp::from_second(at).unwrap_or_default().to_zoned(jiff::tz::TimeZone::UTC);
        i64::from(date.year()) * 12 + i64::from(date.month())
    };
    let mut newest_first = made.to_vec();
    newest_first.sort_unstable_by(|a, b| b.cmp(a));
    let mut kept = BTreeSet::new();
    let rules: [(&dyn Fn(i64) -> i64, usize); 3] =
        [(&|at| at.div_euclid(DAY), DAYS), (&week, WEEKS), (&month, MONTHS)];
    for (span, most) in rules {
        let mut seen = BTreeSet::new();
        for at in &newest_first {
            if seen.len() < most && seen.insert(span(*at)) {
                kept.insert(*at);
            }
        }
    }
    kept
}

/// Returns whether a time is within the daily retention period, in which all archived transactions are kept.
pub(super) fn is_recent(made: i64, newest: i64) -> bool {
    newest - made < i64::try_from(DAYS).unwrap_or(0) * DAY
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> i64 {
        text.parse::<jiff::Timestamp>().unwrap().as_second()
    }

    #[test]
    fn seven_days_four_weeks_and_twelve_months_stay() {
        // One backup a day at 03:00 for two years, ending on a Wednesday.
        let last = at("2026-12-23T03:00:00Z");
        let all: Vec<i64> = (0..730).map(|day| last - day * DAY).collect();
        let days = ["12-23", "12-22", "12-21", "12-20", "12-19", "12-18", "12-17"];
        // The last day of each week. The newest week is still incomplete.
        let weeks = ["12-23", "12-20", "12-13", "12-06"];
        let months = [
            "11-30", "10-31", "09-30", "08-31", "07-31", "06-30", "05-31", "04-30", "03-31", "02-28", "01-31",
        ];
        let expected =
            days.iter().chain(&weeks).chain(&months).map(|day| at(&format!("2026-{day}T03:00:00Z")));
        assert_eq!(kept(&all), expected.collect());
    }

    #[test]
    fn the_newest_of_a_day_stays_and_gaps_cost_nothing() {
        let of = |texts: &[&str]| texts.iter().map(|text| at(text)).collect::<Vec<_>>();
        for (what, made, gone) in [
            ("none", &[][..], &[][..]),
            ("one", &["2026-01-01T00:00:00Z"], &[]),
            (
                "two on the same day",
                &["2026-01-01T01:00:00Z", "2026-01-01T23:00:00Z"],
                &["2026-01-01T01:00:00Z"],
            ),
            ("two years apart", &["2024-01-01T00:00:00Z", "2026-01-01T00:00:00Z"], &[]),
        ] {
            let made = of(made);
            let kept = kept(&made);
            let left: Vec<i64> = made.iter().copied().filter(|at| !kept.contains(at)).collect();
            assert_eq!(left, of(gone), "{what}");
        }
    }
}
