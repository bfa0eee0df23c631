//! Reads samples from all three tables, the blocks last.

use super::block_table::{self, BY_MODULE, Stored};
use super::sql::{self, MODULES_PER_QUERY, Order, SUBQUERIES};
use super::{BUCKET_MODULES, Layout, Sample, Series, by_module, day_of, layout, log_table, row_table};
use crate::boxed;
use elpis_monitor::ModuleId;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Number of samples from the log that take about as much memory as a block.
const LOGGED_PER_ROW: usize = 100;

/// Passes the samples that the log has of these modules and times to `visit`.
async fn visit_logged(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: &Range<i64>,
    visit: &mut (dyn FnMut(ModuleId, Sample) + Send),
) -> Result<(), sqlx::Error> {
    let wanted: BTreeSet<ModuleId> = modules.iter().copied().collect();
    log_table::scan(c, &log_table::within(modules, range), usize::MAX, &mut |row| {
        for (module, sample) in row.samples {
            if range.contains(&sample.at) && wanted.contains(&module) {
                visit(module, sample);
            }
        }
    })
    .await
}

/// Merges single samples with the part of the blocks that is within `range`. The blocks are in ascending order.
fn assemble(
    samples: &[(ModuleId, Sample)],
    blocks: Vec<Stored>,
    range: &Range<i64>,
) -> BTreeMap<ModuleId, Series> {
    let mut all: BTreeMap<ModuleId, Series> = BTreeMap::new();
    for stored in blocks {
        match stored {
            Ok(row) => all.entry(row.module).or_default().push_block(row.block, range),
            Err((_, day, module, second, _)) => {
                let at = day.saturating_add(second.into()).max(range.start);
                all.entry(ModuleId(module)).or_default().damaged.insert(at);
            }
        }
    }
    all.retain(|_, series| !series.segments().is_empty() || !series.damaged.is_empty());
    for (module, samples) in by_module(samples.iter().copied()) {
        let series = all.entry(module).or_default();
        let compacted = std::mem::replace(series, Series::from_samples(&samples));
        series.merge(compacted);
    }
    all
}

/// Returns the samples of those modules that have any in `range`. `None` if they take more than `max_rows` blocks and rows
/// of the row table, or the equivalent in the log.
#[boxed]
pub(crate) async fn read(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: Range<i64>,
    max_rows: u32,
) -> Result<Option<BTreeMap<ModuleId, Series>>, sqlx::Error> {
    let layout = layout(c).await?;
    let table = row_table::in_use(c, layout).await?;
    let (mut all, mut limit) = (BTreeMap::new(), max_rows as usize + 1);
    for modules in modules.chunks(MODULES_PER_QUERY) {
        let (mut samples, mut blocks) = (Vec::new(), Vec::new());
        if let Some(table) = table {
            let condition = row_table::within(modules, &range);
            samples =
                row_table::fetch(c, row_table::select(table, &condition, Order::OldestFirst, limit)).await?;
            limit -= samples.len();
        }
        if layout != Layout::Rows && limit > 0 {
            let rows = samples.len();
            visit_logged(c, modules, &range, &mut |module, sample| {
                if samples.len() < rows + limit * LOGGED_PER_ROW {
                    samples.push((module, sample));
                }
            })
            .await?;
            limit -= (samples.len() - rows) / LOGGED_PER_ROW;
            let condition = block_table::overlapping(modules, &range);
            blocks =
                block_table::fetch(c, block_table::select(&condition, Order::OldestFirst, limit)).await?;
            limit -= blocks.len();
        }
        if limit == 0 {
            return Ok(None);
        }
        all.extend(assemble(&samples, blocks, &range));
    }
    Ok(Some(all))
}

/// Returns each module's newest sample in `range`, unless its block is damaged.
pub(crate) async fn last_each(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: Range<i64>,
) -> Result<BTreeMap<ModuleId, Sample>, sqlx::Error> {
    let newest = newest_each(c, modules, range).await?;
    Ok(newest.into_iter().filter_map(|(module, sample)| Some((module, sample?))).collect())
}

/// Returns the modules that have samples in `range`, or damaged blocks.
pub(crate) async fn owners(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: Range<i64>,
) -> Result<Vec<u32>, sqlx::Error> {
    Ok(newest_each(c, modules, range).await?.into_keys().map(|module| module.0).collect())
}

/// Like [`last_each`], with `None` for a module whose last block is damaged.
#[boxed]
pub(crate) async fn newest_each(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: Range<i64>,
) -> Result<BTreeMap<ModuleId, Option<Sample>>, sqlx::Error> {
    let layout = layout(c).await?;
    let table = row_table::in_use(c, layout).await?;
    let mut newest = BTreeMap::new();
    for modules in modules.chunks(SUBQUERIES) {
        let (mut samples, mut blocks) = (Vec::new(), Vec::new());
        if let Some(table) = table {
            let select = |module| {
                row_table::select(table, &row_table::within(&[module], &range), Order::NewestFirst, 1)
            };
            let union = sql::join(modules.iter().copied().map(select), " UNION ALL ");
            samples = row_table::fetch(c, union).await?;
        }
        if layout != Layout::Rows {
            let mut logged: BTreeMap<ModuleId, Sample> = BTreeMap::new();
            visit_logged(c, modules, &range, &mut |module, sample| {
                if logged.get(&module).is_none_or(|newest| newest.key() <= sample.key()) {
                    logged.insert(module, sample);
                }
            })
            .await?;
            samples.extend(logged);
            blocks = last_blocks(c, modules, &range).await?;
        }
        for (module, series) in assemble(&samples, blocks, &range) {
            let is_last = |sample: &Sample| series.damaged.last().is_none_or(|at| *at <= sample.at);
            newest.insert(module, series.iter().next_back().filter(is_last));
        }
    }
    Ok(newest)
}

/// Returns the time of each module's oldest sample from its own start on.
#[boxed]
pub(crate) async fn first_time_each(
    c: &mut MySqlConnection,
    starts: &BTreeMap<ModuleId, i64>,
) -> Result<BTreeMap<ModuleId, i64>, sqlx::Error> {
    let layout = layout(c).await?;
    let table = row_table::in_use(c, layout).await?;
    let mut oldest = BTreeMap::new();
    let mut visit = |module: ModuleId, sample: Sample| {
        if sample.at >= starts[&module] {
            let at = oldest.entry(module).or_insert(sample.at);
            *at = sample.at.min(*at);
        }
    };
    let range = |module: ModuleId| starts[&module]..i64::MAX;
    for modules in Vec::from_iter(starts.keys().copied()).chunks(SUBQUERIES) {
        if let Some(table) = table {
            let select = |module| {
                row_table::select(table, &row_table::within(&[module], &range(module)), Order::OldestFirst, 1)
            };
            let union = sql::join(modules.iter().copied().map(select), " UNION ALL ");
            for (module, sample) in row_table::fetch(c, union).await? {
                visit(module, sample);
            }
        }
        if layout != Layout::Rows {
            visit_logged(c, modules, &(0..i64::MAX), &mut visit).await?;
            let select = |module| {
                block_table::select(
                    &block_table::overlapping(&[module], &range(module)),
                    Order::OldestFirst,
                    1,
                )
            };
            let union = sql::join(modules.iter().copied().map(select), " UNION ALL ");
            for row in block_table::fetch(c, union).await?.into_iter().flatten() {
                row.block.iter().for_each(|sample| visit(row.module, sample));
            }
        }
    }
    Ok(oldest)
}

/// Returns each module's last block that overlaps `range`.
async fn last_blocks(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: &Range<i64>,
) -> Result<Vec<Stored>, sqlx::Error> {
    let owner = |stored: &Stored| ModuleId(block_table::key_of(stored).2);
    // Most modules have one near the end, and a list of modules is much cheaper than a subquery for each.
    let recent = range.start.max(day_of(sql::clamp(range.end) - 2 * 3600))..range.end;
    let select =
        block_table::select(&block_table::overlapping(modules, &recent), Order::OldestFirst, usize::MAX);
    let mut last = BTreeMap::new();
    for row in block_table::fetch(c, select).await? {
        last.insert(owner(&row), row);
    }
    let select =
        |module| block_table::select(&block_table::overlapping(&[module], range), Order::NewestFirst, 1);
    let union = sql::join(
        modules.iter().copied().filter(|module| !last.contains_key(module)).map(select),
        " UNION ALL ",
    );
    if !union.is_empty() && recent != *range {
        last.extend(block_table::fetch(c, union).await?.into_iter().map(|row| (owner(&row), row)));
    }
    Ok(last.into_values().collect())
}

/// Returns a module's oldest samples in `range`, in ascending order.
pub(crate) async fn first(
    c: &mut MySqlConnection,
    module: ModuleId,
    range: Range<i64>,
    limit: u32,
) -> Result<Vec<Sample>, sqlx::Error> {
    Ok(first_with_damage(c, module, range, limit).await?.0)
}

/// Like [`first`], with the starts of the damaged blocks among them, and perhaps of some later ones.
pub(crate) async fn first_with_damage(
    c: &mut MySqlConnection,
    module: ModuleId,
    range: Range<i64>,
    limit: u32,
) -> Result<(Vec<Sample>, BTreeSet<i64>), sqlx::Error> {
    let series = read_end(c, module, range, Order::OldestFirst, limit as usize).await?;
    let samples = series.iter().take(limit as usize).collect();
    Ok((samples, series.damaged))
}

/// Returns a module's newest samples in `range`, in descending order, with the starts of the damaged blocks among them,
/// and perhaps of some earlier ones.
pub(crate) async fn last(
    c: &mut MySqlConnection,
    module: ModuleId,
    range: Range<i64>,
    limit: u32,
) -> Result<(Vec<Sample>, BTreeSet<i64>), sqlx::Error> {
    let series = read_end(c, module, range, Order::NewestFirst, limit as usize).await?;
    let samples = series.iter().rev().take(limit as usize).collect();
    Ok((samples, series.damaged))
}

/// Returns a series that is complete for `limit` samples from one end.
#[boxed]
async fn read_end(
    c: &mut MySqlConnection,
    module: ModuleId,
    range: Range<i64>,
    order: Order,
    limit: usize,
) -> Result<Series, sqlx::Error> {
    let layout = layout(c).await?;
    let (mut samples, mut blocks) = (Vec::new(), Vec::new());
    if let Some(table) = row_table::in_use(c, layout).await? {
        samples = row_table::fetch(
            c,
            row_table::select(table, &row_table::within(&[module], &range), order, limit),
        )
        .await?;
    }
    if layout != Layout::Rows {
        visit_logged(c, &[module], &range, &mut |module, sample| samples.push((module, sample))).await?;
        // The number of blocks is a guess, which is too low if they are sparse.
        let (condition, mut max_blocks) = (block_table::overlapping(&[module], &range), limit / 200 + 2);
        loop {
            blocks = block_table::fetch(c, block_table::select(&condition, order, max_blocks)).await?;
            // The first block may be partly outside the range. If the last is, no more follow.
            let found: usize = blocks.iter().flatten().skip(1).map(|row| usize::from(row.block.count)).sum();
            if blocks.len() < max_blocks || found >= limit {
                break;
            }
            max_blocks *= 8;
        }
        if order == Order::NewestFirst {
            blocks.reverse();
        }
    }
    Ok(assemble(&samples, blocks, &range).remove(&module).unwrap_or_default())
}

/// Counts samples, up to `limit`. Those that are compacted meanwhile may count twice.
#[boxed]
pub(crate) async fn count(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    range: Range<i64>,
    limit: u64,
) -> Result<u64, sqlx::Error> {
    let layout = layout(c).await?;
    let (table, mut total) = (row_table::in_use(c, layout).await?, 0);
    for modules in modules.chunks(MODULES_PER_QUERY) {
        if let Some(table) = table {
            let condition = row_table::within(modules, &range);
            total += sql::count(
                c,
                format!("SELECT COUNT(*) FROM (SELECT 1 FROM {table} WHERE {condition} LIMIT {limit}) r"),
            )
            .await?;
        }
        if layout != Layout::Rows {
            visit_logged(c, modules, &range, &mut |_, _| total += 1).await?;
            let whole = block_table::contained(modules, &range);
            let counts = format!("SELECT sample_count FROM {BY_MODULE} WHERE {whole} LIMIT {limit}");
            total += sql::count(
                c,
                format!("SELECT CAST(COALESCE(SUM(sample_count), 0) AS SIGNED) FROM ({counts}) b"),
            )
            .await?;
            // A block overlaps an empty range if it has samples on both sides of it.
            let edges = [range.start, range.end]
                .map(|edge| block_table::overlapping(modules, &(edge..edge)))
                .join(" OR ");
            let edges =
                block_table::fetch(c, block_table::select(&edges, Order::OldestFirst, usize::MAX)).await?;
            total += assemble(&[], edges, &range).values().map(Series::sample_count).sum::<usize>() as u64;
        }
        if total >= limit {
            break;
        }
    }
    Ok(total.min(limit))
}

/// Returns the lowest module ID above `after` that has samples, or whose bucket has some in the log.
#[boxed]
pub(crate) async fn next_module(
    c: &mut MySqlConnection,
    after: u32,
) -> Result<Option<ModuleId>, sqlx::Error> {
    let Some(start) = after.checked_add(1) else { return Ok(None) };
    let layout = layout(c).await?;
    let mut candidates = vec![sql::next_id(c, layout.row_table(), "id_agent_module", start.into()).await?];
    if layout != Layout::Rows {
        let bucket = sql::next_id(c, "tsample_log", "bucket", (start / BUCKET_MODULES).into()).await?;
        candidates.push(bucket.map(|bucket| start.max(bucket.saturating_mul(BUCKET_MODULES))));
        candidates.push(sql::next_id(c, "tsample_block", "id_agent_module", start.into()).await?);
    }
    Ok(candidates.into_iter().flatten().min().map(ModuleId))
}
