//! The monthly partitions of `tagent_data`, which are created in advance and dropped whole.

use crate::db::error::LOCK_WAIT;
use crate::{Dialect, StoreError};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::ops::Range;
use std::time::Duration;

/// Number of months created beyond the current one, so that the catch-all partition stays empty.
const MONTHS_AHEAD: i64 = 2;

/// Maximum number of retries. Normal statements lock the table only briefly, so a lock that lasts a second
/// belongs to a long-running reader.
const MAX_RETRIES: u32 = 10;
/// Error numbers for a partition that already exists or no longer exists, because a concurrent statement ran
/// first.
const DUPLICATE_PARTITION: u16 = 1517;
const NO_SUCH_PARTITION: u16 = 1507;
/// Maximum number of rows in two partitions that are merged, so that copying them is quick.
const MAX_MERGE_ROWS: i64 = 1000;
/// Maximum number of rows in a partition that is split. Writers wait while they are copied.
const MAX_SPLIT_ROWS: i64 = 200_000;
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) const LIST: &str = "SELECT partition_name, COALESCE(CAST(NULLIF(partition_description, 'MAXVALUE') AS SIGNED), 0) \
    FROM information_schema.partitions WHERE table_schema=DATABASE() AND table_name='tagent_data' \
    AND partition_name IS NOT NULL ORDER BY partition_ordinal_position";

/// Returns the partitions in order, as (name, exclusive end in Unix seconds). The catch-all partition has the
/// end 0.
pub(crate) async fn list(c: &mut MySqlConnection) -> Result<Vec<(String, i64)>, StoreError> {
    Ok(sqlx::query_as(LIST).fetch_all(&mut *c).await?)
}

/// Creates the upcoming partitions. Used by migrations and by the purge.
pub(crate) async fn create_upcoming(c: &mut MySqlConnection, now: i64) -> Result<(), StoreError> {
    let months = list(c).await?;
    maintain(c, &months, now, None).await.map(|_| ())
}

/// Creates missing partitions up to two months ahead and drops those entirely within `expired`. Returns the
/// number dropped.
///
/// Never queues for the table's lock, because all writers would be blocked behind it. If a long-running
/// reader holds the lock, this gives up until the next call.
pub(crate) async fn maintain(
    c: &mut MySqlConnection,
    months: &[(String, i64)],
    now: i64,
    expired: Option<&Range<i64>>,
) -> Result<u32, StoreError> {
    let (mut months, mut dropped, mut retries_left) = (months.to_vec(), 0, max_retries(c).await?);
    while let Some(sql) = next_change(c, &months, now, expired).await? {
        match alter(c, sql).await.map_err(|error| (crate::db::error::number(&error), error)) {
            Ok(()) => {}
            Err((Some(LOCK_WAIT | DUPLICATE_PARTITION | NO_SUCH_PARTITION), _)) if retries_left > 0 => {
                retries_left -= 1;
                tokio::time::sleep(RETRY_DELAY).await;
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
        let remaining = list(c).await?;
        dropped +=
            months.iter().map(|month| u32::from(month.1 > 0 && !remaining.contains(month))).sum::<u32>();
        months = remaining;
    }
    Ok(dropped)
}

/// Creates the partitions that another database has and this one lacks, so that each of its rows has a
/// matching partition here.
pub(crate) async fn mirror(c: &mut MySqlConnection, other: &[(String, i64)]) -> Result<(), StoreError> {
    let mut retries_left = max_retries(c).await?;
    while let Some(sql) = mirror_statement(&list(c).await?, other) {
        match alter(c, sql).await.map_err(|error| (crate::db::error::number(&error), error)) {
            // A reader or the server's statistics thread holds the lock briefly. The statement may have taken
            // effect anyway.
            Err((Some(LOCK_WAIT | DUPLICATE_PARTITION | NO_SUCH_PARTITION), _)) if retries_left > 0 => {
                retries_left -= 1;
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => result.map_err(|(_, error)| error)?,
        }
    }
    Ok(())
}

/// Merges nearly empty partitions that end at or before `oldest` into their successors. Unlike dropping them,
/// this cannot lose a row that is inserted concurrently. Returns the number of partitions removed.
pub(crate) async fn merge_empty(c: &mut MySqlConnection, oldest: i64) -> Result<u32, StoreError> {
    let (mut merged, mut retries_left) = (0, max_retries(c).await?);
    loop {
        let months = list(c).await?;
        let Some((sql, count)) = merge_statements(&months, oldest) else { return Ok(merged) };
        let row_count: i64 = sqlx::query_scalar(AssertSqlSafe(count)).fetch_one(&mut *c).await?;
        if row_count > MAX_MERGE_ROWS {
            return Ok(merged);
        }
        match alter(c, sql).await {
            Ok(()) => merged += 1,
            // The table is in use, or a concurrent statement ran first. After each merge, the server's statistics
            // thread briefly locks the table.
            Err(error)
                if matches!(
                    crate::db::error::number(&error),
                    Some(LOCK_WAIT | DUPLICATE_PARTITION | NO_SUCH_PARTITION)
                ) =>
            {
                if retries_left == 0 {
                    tracing::info!(
                        "the sample table is in use; merging partitions is postponed until the next pass"
                    );
                    return Ok(merged);
                }
                retries_left -= 1;
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns how often a statement is retried. On MySQL, each attempt can hold up the writers for a second.
async fn max_retries(c: &mut MySqlConnection) -> Result<u32, StoreError> {
    Ok(match Dialect::detect(c).await? {
        Dialect::MariaDb => MAX_RETRIES,
        Dialect::MySql => 1,
    })
}

/// Executes one partitioning statement. The table's metadata lock is acquired immediately or not at all (on
/// MySQL within a second, its shortest timeout), but InnoDB's internal locks are awaited without a timeout.
///
/// `ALTER TABLE NOWAIT` would limit both, which is unsafe. MariaDB's background thread occasionally locks the
/// statistics tables. If MariaDB 10.11 fails to lock them, it aborts between the old and the new files, and
/// the whole table is lost ("doesn't exist in engine"). While the statement waits for those locks, all users
/// of the table wait too. The wait is brief unless a client reads MariaDB's statistics tables with locks.
async fn alter(c: &mut MySqlConnection, sql: String) -> Result<(), sqlx::Error> {
    let (innodb,): (u32,) = sqlx::query_as("SELECT CAST(@@SESSION.innodb_lock_wait_timeout AS UNSIGNED)")
        .fetch_one(&mut *c)
        .await?;
    c.execute(
        "SET SESSION lock_wait_timeout=/*M! 0 */ /*!80000 1 */, SESSION innodb_lock_wait_timeout=100000000",
    )
    .await?;
    let result = c.execute(AssertSqlSafe(sql)).await;
    let restore_sql =
        format!("SET SESSION lock_wait_timeout=DEFAULT, SESSION innodb_lock_wait_timeout={innodb}");
    match c.execute(AssertSqlSafe(restore_sql)).await {
        Ok(_) => result.map(|_| ()),
        // The connection must not be reused with these settings. This error type closes it.
        Err(error) => Err(sqlx::Error::Protocol(format!(
            "failed to restore the session settings: {error} ({result:?})"
        ))),
    }
}

/// Returns the next maintenance statement, built only from numbers and validated names. Performs no I/O.
fn next_statement(months: &[(String, i64)], now: i64, expired: Option<&Range<i64>>) -> Option<String> {
    let (catch_all, 0) = months.last()? else { return None };
    if !months.iter().all(|(name, _)| is_valid_name(name)) {
        return None;
    }
    let last = months.iter().map(|(_, end)| *end).max().unwrap_or(0);
    let new = missing_partitions(last, now);
    if !new.is_empty() {
        let parts: Vec<String> =
            new.iter().map(|(name, end)| format!("PARTITION {name} VALUES LESS THAN ({end})")).collect();
        return Some(format!(
            "ALTER TABLE tagent_data REORGANIZE PARTITION {catch_all} INTO ({}, PARTITION {catch_all} VALUES LESS THAN MAXVALUE)",
            parts.join(", ")
        ));
    }
    first_expired(months, expired?).map(|(name, _)| format!("ALTER TABLE tagent_data DROP PARTITION {name}"))
}

/// Returns the oldest partition that is entirely within `expired`.
pub(crate) fn first_expired<'a>(
    months: &'a [(String, i64)],
    expired: &Range<i64>,
) -> Option<&'a (String, i64)> {
    // A partition starts where the previous one ends.
    let starts = std::iter::once(i64::MIN).chain(months.iter().map(|(_, end)| *end));
    let old = starts
        .zip(months)
        .find(|(start, (_, end))| *end > 0 && *start >= expired.start && *end <= expired.end);
    old.map(|(_, month)| month)
}

/// Returns the statement that splits an upcoming month off a longer partition, which a clock that was ahead has left, and
/// the query that counts that partition's rows. Performs no I/O.
fn split_statements(months: &[(String, i64)], now: i64) -> Option<(String, String)> {
    let (name, end) =
        missing_partitions(0, now).into_iter().find(|new| months.iter().all(|old| old.1 != new.1))?;
    let (long, until) = months.iter().find(|month| month.1 > end).filter(|month| is_valid_name(&month.0))?;
    Some((
        format!(
            "ALTER TABLE tagent_data REORGANIZE PARTITION {long} INTO \
             (PARTITION {name} VALUES LESS THAN ({end}), PARTITION {long} VALUES LESS THAN ({until}))"
        ),
        format!(
            "SELECT COUNT(*) FROM (SELECT 1 FROM tagent_data PARTITION ({long}) LIMIT {}) few",
            MAX_SPLIT_ROWS + 1
        ),
    ))
}

/// Like [`next_statement`], but also splits a partition that is too long, unless that would hold up the writers.
async fn next_change(
    c: &mut MySqlConnection,
    months: &[(String, i64)],
    now: i64,
    expired: Option<&Range<i64>>,
) -> Result<Option<String>, StoreError> {
    let next = next_statement(months, now, expired);
    let Some((sql, count)) = split_statements(months, now).filter(|_| next.is_none() && expired.is_some())
    else {
        return Ok(next);
    };
    let rows: i64 = sqlx::query_scalar(AssertSqlSafe(count)).fetch_one(c).await?;
    if rows > MAX_SPLIT_ROWS {
        tracing::warn!(
            sql,
            "samples will expire late, because a partition spans several months and is too large to split"
        );
    }
    Ok((rows <= MAX_SPLIT_ROWS).then_some(sql))
}

/// Returns the statement that creates the partitions of `other` that are missing here, built only from
/// numbers and validated names. Performs no I/O.
fn mirror_statement(months: &[(String, i64)], other: &[(String, i64)]) -> Option<String> {
    let (catch_all, 0) = months.last()? else { return None };
    let last = months.iter().map(|(_, end)| *end).max().unwrap_or(0);
    let new: Vec<String> = other
        .iter()
        .filter(|(name, end)| *end > last && is_valid_name(name) && months.iter().all(|(one, _)| one != name))
        .map(|(name, end)| format!("PARTITION {name} VALUES LESS THAN ({end})"))
        .collect();
    (!new.is_empty() && is_valid_name(catch_all)).then(|| {
        format!(
            "ALTER TABLE tagent_data REORGANIZE PARTITION {catch_all} INTO ({}, PARTITION {catch_all} VALUES LESS THAN MAXVALUE)",
            new.join(", ")
        )
    })
}

/// Returns the statement that merges the first two partitions, and the query that counts their rows. Performs
/// no I/O.
fn merge_statements(months: &[(String, i64)], oldest: i64) -> Option<(String, String)> {
    let [(first, end), (second, until), ..] = months else { return None };
    let old = *end > 0 && *until > 0 && *until <= oldest && is_valid_name(first) && is_valid_name(second);
    old.then(|| {
        (
            format!(
                "ALTER TABLE tagent_data REORGANIZE PARTITION {first}, {second} INTO \
                 (PARTITION {second} VALUES LESS THAN ({until}))"
            ),
            format!(
                "SELECT COUNT(*) FROM (SELECT 1 FROM tagent_data PARTITION ({first}, {second}) LIMIT {}) few",
                MAX_MERGE_ROWS + 1
            ),
        )
    })
}

fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Returns the partitions to create after the one that ends at `last` (0 = none yet), as names (`pYYYYMM`)
/// and ends in Unix seconds (UTC).
fn missing_partitions(last: i64, now: i64) -> Vec<(String, i64)> {
    let (year, month) = year_month(now.clamp(0, 253_402_300_799));
    let current = year * 12 + month - 1;
    // Skipped months get one empty partition, which is quick to split if the clock turns out to be ahead.
    (current - i64::from(last > 0)..=current + MONTHS_AHEAD)
        .map(|m| (format!("p{:04}{:02}", m / 12, m % 12 + 1), month_start(m + 1)))
        .filter(|(_, end)| *end > last)
        .collect()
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

/// Returns the start of the month (UTC) that contains `time`, which must not be before 1970.
pub(crate) fn start_of_month(time: i64) -> i64 {
    let (year, month) = year_month(time);
    month_start(year * 12 + month - 1)
}

/// Returns the year and month of `time`, which must not be before 1970.
fn year_month(time: i64) -> (i64, i64) {
    // Search from an estimate, which is never more than two months off.
    let mut m = 1970 * 12 + time.div_euclid(2_629_746);
    while month_start(m) > time {
        m -= 1;
    }
    while month_start(m + 1) <= time {
        m += 1;
    }
    (m.div_euclid(12), m.rem_euclid(12) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_follow_calendar_months() {
        assert_eq!(month_start(1970 * 12), 0);
        assert_eq!(month_start(2000 * 12 + 2), 951_868_800); // 1 March 2000
        assert_eq!(year_month(951_868_799), (2000, 2));
        assert_eq!(year_month(951_868_800), (2000, 3));
        assert_eq!(
            (start_of_month(951_868_800), start_of_month(951_868_800 + 99)),
            (951_868_800, 951_868_800)
        );
        let created = missing_partitions(0, 1_795_000_000); // November 2026
        let names: Vec<_> = created.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["p202611", "p202612", "p202701"]);
        assert_eq!(missing_partitions(created[1].1, 1_795_000_000), created[2..]);
        assert_eq!(missing_partitions(created[2].1, 1_795_000_000), []);
        let months: Vec<_> = created.iter().cloned().chain([("pmax".to_owned(), 0)]).collect();
        let next = |expired| next_statement(&months, 1_795_000_000, Some(&expired));
        assert_eq!(
            (super::next_statement(&months, 1_795_000_000, None), next(i64::MIN..created[0].1 - 1)),
            (None, None)
        );
        assert!(next(i64::MIN..created[1].1).is_some_and(|sql| sql.ends_with("DROP PARTITION p202611")));
        // A month with samples under the retention hold is kept; later ones expire.
        assert!(
            next(created[0].1 - 9..created[1].1).is_some_and(|sql| sql.ends_with("DROP PARTITION p202612"))
        );
    }

    #[test]
    fn mirrors_only_partitions_after_the_last_one() {
        let months = |list: &[(&str, i64)]| -> Vec<(String, i64)> {
            list.iter().map(|(name, end)| ((*name).to_owned(), *end)).collect()
        };
        let other = months(&[("p1", 10), ("p2", 20), ("p3", 30), ("pmax", 0)]);
        let sql = mirror_statement(&months(&[("pmax", 0)]), &other).unwrap();
        assert!(sql.contains("INTO (PARTITION p1 VALUES LESS THAN (10), PARTITION p2 VALUES"), "{sql}");
        let sql = mirror_statement(&months(&[("p2", 20), ("pmax", 0)]), &other).unwrap();
        assert!(sql.contains("INTO (PARTITION p3 VALUES LESS THAN (30), PARTITION pmax"), "{sql}");
        assert_eq!(mirror_statement(&other, &other), None);

        // Both partitions must be old enough, and the catch-all partition is never merged.
        assert_eq!(merge_statements(&other, 19), None);
        let (sql, count) = merge_statements(&other, 20).unwrap();
        assert!(sql.ends_with("PARTITION p1, p2 INTO (PARTITION p2 VALUES LESS THAN (20))"), "{sql}");
        assert!(count.contains("PARTITION (p1, p2) LIMIT 1001"), "{count}");
        assert_eq!(merge_statements(&months(&[("p3", 30), ("pmax", 0)]), 99), None);
    }
}
