//! Keeps Elpis's own lag out of unknown detection and the status history (docs/reference/overload.md).
//!
//! A module times out by its **horizon** instead of the clock: the time up to which Elpis has requested and
//! processed its data. While Elpis keeps up, the two are equal.

use elpis_monitor::{AgentId, ModuleState};
use elpis_node_api::{Progress, RateMeter, boottime_ms};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

/// The status history bridges skipped runs for this many intervals or seconds, whichever is longer.
const MAX_BRIDGED_INTERVALS: u32 = 20;
const MAX_BRIDGED_S: u32 = 300;
/// The agents' default interval, so that the average is steady even if they all report at once.
const AVERAGE_WINDOW_MS: i64 = 300_000;
const DAY_MS: u32 = 86_400_000;

/// Converts a lag to the size in which each module stores it.
pub(crate) fn clamp_lag(seconds: i64) -> u32 {
    u32::try_from(seconds.max(0)).unwrap_or(u32::MAX)
}

/// Returns the seconds by which a check's run for `slot` is later than one interval after its previous run.
pub(crate) fn skipped_s(state: &ModuleState, slot: i64, interval_s: u32) -> u32 {
    if state.last_slot == 0 { 0 } else { clamp_lag(slot - state.last_slot - i64::from(interval_s)) }
}

/// Returns the horizon of a check whose runs since its last sample were late by `skipped_s` in total. It takes as many
/// failed runs to make the check unknown as it would without the delay.
pub(crate) fn check_horizon(state: &ModuleState, interval_s: u32, skipped_s: u32) -> i64 {
    state.last_slot + i64::from(interval_s) - i64::from(skipped_s)
}

/// Makes the sample in `state` valid for `skipped_s` longer, so that the status history records no gap for a stretched
/// interval. Call it only on a state that is about to be replaced. `intervals` is the setting `unknown_interval`.
pub(crate) fn bridge_skipped_runs(state: &mut ModuleState, interval_s: u32, skipped_s: u32, intervals: u32) {
    if (1..=MAX_BRIDGED_S.max(interval_s.saturating_mul(MAX_BRIDGED_INTERVALS))).contains(&skipped_s) {
        let extension_s = skipped_s.div_ceil(intervals.max(1));
        state.current_interval = state.current_interval.max(interval_s).saturating_add(extension_s);
    }
}

/// How far a lane has processed the spool.
#[derive(Debug)]
pub(crate) struct SpoolPosition {
    /// When the spool was last searched for new reports.
    pub(crate) listed_at: Instant,
    /// The receive time of the oldest uncommitted report of each shard that has one (cluster time, Unix milliseconds).
    /// Deferred reports and isolated unreadable ones do not count.
    pub(crate) oldest_ms: HashMap<u16, i64>,
    /// The receive time of the oldest uncommitted deferred report of each agent that has one.
    pub(crate) deferred_ms: HashMap<AgentId, i64>,
}

impl SpoolPosition {
    /// Returns the time before which all reports of an agent in `shard` are committed, in Unix seconds.
    pub(crate) fn horizon(&self, shard: u16, agent: AgentId, now: i64) -> i64 {
        let listed = now.saturating_sub_unsigned(self.listed_at.elapsed().as_secs());
        let oldest_ms = self.oldest_ms.get(&shard).into_iter().chain(self.deferred_ms.get(&agent));
        oldest_ms.map(|ms| ms.div_euclid(1000)).fold(listed, i64::min)
    }

    /// Returns the age of the oldest uncommitted report, in milliseconds.
    pub(crate) fn lag_ms(&self, now_ms: i64) -> u64 {
        let oldest_ms = self.oldest_ms.values().chain(self.deferred_ms.values()).min();
        oldest_ms.map_or(0, |oldest_ms| u64::try_from(now_ms.saturating_sub(*oldest_ms)).unwrap_or(0))
    }
}

/// Combines the lanes' progress in the spool into the metrics of the process.
#[derive(Debug, Default)]
pub(crate) struct SpoolMetrics(Mutex<Totals>);

#[derive(Debug, Default)]
struct Totals {
    lag_ms: BTreeMap<u16, u64>,
    committed: u64,
    rate: RateMeter,
    average: RateMeter<AVERAGE_WINDOW_MS>,
}

impl SpoolMetrics {
    /// Counts spooled reports that have been committed.
    pub(crate) fn count_committed(&self, reports: usize) {
        self.0.lock().committed += reports as u64;
    }

    /// Records a lane's lag, and updates the metrics.
    pub(crate) fn publish(&self, lane: u16, lag_ms: u64, progress: &Progress) {
        let totals = &mut *self.0.lock();
        totals.lag_ms.insert(lane, lag_ms);
        progress.update_metrics(|metrics| {
            metrics.lag_ms = totals.lag_ms.values().max().copied();
            metrics.completed_per_s =
                totals.rate.update(boottime_ms(), totals.committed).map(i32::unsigned_abs);
            metrics.work_per_day =
                totals.average.update_per(DAY_MS, boottime_ms(), totals.committed).map(i64::unsigned_abs);
        });
    }
}
