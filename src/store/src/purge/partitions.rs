//! The monthly partitions of `tagent_data`, which are created in advance and dropped whole.

use crate::StoreError;
use crate::error::LOCK_WAIT;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::ops::Range;
use std::time::Duration;

/// Number of months created beyond the current one, so that the catch-all partition stays empty.
const AHEAD: i64 = 2;

/// Maximum number of retries. Normal statements lock the table only briefly, so a lock that lasts a second
/// belongs to a long-running reader.
const TRIES: u32 = 10;
/// Error numbers for a partition that already exists or no longer exists, because a concurrent statement ran
/// first.
const SAME_NAME: u16 = 1517;
const NO_SUCH: u16 = 1507;
/// Maximum number of rows in two partitions that are merged, so that copying them is quick.
const FEW: i64 = 1000;
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) const LIST: &str = "SELECT partition_name, COALESCE(CAST(NULLIF(partition_description, 'MAXVALUE') AS SIGNED), 0) \
    FROM information_schema.partitions WHERE table_schema=DATABASE() AND table_name='tagent_data' \
    AND partition_name IS NOT NULL ORDER BY partition_ordinal_position";

/// Returns the partitions in order, as (name, exclusive end in Unix seconds). The catch-all partition has the
/// end 0.
pub(crate) async fn list(c: &mut MySqlConnection) -> Result<Vec<(String, i64)>, StoreError> {
    Ok(sqlx::query_as(LIST).fetch_all(&mut *c).await?)
}

/// Creates the upcoming partitions. Used by migrations and by the purge.
pub(crate) async fn ahead(c: &mut MySqlConnection, now: i64) -> Result<(), StoreError> {
    let months = list(c).await?;
    keep(c, &months, now, None).await.map(|_| ())
}

/// Creates missing partitions up to two months ahead and drops those entirely within `expired`. Returns the
/// number dropped.
///
/// Never queues for the table's lock, because all writers would be blocked behind it. If a long-running
/// reader holds the lock, this gives up until the next call.
pub(crate) async fn keep(
    c: &mut MySqlConnection,
    months: &[(String, i64)],
    now: i64,
    expired: Option<&Range<i64>>,
) -> Result<u32, StoreError> {
    let (mut months, mut dropped, mut tries) = (months.to_vec(), 0, TRIES);
    while let Some(text) = next(&months, now, expired) {
        match alter(c, text).await.map_err(|error| (crate::error::number(&error), error)) {
            Ok(()) => {}
            Err((Some(LOCK_WAIT | SAME_NAME | NO_SUCH), _)) if tries > 0 => {
                tries -= 1;
                tokio::time::sleep(PAUSE).await;
            }
            Err((Some(LOCK_WAIT), _)) => {
                tracing::info!(
                    "the sample table is in use; partition maintenance is postponed until the next \
                     purge"
                );
                break;
            }
            Err((_, error)) => return Err(error.into()),
        }
        let left = list(c).await?;
        dropped += months.iter().map(|month| u32::from(month.1 > 0 && !left.contains(month))).sum::<u32>();
        months = left;
    }
    Ok(dropped)
}

/// Creates the partitions that another database has and this one lacks, so that each of its rows has a
/// matching partition here.
pub(crate) async fn as_in(c: &mut MySqlConnection, other: &[(String, i64)]) -> Result<(), StoreError> {
    let mut tries = TRIES;
    while let Some(text) = lacking(&list(c).await?, other) {
        match alter(c, text).await.map_err(|error| (crate::error::number(&error), error)) {
            // A reader or the server's statistics thread holds the lock briefly. The statement may have taken
            // effect anyway.
            Err((Some(LOCK_WAIT | SAME_NAME | NO_SUCH), _)) if tries > 0 => {
                tries -= 1;
                tokio::time::sleep(PAUSE).await;
            }
            done => done.map_err(|(_, error)| error)?,
        }
    }
    Ok(())
}

/// Merges nearly empty partitions that end at or before `oldest` into their successors. Unlike dropping them,
/// this cannot lose a row that is inserted concurrently. Returns the number of partitions removed.
pub(crate) async fn join_empty(c: &mut MySqlConnection, oldest: i64) -> Result<u32, StoreError> {
    let mut joined = 0;
    loop {
        let months = list(c).await?;
        let Some((text, count)) = joining(&months, oldest) else { return Ok(joined) };
        let few: i64 = sqlx::query_scalar(AssertSqlSafe(count)).fetch_one(&mut *c).await?;
        if few > FEW {
            return Ok(joined);
        }
        match alter(c, text).await {
            Ok(()) => joined += 1,
            // The table is in use, or a concurrent statement ran first. The next purge tries again.
            Err(error) if matches!(crate::error::number(&error), Some(LOCK_WAIT | SAME_NAME | NO_SUCH)) => {
                return Ok(joined);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Executes one partitioning statement. The table's metadata lock is acquired immediately or not at all, but
/// InnoDB's internal locks are awaited without a timeout.
///
/// `ALTER TABLE NOWAIT` would limit both, which is unsafe. MariaDB's background thread occasionally locks the
/// statistics tables. If MariaDB 10.11 fails to lock them, it aborts between the old and the new files, and
/// the whole table is lost ("doesn't exist in engine"). While the statement waits for those locks, all users
/// of the table wait too. The wait is brief unless a client reads MariaDB's statistics tables with locks.
async fn alter(c: &mut MySqlConnection, text: String) -> Result<(), sqlx::Error> {
    let (innodb,): (u32,) = sqlx::query_as("SELECT CAST(@@SESSION.innodb_lock_wait_timeout AS UNSIGNED)")
        .fetch_one(&mut *c)
        .await?;
    c.execute("SET SESSION lock_wait_timeout=0, SESSION innodb_lock_wait_timeout=100000000").await?;
    let done = c.execute(AssertSqlSafe(text)).await;
    let back = format!("SET SESSION lock_wait_timeout=DEFAULT, SESSION innodb_lock_wait_timeout={innodb}");
    match c.execute(AssertSqlSafe(back)).await {
        Ok(_) => done.map(|_| ()),
        // The connection must not be reused with these settings. This error type closes it.
        Err(error) => {
            Err(sqlx::Error::Protocol(format!("failed to restore the session settings: {error} ({done:?})")))
        }
    }
}

/// Returns the next maintenance statement, built only from numbers and validated names. Performs no I/O.
fn next(months: &[(String, i64)], now: i64, expired: Option<&Range<i64>>) -> Option<String> {
    let (open, 0) = months.last()? else { return None };
    if !months.iter().all(|(name, _)| plain(name)) {
        return None;
    }
    let last = months.iter().map(|(_, end)| *end).max().unwrap_or(0);
    let new = missing(last, now);
    if !new.is_empty() {
        let parts: Vec<String> =
            new.iter().map(|(name, end)| format!("PARTITION {name} VALUES LESS THAN ({end})")).collect();
        return Some(format!(
            "ALTER TABLE tagent_data REORGANIZE PARTITION {open} INTO ({}, PARTITION {open} VALUES LESS THAN MAXVALUE)",
            parts.join(", ")
        ));
    }
    let expired = expired?;
    // A partition starts where the previous one ends.
    let starts = std::iter::once(i64::MIN).chain(months.iter().map(|(_, end)| *end));
    let old = starts
        .zip(months)
        .find(|(start, (_, end))| *end > 0 && *start >= expired.start && *end <= expired.end);
    old.map(|(_, (name, _))| format!("ALTER TABLE tagent_data DROP PARTITION {name}"))
}

/// Returns the statement that creates the partitions of `other` that are missing here, built only from
/// numbers and validated names. Performs no I/O.
fn lacking(months: &[(String, i64)], other: &[(String, i64)]) -> Option<String> {
    let (open, 0) = months.last()? else { return None };
    let last = months.iter().map(|(_, end)| *end).max().unwrap_or(0);
    let new: Vec<String> = other
        .iter()
        .filter(|(name, end)| *end > last && plain(name) && months.iter().all(|(one, _)| one != name))
        .map(|(name, end)| format!("PARTITION {name} VALUES LESS THAN ({end})"))
        .collect();
    (!new.is_empty() && plain(open)).then(|| {
        format!(
            "ALTER TABLE tagent_data REORGANIZE PARTITION {open} INTO ({}, PARTITION {open} VALUES LESS THAN MAXVALUE)",
            new.join(", ")
        )
    })
}

/// Returns the statement that merges the first two partitions, and the query that counts their rows. Performs
/// no I/O.
fn joining(months: &[(String, i64)], oldest: i64) -> Option<(String, String)> {
    let [(first, end), (second, until), ..] = months else { return None };
    let old = *end > 0 && *until > 0 && *until <= oldest && plain(first) && plain(second);
    old.then(|| {
        (
            format!(
                "ALTER TABLE tagent_data REORGANIZE PARTITION {first}, {second} INTO \
                 (PARTITION {second} VALUES LESS THAN ({until}))"
            ),
            format!(
                "SELECT COUNT(*) FROM (SELECT 1 FROM tagent_data PARTITION ({first}, {second}) LIMIT {}) few",
                FEW + 1
            ),
        )
    })
}

fn plain(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Returns the partitions to create after the one that ends at `last` (0 = none yet), as names (`pYYYYMM`)
/// and ends in Unix seconds (UTC).
fn missing(last: i64, now: i64) -> Vec<(String, i64)> {
    let (year, month) = year_month(now.clamp(0, 253_402_300_799));
    let current = year * 12 + month - 1;
    (current..=current + AHEAD)
        .map(|m| (format!("p{:04}{:02}", m / 12, m % 12 + 1), first_second(m + 1)))
        .filter(|(_, end)| *end > last)
        .collect()
}

/// Returns the Unix time at which month `m` (year * 12 + month - 1) starts.
fn first_second(m: i64) -> i64 {
    let (year, month) = (m.div_euclid(12), m.rem_euclid(12) + 1);
    // Civil calendar algorithm with 400-year eras and years that start in March.
    let y = if month <= 2 { year - 1 } else { year };
    let era = y.div_euclid(400);
    let year_of_era = y - era * 400;
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    (era * 146_097 + day_of_era - 719_468) * 86_400
}

/// Returns the start of the month (UTC) that contains `time`, which must not be before 1970.
pub(crate) fn begin(time: i64) -> i64 {
    let (year, month) = year_month(time);
    first_second(year * 12 + month - 1)
}

/// Returns the year and month of `time`, which must not be before 1970.
fn year_month(time: i64) -> (i64, i64) {
    // Search from an estimate, which is never more than two months off.
    let mut m = 1970 * 12 + time.div_euclid(2_629_746);
    while first_second(m) > time {
        m -= 1;
    }
    while first_second(m + 1) <= time {
        m += 1;
    }
    (m.div_euclid(12), m.rem_euclid(12) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_follow_the_calendar() {
        assert_eq!(first_second(1970 * 12), 0);
        assert_eq!(first_second(2000 * 12 + 2), 951_868_800); // 1 March 2000
        assert_eq!(year_month(951_868_799), (2000, 2));
        assert_eq!(year_month(951_868_800), (2000, 3));
        assert_eq!((begin(951_868_800), begin(951_868_800 + 99)), (951_868_800, 951_868_800));
        let made = missing(0, 1_795_000_000); // November 2026
        let names: Vec<_> = made.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["p202611", "p202612", "p202701"]);
        assert_eq!(missing(made[1].1, 1_795_000_000), made[2..]);
        assert_eq!(missing(made[2].1, 1_795_000_000), []);
        let months: Vec<_> = made.iter().cloned().chain([("pmax".to_owned(), 0)]).collect();
        let next = |expired| next(&months, 1_795_000_000, Some(&expired));
        assert_eq!((super::next(&months, 1_795_000_000, None), next(i64::MIN..made[0].1 - 1)), (None, None));
        assert!(next(i64::MIN..made[1].1).is_some_and(|text| text.ends_with("DROP PARTITION p202611")));
        // A month with samples under the retention hold is kept; later ones expire.
        assert!(next(made[0].1 - 9..made[1].1).is_some_and(|text| text.ends_with("DROP PARTITION p202612")));
    }

    #[test]
    fn months_of_another_database_are_made_behind_the_last_one_alone() {
        let months = |list: &[(&str, i64)]| -> Vec<(String, i64)> {
            list.iter().map(|(name, end)| ((*name).to_owned(), *end)).collect()
        };
        let other = months(&[("p1", 10), ("p2", 20), ("p3", 30), ("pmax", 0)]);
        let text = lacking(&months(&[("pmax", 0)]), &other).unwrap();
        assert!(text.contains("INTO (PARTITION p1 VALUES LESS THAN (10), PARTITION p2 VALUES"), "{text}");
        let text = lacking(&months(&[("p2", 20), ("pmax", 0)]), &other).unwrap();
        assert!(text.contains("INTO (PARTITION p3 VALUES LESS THAN (30), PARTITION pmax"), "{text}");
        assert_eq!(lacking(&other, &other), None);

        // Both partitions must be old enough, and the catch-all partition is never merged.
        assert_eq!(joining(&other, 19), None);
        let (text, count) = joining(&other, 20).unwrap();
        assert!(text.ends_with("PARTITION p1, p2 INTO (PARTITION p2 VALUES LESS THAN (20))"), "{text}");
        assert!(count.contains("PARTITION (p1, p2) LIMIT 1001"), "{count}");
        assert_eq!(joining(&months(&[("p3", 30), ("pmax", 0)]), 99), None);
    }
}
