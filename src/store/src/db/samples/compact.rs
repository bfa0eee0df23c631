//! The steps that move samples into blocks. Each is bounded, and complete within the caller's transaction, so an interruption
//! leaves nothing to repair.

use super::change::{Changes, Edit, combine};
use super::edit::{affected_blocks, lock, rewrite_blocks};
use super::sql::{self, Order, once};
use super::{BUCKET_MODULES, DAY_S, Layout, Sample, by_module, day_of, layout, log_table, row_table};
use crate::boxed;
use elpis_monitor::ModuleId;
use sqlx::mysql::MySqlConnection;
use std::ops::Range;

/// Maximum number of rows of the log that one step compacts.
const MAX_LOG_ROWS: usize = 1000;
/// Maximum number of rows that one step converts.
const MAX_CONVERTED_ROWS: usize = 10_000;
/// How long a day's blocks stay open after its end: until its last samples have normally been compacted.
const SEAL_AFTER_S: i64 = 2 * 3600;

const OPEN_BLOCKS: &str = "SELECT day, id_agent_module FROM tsample_block FORCE INDEX (PRIMARY) WHERE is_open=1 AND day<? \
    ORDER BY day, id_agent_module LIMIT 512";

pub(super) fn insertions(samples: Vec<(ModuleId, Sample)>) -> Changes {
    combine(by_module(samples).into_iter().map(|(module, insert)| Edit {
        module,
        remove: Vec::new(),
        insert,
    }))
}

/// Returns the first bucket from `start` on that has rows in the log.
pub(crate) async fn next_bucket(c: &mut MySqlConnection, start: u32) -> Result<Option<u32>, sqlx::Error> {
    sql::next_id(c, "tsample_log", "bucket", start.into()).await
}

/// Moves samples of these buckets from the log into blocks. Returns their number, and the bucket with which to continue.
#[boxed]
pub(crate) async fn compact_buckets(
    c: &mut MySqlConnection,
    buckets: Range<u32>,
    now: i64,
) -> Result<(u64, u32), sqlx::Error> {
    let modules: Vec<_> =
        buckets.clone().map(|bucket| ModuleId(bucket.saturating_mul(BUCKET_MODULES))).collect();
    let layout = lock(c, &modules).await?;
    let condition = format!("bucket>={} AND bucket<{}", buckets.start, buckets.end);
    let (mut samples, mut emptied) = (Vec::new(), Vec::new());
    log_table::scan(c, &condition, MAX_LOG_ROWS, &mut |mut row| {
        samples.append(&mut row.samples);
        emptied.push(row);
    })
    .await?;
    let outcome = (samples.len() as u64, emptied.get(MAX_LOG_ROWS - 1).map_or(buckets.end, |row| row.bucket));
    log_table::save(c, layout, emptied).await?;
    rewrite_blocks(c, layout, &insertions(samples), day_of(now)).await?;
    Ok(outcome)
}

/// Moves some open blocks of a past day to the sealed ones, where they fill their pages. Returns whether there were any.
#[boxed]
pub(crate) async fn seal(c: &mut MySqlConnection, now: i64) -> Result<bool, sqlx::Error> {
    let open: Vec<(i64, u32)> =
        sqlx::query_as(OPEN_BLOCKS).bind(now - DAY_S - SEAL_AFTER_S).fetch_all(&mut *c).await?;
    let Some(&(day, _)) = open.first() else { return Ok(false) };
    let modules: Vec<ModuleId> =
        open.iter().filter(|block| block.0 == day).map(|block| ModuleId(block.1)).collect();
    lock(c, &modules).await?;
    let modules = sql::module_in(&modules);
    once(format!(
        "UPDATE tsample_block FORCE INDEX (PRIMARY) SET is_open=0 WHERE is_open=1 AND day={day} AND {modules}"
    ))
    .execute(c)
    .await?;
    Ok(true)
}

/// Moves samples of modules above `after` from the row table into blocks. The rows are deleted only if the blocks read
/// back with the same samples. Returns the next value for `after` and the number of samples, or `None` if none remain.
#[boxed]
pub(crate) async fn convert(c: &mut MySqlConnection, after: u32) -> Result<Option<(u32, u64)>, sqlx::Error> {
    let layout @ (Layout::Blocks | Layout::Packed) = layout(c).await? else { return Ok(None) };
    let table = layout.row_table();
    let Some(first) = sql::next_id(c, table, "id_agent_module", u64::from(after) + 1).await? else {
        return Ok(None);
    };
    lock(c, &[ModuleId(first)]).await?;
    let mut done = first | (BUCKET_MODULES - 1);
    let condition = format!("id_agent_module BETWEEN {first} AND {done}");
    let mut rows =
        row_table::fetch(c, row_table::select(table, &condition, Order::OldestFirst, MAX_CONVERTED_ROWS))
            .await?;
    if let Some(&(module, last)) = rows.get(MAX_CONVERTED_ROWS - 1) {
        done = module.0 - 1;
        // Leave an incomplete day to the next step, because a block that grows splits its page.
        let complete = rows.partition_point(|row| (row.0, row.1.at) < (module, day_of(last.at)));
        rows.truncate(if complete > 0 { complete } else { rows.len() });
    }
    let (count, changes) = (rows.len() as u64, insertions(rows));
    rewrite_blocks(c, layout, &changes, i64::MAX).await?;
    let (stored, mut ranges) = (affected_blocks(c, &changes).await?, Vec::new());
    for (module, change) in &changes {
        let samples = stored.get(module).into_iter().flatten().flatten().flat_map(|row| row.block.iter());
        if !samples.filter(|sample| change.replaces(sample.key())).eq(change.insert.iter().copied()) {
            return Err(not_converted(module.0, "their blocks read back with other values"));
        }
        let ends = change.insert.first().zip(change.insert.last());
        ranges.extend(ends.map(|(first, last)| (*module, first.key()..=last.key())));
    }
    if row_table::delete(c, table, ranges).await? != count {
        return Err(not_converted(first, "another program changed tsample_row meanwhile"));
    }
    Ok(Some((done, count)))
}

fn not_converted(module: u32, reason: &str) -> sqlx::Error {
    let message = format!(
        "the samples of module {module} were not converted, because {reason}; they are kept for the next run"
    );
    sql::damaged(message)
}
