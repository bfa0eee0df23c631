//! Streams the samples of many numeric modules into calculations, one bounded slice at a time. No connection is held
//! while a slice is decoded.

use super::archived_value_may_last;
use super::losses::WithLosses;
use super::slices::{MAX_MODULES, Slices};
use crate::admin::history::{PartialResult, TOTAL_TIMEOUT, query_history};
use crate::admin::lost_samples;
use crate::db::pool::{QUERY_TIMEOUT, read};
use crate::db::samples::{self, Sample, Segment, Series};
use crate::{SampleReader, Store, StoreError, boxed};
use elpis_monitor::{Module, ModuleId, SampleRun, SampleSink};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of blocks or single rows that one slice reads from a database.
const MAX_SLICE_ROWS: u32 = 10_000;
/// The number of samples after which a module is not read further: over a year at one per second.
const MAX_MODULE_SAMPLES: u64 = 40_000_000;
/// How many samples in a block take as long to read as one outside it.
const UNCOMPACTED_WEIGHT: u64 = 10;

/// The times after which a scan starts no further query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanLimits {
    pub(crate) total: Duration,
    /// The share of the history database; `None` = archived samples are not read.
    pub(crate) history: Option<Duration>,
}

/// A calculation that has received a module's samples.
#[derive(Debug)]
pub struct Scanned<S> {
    /// The calculation.
    pub sink: S,
    /// Whether there were too many samples, so that the latest ones are missing.
    pub truncated: bool,
    /// Whether samples are missing because their block is damaged.
    pub is_damaged: bool,
    /// Whether samples are missing because their damaged block was discarded.
    pub is_discarded: bool,
}

/// Each module's last sample before a range; `None` = its block is damaged.
pub(crate) type Carried = BTreeMap<ModuleId, Option<Sample>>;

/// The error for a truncated scan whose caller has no use for a partial result.
pub(crate) fn scan_timeout() -> StoreError {
    StoreError::Timeout { seconds: QUERY_TIMEOUT.as_secs(), activity: "reading samples" }
}

/// The progress of one module.
struct Target<S> {
    module: ModuleId,
    /// The position in the caller's list.
    position: usize,
    sink: WithLosses<S>,
    weight: u64,
    is_complete: bool,
    is_damaged: bool,
}

type SeriesByModule = BTreeMap<ModuleId, Series>;

/// Reads slices from both databases.
struct Source<'a> {
    store: &'a Store,
    history_time_left: Option<Duration>,
    history_unavailable: bool,
}

impl Source<'_> {
    /// Returns the samples in the main and in the history database; `None` = the slice is too large.
    #[boxed]
    async fn read(
        &mut self,
        ids: &[ModuleId],
        range: &Range<i64>,
    ) -> Result<Option<[SeriesByModule; 2]>, StoreError> {
        let main = read!(self.store, "reading samples", |c| {
            Ok(samples::read(c, ids, range.clone(), MAX_SLICE_ROWS).await?)
        })?;
        let Some(main) = main else { return Ok(None) };
        let Some(time_left) = self.history_time_left.filter(|_| !self.history_unavailable) else {
            return Ok(Some([main, BTreeMap::new()]));
        };
        let boundary = self.store.sample_boundary(false).await?;
        if range.start.max(0) >= boundary.archived_before {
            return Ok(Some([main, BTreeMap::new()]));
        }
        let started = Instant::now();
        let response = if time_left.is_zero() {
            let error = StoreError::Timeout {
                seconds: TOTAL_TIMEOUT.as_secs(),
                activity: "reading archived samples",
            };
            self.store.mark_history_unreachable(&boundary, &error).await;
            None
        } else {
            query_history!(self.store, &boundary, |c| Ok(samples::read(
                c,
                ids,
                range.clone(),
                MAX_SLICE_ROWS
            )
            .await?))
        };
        self.history_time_left = Some(time_left.saturating_sub(started.elapsed()));
        self.history_unavailable = response.is_none();
        Ok(response.unwrap_or(Some(BTreeMap::new())).map(|archived| [main, archived]))
    }
}

/// Passes a series to a sink, and returns its weight. A block is decoded only if its summary does not suffice.
fn feed(series: &Series, sink: &mut dyn SampleSink) -> u64 {
    let (mut weight, mut damaged) = (0, series.damaged.iter().peekable());
    for segment in series.segments() {
        if damaged.peek().is_some_and(|at| segment.iter().next_back().is_some_and(|last| **at <= last.at)) {
            for sample in segment.iter() {
                while let Some(at) = damaged.next_if(|at| **at <= sample.at) {
                    sink.interrupt(*at);
                }
                sink.push(sample.at, sample.value);
            }
            continue;
        }
        match segment {
            Segment::Block(block) => {
                let summary = block.summary();
                weight += summary.map_or_else(|| block.iter().count() as u64, |summary| summary.count.into());
                let run = summary.map(|summary| SampleRun {
                    first: (summary.first.at, summary.first.value),
                    last: (summary.last.at, summary.last.value),
                    min: summary.min,
                    max: summary.max,
                    weighted_sum: summary.weighted_sum,
                });
                if !run.is_some_and(|run| sink.push_run(&run)) {
                    block.iter().for_each(|sample| sink.push(sample.at, sample.value));
                }
            }
            Segment::Samples(samples) => {
                weight += samples.len() as u64 * UNCOMPACTED_WEIGHT;
                samples.iter().for_each(|sample| sink.push(sample.at, sample.value));
            }
        }
    }
    damaged.for_each(|at| sink.interrupt(*at));
    weight
}

/// Passes a slice's samples to the targets at `positions`, outside the async threads.
async fn feed_slice<S: SampleSink + Send + 'static>(
    mut targets: Vec<Target<S>>,
    positions: Range<usize>,
    [mut main, mut archived]: [SeriesByModule; 2],
) -> Result<Vec<Target<S>>, StoreError> {
    let task = tokio::task::spawn_blocking(move || {
        for same_module in targets[positions].chunk_by_mut(|a, b| a.module == b.module) {
            let module = same_module[0].module;
            let mut series = main.remove(&module).unwrap_or_default();
            if let Some(archived) = archived.remove(&module) {
                series.merge(archived);
            }
            for target in same_module {
                target.weight += feed(&series, &mut target.sink);
                target.is_damaged |= !series.damaged.is_empty();
            }
        }
        targets
    });
    task.await.map_err(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(_) => sqlx::Error::PoolClosed.into(),
    })
}

fn distinct(ids: impl Iterator<Item = ModuleId>) -> Vec<ModuleId> {
    BTreeSet::from_iter(ids).into_iter().collect()
}

impl SampleReader<'_> {
    /// Passes each module's samples in `range` to its sink, and returns the sinks in the same order. They begin with the
    /// samples in `carried`. A damaged or discarded block interrupts the value, also if it precedes the range.
    pub(crate) async fn scan<S: SampleSink + Send + 'static>(
        &self,
        sinks: Vec<(ModuleId, S)>,
        carried: &Carried,
        range: Range<i64>,
        limits: ScanLimits,
    ) -> PartialResult<Vec<Scanned<S>>> {
        let ids = distinct(sinks.iter().map(|sink| sink.0));
        let (losses, no_losses) = (self.losses(&ids).await?, BTreeSet::new());
        let mut targets = Vec::with_capacity(sinks.len());
        for (position, (module, sink)) in sinks.into_iter().enumerate() {
            let carried_at = carried.get(&module).copied().flatten().map(|sample| sample.at);
            let mut sink =
                WithLosses::new(sink, losses.get(&module).unwrap_or(&no_losses), carried_at, &range);
            let is_damaged = carried.get(&module) == Some(&None);
            if is_damaged {
                sink.interrupt(range.start);
            }
            targets.push(Target {
                module,
                position,
                sink,
                weight: 0,
                is_complete: range.is_empty(),
                is_damaged,
            });
        }
        // Modules with adjacent IDs are stored together.
        targets.sort_by_key(|target| target.module);
        let mut source =
            Source { store: self.0, history_time_left: limits.history, history_unavailable: false };
        let (mut slices, started) = (Slices::new(targets.len(), range.clone()), Instant::now());
        while let Some(slice) = slices.current()
            && started.elapsed() < limits.total
        {
            let ids = distinct(targets[slice.modules.clone()].iter().map(|target| target.module));
            let Some(found) = source.read(&ids, &slice.range).await? else {
                if !slices.shrink(&slice) {
                    slices.skip_modules(&slice);
                }
                continue;
            };
            targets = feed_slice(targets, slice.modules.clone(), found).await?;
            slices.advance(&slice);
            for target in &mut targets[slice.modules.clone()] {
                target.is_complete = slice.range.end == range.end && !target.sink.has_overflowed();
                if target.weight > MAX_MODULE_SAMPLES || target.sink.has_overflowed() {
                    slices.skip_modules(&slice);
                }
            }
        }
        targets.sort_by_key(|target| target.position);
        let scanned = targets.into_iter().map(|target| {
            let (sink, is_discarded) = target.sink.finish();
            Scanned { sink, truncated: !target.is_complete, is_damaged: target.is_damaged, is_discarded }
        });
        Ok((scanned.collect(), source.history_unavailable))
    }

    /// Returns the starts of the modules' discarded blocks.
    #[boxed]
    pub(super) async fn losses(&self, modules: &[ModuleId]) -> Result<lost_samples::Losses, StoreError> {
        read!(self.0, "reading lost samples", |c| Ok(lost_samples::load(c, modules).await?))
    }

    /// Returns each module's last sample in `range` that is in the main database.
    #[boxed]
    pub(crate) async fn last_unarchived(
        &self,
        modules: &[ModuleId],
        range: Range<i64>,
    ) -> Result<Carried, StoreError> {
        let (ids, mut found) = (distinct(modules.iter().copied()), BTreeMap::new());
        for batch in ids.chunks(MAX_MODULES) {
            let last =
                read!(self.0, "reading samples", |c| Ok(
                    samples::newest_each(c, batch, range.clone()).await?
                ))?;
            found.extend(last);
        }
        Ok(found)
    }

    /// Returns each module's last sample in `range`, which is its value at the end of the range.
    #[boxed]
    pub(crate) async fn carried_samples(
        &self,
        modules: &[&Module],
        range: Range<i64>,
    ) -> PartialResult<Carried> {
        let mut ids = distinct(modules.iter().map(|module| module.id));
        let mut found = self.last_unarchived(&ids, range.clone()).await?;
        let boundary = self.0.sample_boundary(false).await?;
        ids.retain(|id| {
            let since = found.get(id).map_or(Some(range.start), |sample| sample.map(|sample| sample.at));
            since.is_some_and(|at| at.max(0) < boundary.archived_before)
        });
        for batch in ids.chunks(MAX_MODULES) {
            let Some(archived) =
                query_history!(self.0, &boundary, |c| Ok(
                    samples::newest_each(c, batch, range.clone()).await?
                ))
            else {
                let is_missing = modules.iter().any(|module| {
                    ids.binary_search(&module.id).is_ok()
                        && archived_value_may_last(module, boundary.archived_before, range.end)
                });
                return Ok((found, is_missing));
            };
            for (id, sample) in archived {
                // The main database may still have the samples of a damaged block in the archive.
                let key = |sample: &Option<Sample>| sample.as_ref().map(Sample::key);
                if found.get(&id).is_none_or(|main| key(main) < key(&sample)) {
                    found.insert(id, sample);
                }
            }
        }
        Ok((found, false))
    }

    /// Passes each numeric module's samples to the sink at the same position: the last one before `period`, regardless
    /// of its age, then those in it. Also returns whether the oldest are missing because the history database is
    /// unreachable.
    #[boxed]
    pub async fn scan_period<S: SampleSink + Send + 'static>(
        &self,
        modules: &[&Module],
        sinks: Vec<S>,
        period: Range<i64>,
    ) -> PartialResult<Vec<Scanned<S>>> {
        let (carried, carried_unavailable) = self.carried_samples(modules, i64::MIN..period.start).await?;
        let mut sinks: Vec<_> = modules.iter().map(|module| module.id).zip(sinks).collect();
        for (id, sink) in &mut sinks {
            if let Some(Some(sample)) = carried.get(id) {
                sink.push(sample.at, sample.value);
            }
        }
        // Reports have their own time limits.
        let limits = ScanLimits { total: Duration::MAX, history: Some(TOTAL_TIMEOUT * sinks.len() as u32) };
        let (scanned, history_unavailable) = self.scan(sinks, &carried, period, limits).await?;
        Ok((scanned, history_unavailable || carried_unavailable))
    }
}
