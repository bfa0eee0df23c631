//! The monthly partitions of the sample blocks and of the row table, which are created in advance and dropped whole.
//!
//! Nothing here queues for a table's lock, because all writers would be blocked behind it. If a long-running reader
//! holds the lock, the change is left to the next call.

mod plan;

pub(crate) use plan::{start_of_month, whole_months};

use crate::db::ddl::alter;
use crate::db::error::{LOCK_WAIT, number};
use crate::db::samples::{self, Layout};
use crate::db::statements::statements;
use crate::{Dialect, StoreError};
use plan::{Change, Month};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::ops::Range;
use std::time::Duration;

/// Maximum number of retries. Normal statements lock the table only briefly, so a lock that lasts a second
/// belongs to a long-running reader.
const MAX_RETRIES: u32 = 10;
/// Error numbers for a partition that already exists or no longer exists, because a concurrent statement ran
/// first.
const DUPLICATE_PARTITION: u16 = 1517;
const NO_SUCH_PARTITION: u16 = 1507;
const UNKNOWN_PARTITION: u16 = 1735;
/// Maximum number of rows in partitions that are merged, so that copying them is quick.
const MAX_MERGE_ROWS: i64 = 1000;
/// Maximum number of single samples, and of blocks, in a partition that is split. Writers wait while they are copied.
const MAX_SPLIT_ROWS: i64 = 200_000;
const MAX_SPLIT_BLOCKS: i64 = 20_000;
/// An empty row table is rebuilt if it occupies more than this many bytes.
const MAX_EMPTY_BYTES: i64 = 1 << 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const BLOCKS: &str = "tsample_block";

statements! {
    LIST = "SELECT partition_name, COALESCE(CAST(NULLIF(partition_description, 'MAXVALUE') AS SIGNED), 0) \
        FROM information_schema.partitions WHERE table_schema=DATABASE() AND table_name=? \
        AND partition_name IS NOT NULL ORDER BY partition_ordinal_position";
    /// In a shared tablespace, the free space is not the table's own.
    ROW_TABLE_BYTES = "SELECT CAST(COALESCE(SUM(data_length+IF(@@innodb_file_per_table, data_free, 0)), 0) AS SIGNED) \
        FROM information_schema.partitions WHERE table_schema=DATABASE() AND table_name='tsample_row'";
}

/// Returns a table's partitions in order; none for a view.
async fn months_of(c: &mut MySqlConnection, table: &str) -> Result<Vec<Month>, StoreError> {
    Ok(sqlx::query_as(LIST).bind(table).fetch_all(c).await?)
}

/// Returns the tables whose partitions may be changed. The row table is renamed during the switch.
fn tables(layout: Layout) -> Vec<&'static str> {
    if layout == Layout::Switching { vec![BLOCKS] } else { vec![layout.row_table(), BLOCKS] }
}

/// Returns the months of both tables in order.
pub(crate) async fn list(c: &mut MySqlConnection) -> Result<Vec<Month>, StoreError> {
    let rows = samples::layout(c).await?.row_table();
    Ok(plan::union([months_of(c, rows).await?, months_of(c, BLOCKS).await?].concat()))
}

/// Returns the end of the oldest partition that has samples and is due to be dropped.
pub(crate) async fn first_expired(
    c: &mut MySqlConnection,
    expired: &Range<i64>,
) -> Result<Option<i64>, StoreError> {
    let mut ends = Vec::new();
    // The row table has either name during the switch.
    for table in [Layout::Rows.row_table(), Layout::Blocks.row_table(), BLOCKS] {
        let (months, mut rest) = (months_of(c, table).await?, expired.clone());
        while let Some((name, end)) = plan::first_expired(&months, &rest) {
            if exceeds(c, table, &format!("`{}`", name.replace('`', "``")), 0).await? {
                ends.push(*end);
                break;
            }
            rest.start = *end;
        }
    }
    Ok(ends.into_iter().min())
}

/// Creates the upcoming partitions.
pub(crate) async fn create_upcoming(c: &mut MySqlConnection, now: i64) -> Result<(), StoreError> {
    maintain(c, now, None).await.map(drop)
}

/// Creates the missing partitions and drops those entirely within `expired`. Returns the number of months dropped.
pub(crate) async fn maintain(
    c: &mut MySqlConnection,
    now: i64,
    expired: Option<&Range<i64>>,
) -> Result<u32, StoreError> {
    let layout = samples::layout(c).await?;
    let mut dropped = 0;
    for table in tables(layout) {
        // This also fills the gaps that a clock which was ahead has left. Blocks get the retained past months while
        // the table is still small, so that backfilled samples expire with their own month.
        let retained =
            expired.map(|expired| plan::calendar(if table == BLOCKS { expired.end } else { now }, now));
        let upcoming = plan::upcoming(&months_of(c, table).await?, now);
        let created = create(c, layout, table, [upcoming, retained.unwrap_or_default()].concat()).await;
        if let (Some(_), Some(expired)) = (unless_busy(created)?, expired) {
            let result =
                apply(c, table, 0, &|months| Vec::from_iter(plan::drop_expired(months, expired))).await;
            dropped = dropped.max(unless_busy(result)?.unwrap_or(0));
        }
    }
    Ok(dropped)
}

/// Creates the later partitions that another database has and this one lacks, so that each of its samples has a
/// matching partition here.
pub(crate) async fn mirror(c: &mut MySqlConnection, other: &[Month]) -> Result<(), StoreError> {
    let layout = samples::layout(c).await?;
    for table in tables(layout) {
        let wanted = plan::after_last(&months_of(c, table).await?, other.to_vec());
        create(c, layout, table, wanted).await?;
    }
    Ok(())
}

/// Gives the blocks these months, while the table is small enough to divide.
pub(crate) async fn add_to_blocks(c: &mut MySqlConnection, months: Vec<Month>) -> Result<(), StoreError> {
    create(c, Layout::Blocks, BLOCKS, months).await.map(drop)
}

/// Gives the blocks the row table's months, so that converted samples expire when their rows would have. Returns
/// `false` if the table is in use, in which case the conversion must wait.
pub(crate) async fn prepare_conversion(c: &mut MySqlConnection, now: i64) -> Result<bool, StoreError> {
    let layout = samples::layout(c).await?;
    if layout < Layout::Blocks || months_of(c, layout.row_table()).await?.len() <= 1 {
        return Ok(true);
    }
    let upcoming = plan::upcoming(&months_of(c, BLOCKS).await?, now);
    Ok(unless_busy(create(c, layout, BLOCKS, upcoming).await)?.is_some())
}

/// Returns the disk space of the row table once conversion has emptied it, by rebuilding it as one partition. A row
/// that is inserted meanwhile is copied.
pub(crate) async fn shrink_row_table(c: &mut MySqlConnection) -> Result<(), StoreError> {
    let layout = samples::layout(c).await?;
    if layout < Layout::Blocks {
        return Ok(());
    }
    let months = months_of(c, layout.row_table()).await?;
    let bytes: i64 = sqlx::query_scalar(ROW_TABLE_BYTES).fetch_one(&mut *c).await?;
    let Some(last) = months.last().filter(|_| months.len() > 1 || bytes > MAX_EMPTY_BYTES) else {
        return Ok(());
    };
    let merge_all = |months: &[Month]| Vec::from_iter(plan::reorganize(months, std::slice::from_ref(last)));
    unless_busy(apply_one(c, layout.row_table(), 0, &merge_all).await).map(drop)
}

/// Merges nearly empty partitions that end at or before `oldest` into their successors. Unlike dropping them,
/// this cannot lose a row that is inserted concurrently. Returns the number of months removed.
pub(crate) async fn merge_empty(c: &mut MySqlConnection, oldest: i64) -> Result<u32, StoreError> {
    let mut merged = 0;
    for table in tables(samples::layout(c).await?) {
        let result =
            apply(c, table, MAX_MERGE_ROWS, &|months| Vec::from_iter(plan::merge(months, oldest))).await;
        merged = merged.max(unless_busy(result)?.unwrap_or(0));
    }
    Ok(merged)
}

/// Creates the missing months of `wanted`. Blocks also get those of the row table, which itself gets new ones only while
/// it receives samples.
async fn create(
    c: &mut MySqlConnection,
    layout: Layout,
    table: &str,
    mut wanted: Vec<Month>,
) -> Result<u32, StoreError> {
    if table == BLOCKS {
        wanted.extend(months_of(c, layout.row_table()).await?);
    } else if layout != Layout::Rows {
        return Ok(0);
    }
    let max_rows = if table == BLOCKS { MAX_SPLIT_BLOCKS } else { MAX_SPLIT_ROWS };
    apply(c, table, max_rows, &|months| plan::splits(months, &wanted)).await
}

/// Returns the changes that a table with these partitions needs.
type Planner<'a> = &'a (dyn Fn(&[Month]) -> Vec<Change> + Sync);

/// Repeats [`apply_one`] until nothing is left to do. Returns the number of changes.
async fn apply(
    c: &mut MySqlConnection,
    table: &str,
    max_rows: i64,
    planner: Planner<'_>,
) -> Result<u32, StoreError> {
    let mut applied = 0;
    while apply_one(c, table, max_rows, planner).await? {
        applied += 1;
    }
    Ok(applied)
}

/// Applies the first planned change that copies at most `max_rows`. Returns whether there was one.
async fn apply_one(
    c: &mut MySqlConnection,
    table: &str,
    max_rows: i64,
    planner: Planner<'_>,
) -> Result<bool, StoreError> {
    let mut retries = 0;
    loop {
        let changes = planner(&months_of(c, table).await?);
        let Some(clause) = first_small(c, table, max_rows, changes).await? else { return Ok(retries > 0) };
        let Err(error) = alter(c, format!("ALTER TABLE {table} {clause}")).await else { return Ok(true) };
        // A reader or the server's statistics thread holds the lock briefly. The statement may have taken effect anyway.
        let is_conflict = matches!(number(&error), Some(LOCK_WAIT | DUPLICATE_PARTITION | NO_SUCH_PARTITION));
        if !is_conflict || retries >= max_retries(c).await? {
            return Err(error.into());
        }
        retries += 1;
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn first_small(
    c: &mut MySqlConnection,
    table: &str,
    max_rows: i64,
    changes: Vec<Change>,
) -> Result<Option<String>, StoreError> {
    for Change { clause, copied } in changes {
        let Some(partitions) = copied else { return Ok(Some(clause)) };
        if !exceeds(c, table, &partitions, max_rows).await? {
            return Ok(Some(clause));
        }
        tracing::info!(
            table,
            partitions,
            "partitions are too large to reorganize; their disk space is freed later"
        );
    }
    Ok(None)
}

/// Returns whether the partitions have more than `max_rows` rows. One that was dropped meanwhile has none.
async fn exceeds(
    c: &mut MySqlConnection,
    table: &str,
    partitions: &str,
    max_rows: i64,
) -> Result<bool, StoreError> {
    let sql = format!("SELECT 1 FROM {table} PARTITION ({partitions}) LIMIT 1 OFFSET {max_rows}");
    match c.fetch_optional(AssertSqlSafe(sql)).await {
        Err(error) if number(&error) == Some(UNKNOWN_PARTITION) => Ok(false),
        row => Ok(row?.is_some()),
    }
}

/// Returns `None` if the table's lock could not be acquired.
fn unless_busy<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.number() == Some(LOCK_WAIT) => {
            tracing::info!("a sample table is in use; partition maintenance is postponed until the next run");
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Returns how often a statement is retried. On MySQL, each attempt can hold up the writers for a second.
async fn max_retries(c: &mut MySqlConnection) -> Result<u32, StoreError> {
    Ok(match Dialect::detect(c).await? {
        Dialect::MariaDb => MAX_RETRIES,
        Dialect::MySql => 1,
    })
}
