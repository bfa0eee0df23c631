//! Decides which monthly partitions to create, merge and drop. Statements are built only from numbers and validated
//! names. Performs no I/O.

use std::ops::Range;

/// Number of months created beyond the current one, so that the catch-all partition stays empty.
const MONTHS_AHEAD: i64 = 2;
/// Maximum number of past months created for samples that may still arrive. It covers the default retention.
const MONTHS_BACK: i64 = 14;

/// A partition's name and its exclusive end in Unix seconds. The catch-all partition has the end 0.
pub(crate) type Month = (String, i64);

/// A change of a table's partitions.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// What follows `ALTER TABLE name`.
    pub(super) clause: String,
    /// The partitions that must be small, because writers wait while they are copied.
    pub(super) copied: Option<String>,
}

/// Replaces adjacent partitions by others that cover the same times. Unlike dropping, this cannot lose a row.
pub(super) fn reorganize(old: &[Month], new: &[Month]) -> Option<Change> {
    let define = |(name, end): &Month| match end {
        0 => format!("PARTITION {name} VALUES LESS THAN MAXVALUE"),
        _ => format!("PARTITION {name} VALUES LESS THAN ({end})"),
    };
    let names = old.iter().map(|month| month.0.as_str()).collect::<Vec<_>>().join(", ");
    let definitions = new.iter().map(define).collect::<Vec<_>>().join(", ");
    old.iter().chain(new).all(|month| is_valid_name(&month.0)).then(|| Change {
        clause: format!("REORGANIZE PARTITION {names} INTO ({definitions})"),
        copied: Some(names),
    })
}

/// Returns the changes that split the missing months of `wanted` off the partitions that contain them, newest first.
pub(super) fn splits(months: &[Month], wanted: &[Month]) -> Vec<Change> {
    let mut missing = union(wanted.to_vec());
    missing.retain(|new| new.1 > 0 && months.iter().all(|old| old.0 != new.0));
    let split = |(start, old): (i64, &Month)| {
        let within = missing.iter().filter(|new| new.1 > start && (old.1 == 0 || new.1 < old.1));
        let new: Vec<Month> = within.chain([old]).cloned().collect();
        let change = reorganize(std::slice::from_ref(old), &new).filter(|_| new.len() > 1)?;
        // The catch-all partition is split at any size, because it would never expire.
        Some(Change { copied: change.copied.filter(|_| old.1 > 0), ..change })
    };
    let mut changes: Vec<Change> = with_starts(months).filter_map(split).collect();
    changes.reverse();
    changes
}

/// Merges the first two partitions if both end at or before `oldest`.
pub(super) fn merge(months: &[Month], oldest: i64) -> Option<Change> {
    let pair = months.get(..2).filter(|pair| (1..=oldest).contains(&pair[1].1))?;
    reorganize(pair, &pair[1..])
}

pub(super) fn drop_expired(months: &[Month], expired: &Range<i64>) -> Option<Change> {
    let (name, _) = first_expired(months, expired).filter(|month| is_valid_name(&month.0))?;
    Some(Change { clause: format!("DROP PARTITION {name}"), copied: None })
}

/// Returns the oldest partition that is entirely within `expired`.
pub(super) fn first_expired<'a>(months: &'a [Month], expired: &Range<i64>) -> Option<&'a Month> {
    let old = with_starts(months)
        .find(|(start, (_, end))| *end > 0 && *start >= expired.start && *end <= expired.end);
    old.map(|(_, month)| month)
}

/// A partition starts where the previous one ends.
fn with_starts(months: &[Month]) -> impl Iterator<Item = (i64, &Month)> {
    std::iter::once(i64::MIN).chain(months.iter().map(|month| month.1)).zip(months)
}

/// Sorts the months of several tables, and removes duplicates.
pub(super) fn union(mut months: Vec<Month>) -> Vec<Month> {
    months.sort_by_key(|month| (month.1 == 0, month.1));
    months.dedup_by_key(|month| month.1);
    months
}

/// Returns those of `wanted` that follow the last of `months`.
pub(super) fn after_last(months: &[Month], mut wanted: Vec<Month>) -> Vec<Month> {
    wanted.retain(|new| months.iter().all(|old| old.1 < new.1));
    wanted
}

/// Returns the months to append, so that the upcoming ones exist.
pub(super) fn upcoming(months: &[Month], now: i64) -> Vec<Month> {
    // Skipped months get one empty partition, which is quick to split if the clock turns out to be ahead.
    after_last(months, calendar(if months.len() > 1 { start_of_month(now) - 1 } else { now }, now))
}

/// Returns the months (`pYYYYMM`, UTC) from the one that contains `from` to the upcoming ones.
pub(super) fn calendar(from: i64, now: i64) -> Vec<Month> {
    let current = month_of(now);
    (month_of(from).max(current - MONTHS_BACK)..=current + MONTHS_AHEAD)
        .map(|m| (format!("p{:04}{:02}", m / 12, m % 12 + 1), month_start(m + 1)))
        .collect()
}

/// Returns the part of `range` that consists of whole months.
pub(crate) fn whole_months(range: &Range<i64>) -> Range<i64> {
    let start = if range.start > 0 { month_start(month_of(range.start - 1) + 1) } else { 0 };
    start..start_of_month(range.end)
}

fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Returns the Unix time at which month `m` (year * 12 + month - 1) starts.
fn month_start(m: i64) -> i64 {
    let (year, month) = (m.div_euclid(12), m.rem_euclid(12) + 1);
    // Civil calendar algorithm with 400-year eras and years that start in March.
    let y = if month <= 2 { year - 1 } else { year };
    let era = y.div_euclid(400);
    let year_of_era = y - era * 400;
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    (era * 146_097 + day_of_era - 719_468) * 86_400
}

/// Returns the start of the month (UTC) that contains `time`.
pub(crate) fn start_of_month(time: i64) -> i64 {
    month_start(month_of(time))
}

/// Returns the month (year * 12 + month - 1) of `time`, within the years 1970 to 9999.
fn month_of(time: i64) -> i64 {
    let time = time.clamp(0, 253_402_300_799);
    // Search from an estimate, which is never more than two months off.
    let mut m = 1970 * 12 + time.div_euclid(2_629_746);
    while month_start(m) > time {
        m -= 1;
    }
    while month_start(m + 1) <= time {
        m += 1;
    }
    m
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 18 November 2026.
    const NOW: i64 = 1_795_000_000;

    fn months(ends: &[i64]) -> Vec<Month> {
        ends.iter().map(|end| (format!("p{end}"), *end)).collect()
    }

    #[test]
    fn partitions_follow_calendar_months() {
        let (february, march) = (949_363_200, 951_868_800); // of 2000
        assert_eq!([-5, march - 1, march, march + 99].map(start_of_month), [0, february, march, march]);
        assert_eq!(whole_months(&(february..march + 9)), february..march);
        assert!(whole_months(&(february + 1..march + 9)).is_empty());
        let created = upcoming(&months(&[0]), NOW);
        let names: Vec<_> = created.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["p202611", "p202612", "p202701"]);
        assert_eq!(upcoming(&months(&[created[1].1, 0]), NOW), created[2..]);
        assert_eq!(upcoming(&months(&[march, 0]), NOW)[0].0, "p202610");
        assert_eq!(calendar(i64::MIN, NOW)[0].0, "p202509");
    }

    #[test]
    fn drops_only_months_that_have_expired_entirely() {
        let dropped = |expired| drop_expired(&months(&[10, 20, 0]), &expired).map(|change| change.clause);
        assert_eq!(dropped(i64::MIN..9), None);
        assert_eq!(dropped(i64::MIN..20).unwrap(), "DROP PARTITION p10");
        // A month with samples under the retention hold is kept; later ones expire.
        assert_eq!(dropped(5..20).unwrap(), "DROP PARTITION p20");
        assert_eq!(dropped(15..99), None);
    }

    #[test]
    fn splits_and_merges_keep_the_covered_times() {
        let all = months(&[10, 20, 30, 0]);
        let changes = splits(&months(&[20, 0]), &all);
        assert_eq!(
            changes
                .iter()
                .map(|change| (change.clause.as_str(), change.copied.as_deref()))
                .collect::<Vec<_>>(),
            [
                (
                    "REORGANIZE PARTITION p0 INTO (PARTITION p30 VALUES LESS THAN (30), PARTITION p0 VALUES LESS THAN MAXVALUE)",
                    None
                ),
                (
                    "REORGANIZE PARTITION p20 INTO (PARTITION p10 VALUES LESS THAN (10), PARTITION p20 VALUES LESS THAN (20))",
                    Some("p20")
                ),
            ]
        );
        assert_eq!(splits(&all, &all), []);
        assert_eq!(splits(&all, &[("a b".to_owned(), 5)]), []);

        // Both partitions must be old enough, and the catch-all partition is never merged.
        assert_eq!((merge(&all, 19), merge(&all[2..], 99)), (None, None));
        assert_eq!(
            merge(&all, 20).unwrap().clause,
            "REORGANIZE PARTITION p10, p20 INTO (PARTITION p20 VALUES LESS THAN (20))"
        );
    }
}
