//! Stores, replaces and deletes samples, within the caller's transaction.

use super::block_table::{self, Stored};
use super::change::{Changes, Edit, Rewrite, combine, storable};
use super::layout::locked_layout;
use super::sql::{self, MODULES_PER_QUERY, Order, RANGES_PER_QUERY, once};
use super::{BUCKET_MODULES, DAY_S, Layout, Sample, bucket_of, day_of, log_table, row_table, sort_unique_by};
use crate::boxed;
use crate::db::bulk::Bulk;
use crate::db::keep_alive::KeepAlive;
use elpis_monitor::ModuleId;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A module with this many samples in one batch bypasses the log, which an import would otherwise inflate.
const MIN_DIRECT_SAMPLES: usize = 48;

pub(super) const LOCK: Bulk = Bulk {
    head: "INSERT INTO tsample_lock (bucket) VALUES ",
    row: "(?)",
    tail: " ON DUPLICATE KEY UPDATE bucket=bucket",
    idempotent: true,
};

/// The result of [`delete`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deleted {
    pub(crate) samples: u64,
    pub(crate) has_more: bool,
}

/// Keeps others from changing or moving the stored samples of these modules. New ones can still be appended. The row
/// layout has no such lock.
#[boxed]
pub(crate) async fn lock(c: &mut MySqlConnection, modules: &[ModuleId]) -> Result<Layout, sqlx::Error> {
    let layout = locked_layout(c).await?;
    if layout != Layout::Rows {
        let buckets = Vec::from_iter(modules.iter().copied().map(bucket_of).collect::<BTreeSet<_>>());
        LOCK.run(c, &buckets, |_| 4, |q, bucket| q.add(*bucket)).await?;
    }
    Ok(layout)
}

/// Applies `edits` to the stored samples, then stores `new`, whose keys must be unused.
#[boxed]
pub(crate) async fn write(
    c: &mut MySqlConnection,
    new: &[(ModuleId, Sample)],
    mut edits: Vec<Edit>,
) -> Result<(), sqlx::Error> {
    if new.is_empty() && edits.is_empty() {
        return Ok(());
    }
    let mut new: Vec<_> = new.iter().map(|(module, sample)| (*module, storable(*sample))).collect();
    sort_unique_by(&mut new, |(module, sample)| (*module, sample.key()));
    let mut appended = Vec::with_capacity(new.len());
    for run in new.chunk_by(|a, b| a.0 == b.0) {
        if run.len() >= MIN_DIRECT_SAMPLES {
            let insert = run.iter().map(|(_, sample)| *sample).collect();
            edits.push(Edit { module: run[0].0, remove: Vec::new(), insert });
        } else {
            appended.extend_from_slice(run);
        }
    }
    let changes = combine(edits);
    let layout = lock(c, &Vec::from_iter(changes.keys().copied())).await?;
    apply(c, layout, &changes).await?;
    match layout {
        Layout::Rows => row_table::upsert(c, &appended).await,
        _ => log_table::append(c, layout, appended).await,
    }
}

/// Applies edits, and returns the number of samples that they removed without counting replaced ones.
#[boxed]
pub(crate) async fn edit(c: &mut MySqlConnection, edits: Vec<Edit>) -> Result<u64, sqlx::Error> {
    let changes = combine(edits);
    let layout = lock(c, &Vec::from_iter(changes.keys().copied())).await?;
    apply(c, layout, &changes).await
}

/// Stores samples directly in blocks. The layout must have blocks, and no other table may have their keys.
#[boxed]
pub(crate) async fn backfill(
    c: &mut MySqlConnection,
    new: Vec<(ModuleId, Sample)>,
) -> Result<(), sqlx::Error> {
    let changes = super::compact::insertions(new);
    let layout = lock(c, &Vec::from_iter(changes.keys().copied())).await?;
    rewrite_blocks(c, layout, &changes, i64::MAX).await.map(drop)
}

/// Deletes the samples in `range`, but stops after `max_rows` blocks and rows of the row table.
#[boxed]
pub(crate) async fn delete(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: Range<i64>,
    max_rows: u32,
) -> Result<Deleted, sqlx::Error> {
    let layout = lock(c, modules).await?;
    let table = row_table::in_use(c, layout).await?;
    let (mut samples, mut limit) = (0, max_rows);
    for modules in modules.chunks(MODULES_PER_QUERY) {
        if let Some(table) = table {
            let query = once(format!(
                "DELETE FROM {table} WHERE {} LIMIT {limit}",
                row_table::within(modules, &range)
            ));
            let rows = query.execute(&mut *c).await?.rows_affected();
            (samples, limit) = (samples + rows, limit - rows as u32);
        }
        if layout != Layout::Rows {
            let whole = block_table::list(c, &block_table::contained(modules, &range), limit).await?;
            let (keys, counts): (Vec<_>, Vec<u16>) = whole.into_iter().unzip();
            block_table::delete(c, &keys).await?;
            (samples, limit) =
                (samples + counts.into_iter().map(u64::from).sum::<u64>(), limit - keys.len() as u32);
        }
        if limit == 0 {
            return Ok(Deleted { samples, has_more: true });
        }
        if layout != Layout::Rows {
            let (from, to) = sql::bounds(&range);
            let edit =
                |module| Edit { module, remove: vec![(from, 0)..=(to - 1, u16::MAX)], insert: Vec::new() };
            let changes = combine(modules.iter().copied().map(edit));
            samples += remove_logged(c, layout, &changes).await?
                + rewrite_blocks(c, layout, &changes, i64::MAX).await?;
        }
    }
    Ok(Deleted { samples, has_more: false })
}

#[boxed]
async fn apply(c: &mut MySqlConnection, layout: Layout, changes: &Changes) -> Result<u64, sqlx::Error> {
    if changes.is_empty() {
        return Ok(0);
    }
    let mut removed = 0;
    if let Some(table) = row_table::in_use(c, layout).await? {
        let (mut ranges, mut inserted) = (Vec::new(), Vec::new());
        for (module, change) in changes {
            ranges.extend(change.remove.iter().map(|range| (*module, range.clone())));
            inserted.extend(change.insert.iter().map(|sample| (*module, *sample)));
        }
        removed = row_table::delete(c, table, ranges).await?;
        if layout == Layout::Rows {
            row_table::upsert(c, &inserted).await?;
            return Ok(removed);
        }
        let replaced =
            inserted.into_iter().map(|(module, sample)| (module, sample.key()..=sample.key())).collect();
        row_table::delete(c, table, replaced).await?;
    }
    Ok(removed
        + remove_logged(c, layout, changes).await?
        + rewrite_blocks(c, layout, changes, i64::MAX).await?)
}

/// Takes removed and replaced samples out of the log, and returns the number of the former.
async fn remove_logged(
    c: &mut MySqlConnection,
    layout: Layout,
    changes: &Changes,
) -> Result<u64, sqlx::Error> {
    let mut conditions = BTreeSet::new();
    for (module, change) in changes {
        conditions.extend(change.spans().iter().map(|span| log_table::within(&[*module], span)));
    }
    let mut removed = 0;
    for conditions in Vec::from_iter(conditions).chunks(RANGES_PER_QUERY) {
        let mut changed = Vec::new();
        log_table::scan(c, &conditions.join(" OR "), usize::MAX, &mut |mut row| {
            let count = row.samples.len();
            row.samples.retain(|(module, sample)| {
                let Some(change) = changes.get(module) else { return true };
                let is_removed = change.removes(sample.key());
                removed += u64::from(is_removed);
                !is_removed && !change.replaces(sample.key())
            });
            if row.samples.len() < count {
                changed.push(row);
            }
        })
        .await?;
        log_table::save(c, layout, changed).await?;
    }
    Ok(removed)
}

/// Reads the blocks that the changes affect, in ascending order.
pub(super) async fn affected_blocks(
    c: &mut MySqlConnection,
    changes: &Changes,
) -> Result<BTreeMap<ModuleId, Vec<Stored>>, sqlx::Error> {
    // The server tests each row against all conditions, so modules with similar spans share one.
    let mut by_span: BTreeMap<(i64, i64), Vec<ModuleId>> = BTreeMap::new();
    for (module, change) in changes {
        for span in change.spans() {
            let hour = span.start - span.start.rem_euclid(3600);
            by_span.entry((hour, day_of(span.end - 1) + DAY_S)).or_default().push(*module);
        }
    }
    let mut conditions = Vec::new();
    for ((from, to), modules) in by_span {
        let lists = modules.chunks(BUCKET_MODULES as usize);
        conditions.extend(lists.map(|modules| block_table::affected(modules, &(from..to))));
    }
    let mut blocks: BTreeMap<ModuleId, Vec<Stored>> = BTreeMap::new();
    for conditions in conditions.chunks(MODULES_PER_QUERY / BUCKET_MODULES as usize) {
        let select = block_table::select(&conditions.join(" OR "), Order::OldestFirst, usize::MAX);
        for row in block_table::fetch(c, select).await? {
            blocks.entry(ModuleId(block_table::key_of(&row).2)).or_default().push(row);
        }
    }
    Ok(blocks)
}

/// Applies changes to the blocks, and returns the number of samples removed. The days from `open_from` on will still grow.
#[boxed]
pub(super) async fn rewrite_blocks(
    c: &mut MySqlConnection,
    layout: Layout,
    changes: &Changes,
    open_from: i64,
) -> Result<u64, sqlx::Error> {
    let mut stored = affected_blocks(c, changes).await?;
    let (mut rewrite, mut keep_alive) = (Rewrite::default(), KeepAlive::start());
    for (module, change) in changes {
        rewrite.add(*module, change, stored.remove(module).unwrap_or_default(), open_from, layout);
        keep_alive.tick(c).await?;
    }
    block_table::delete(c, &rewrite.delete).await?;
    block_table::upsert(c, rewrite.upsert).await?;
    Ok(rewrite.removed_samples)
}
