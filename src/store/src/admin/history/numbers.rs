//! The archiver's access to numeric samples, in either database and any layout. Batches end where blocks do, so that each
//! block is written and deleted once.

use super::archiver::{Batch, MODULE_RANGE, Sample, SampleKey};
use super::plan::start_of_day;
use crate::db::samples::{self, Edit, Series};
use elpis_monitor::{ModuleId, Value};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};

/// Number of samples in a full block.
const BLOCK_SAMPLES: usize = 512;
/// Number of rows or blocks that a lookup may read in addition to two for each sample.
const LOOKUP_MARGIN: u32 = 1000;

fn keyed(module: ModuleId, sample: samples::Sample) -> Sample {
    ((module.0, sample.at, sample.n), Value::Number(sample.value))
}

fn flatten(all: &BTreeMap<ModuleId, Series>) -> impl Iterator<Item = Sample> {
    all.iter().flat_map(|(module, series)| series.iter().map(|sample| keyed(*module, sample)))
}

/// Returns how many of these ascending keys fill whole blocks: at most `limit`, unless the first block is larger.
/// Performs no I/O.
pub(super) fn whole_blocks(keys: &[SampleKey], limit: usize) -> usize {
    let days = keys.chunk_by(|a, b| a.0 == b.0 && start_of_day(a.1) == start_of_day(b.1));
    let mut count = 0;
    for block in days.flat_map(|day| day.chunks(BLOCK_SAMPLES)) {
        if count > 0 && count + block.len() > limit {
            break;
        }
        count += block.len();
    }
    count
}

/// Reads the samples before `cutoff` of `first` and the following modules. `width` is the number of modules to ask for,
/// and adapts to how many fit into a batch.
pub(super) async fn read_modules(
    c: &mut MySqlConnection,
    first: u32,
    width: &mut u32,
    cutoff: i64,
    batch_size: u32,
) -> Result<Batch, sqlx::Error> {
    while *width > 1 {
        let last = first.saturating_add(*width - 1);
        let modules: Vec<ModuleId> = (first..=last).map(ModuleId).collect();
        let Some(all) = samples::read(c, &modules, i64::MIN..cutoff, batch_size).await? else {
            *width /= 2;
            continue;
        };
        let rows: Vec<Sample> = flatten(&all).take(batch_size as usize).collect();
        let batch = Batch::of_modules(rows, batch_size, last);
        let used = batch.last_module - first + 1;
        *width = (used + used / 4 + 1).min(MODULE_RANGE);
        return match batch.has_more {
            true => read_module(c, batch.last_module, None, cutoff, batch_size).await,
            false => Ok(batch),
        };
    }
    let batch = read_module(c, first, None, cutoff, batch_size).await?;
    *width += u32::from(!batch.has_more);
    Ok(batch)
}

/// Reads a module's next samples before `cutoff`.
pub(super) async fn read_module(
    c: &mut MySqlConnection,
    module: u32,
    after: Option<SampleKey>,
    cutoff: i64,
    batch_size: u32,
) -> Result<Batch, sqlx::Error> {
    let (from, max_skipped) = after.map_or((i64::MIN, 0), |(_, at, n)| (at, u32::from(n) + 1));
    // One further sample shows whether the last block is complete.
    let limit = max_skipped + batch_size.max(BLOCK_SAMPLES as u32) + 1;
    let found = samples::first(c, ModuleId(module), from..cutoff, limit).await?;
    let mut rows: Vec<Sample> = found
        .into_iter()
        .map(|sample| keyed(ModuleId(module), sample))
        .filter(|row| Some(row.0) > after)
        .collect();
    let keys: Vec<SampleKey> = rows.iter().map(|row| row.0).collect();
    rows.truncate(whole_blocks(&keys, batch_size as usize));
    Ok(Batch { has_more: rows.len() < keys.len(), rows, last_module: module })
}

/// Returns all samples that have the module and the second of one of these keys.
pub(super) async fn in_same_seconds(
    c: &mut MySqlConnection,
    keys: &[SampleKey],
) -> Result<Vec<Sample>, sqlx::Error> {
    let mut seconds: Vec<(i64, u32)> = keys.iter().map(|key| (key.1, key.0)).collect();
    seconds.sort_unstable();
    let (mut found, mut pending) = (Vec::new(), vec![seconds.as_slice()]);
    while let Some(part) = pending.pop() {
        let (Some(&(from, _)), Some(&(to, _))) = (part.first(), part.last()) else { continue };
        let modules = Vec::from_iter(part.iter().map(|second| ModuleId(second.1)).collect::<BTreeSet<_>>());
        // A single second cannot be divided, but its ordinals limit it.
        let max_rows = if from == to { u32::MAX } else { 2 * part.len() as u32 + LOOKUP_MARGIN };
        if let Some(all) = samples::read(c, &modules, from..to + 1, max_rows).await? {
            found.extend(flatten(&all).filter(|row| part.binary_search(&(row.0.1, row.0.0)).is_ok()));
        } else {
            // Years of archived samples can lie between a late sample and the others.
            let (earlier, later) =
                part.split_at(part.partition_point(|second| second.0 - from <= (to - from) / 2));
            pending.extend([earlier, later]);
        }
    }
    Ok(found)
}

/// Stores numeric samples, bypassing the log.
pub(super) async fn insert(c: &mut MySqlConnection, rows: &[&Sample]) -> Result<(), sqlx::Error> {
    let stored = |row: &&Sample| match **row {
        ((_, at, n), Value::Number(value)) => Some(samples::Sample { at, n, value }),
        (_, Value::Text(_)) => None,
    };
    let mut edits = Vec::new();
    for rows in rows.chunk_by(|a, b| a.0.0 == b.0.0) {
        let insert = rows.iter().filter_map(stored).collect();
        edits.push(Edit { module: ModuleId(rows[0].0.0), remove: Vec::new(), insert });
    }
    samples::edit(c, edits).await.map(drop)
}

/// Deletes exactly these samples, and returns their number. A range could include a late sample that has just arrived.
pub(super) async fn delete(c: &mut MySqlConnection, keys: &[SampleKey]) -> Result<u64, sqlx::Error> {
    let mut edits = Vec::new();
    for keys in keys.chunk_by(|a, b| a.0 == b.0) {
        let remove = keys.iter().map(|&(_, at, n)| (at, n)..=(at, n)).collect();
        edits.push(Edit { module: ModuleId(keys[0].0), remove, insert: Vec::new() });
    }
    samples::edit(c, edits).await
}
