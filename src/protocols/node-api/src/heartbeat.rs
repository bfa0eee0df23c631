//! The heartbeat that a service sends to its node daemon every 500 ms, reporting liveness, progress and
//! health.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use crate::types::{Heartbeat, ShardLoad, VERSION};
use crate::{Role, ServiceMetrics, boottime_ms};

/// Maximum number of load entries per heartbeat.
const MAX_LOAD_ENTRIES: usize = 1024;
/// Maximum length of a health error, in bytes.
const MAX_ERROR_BYTES: usize = 500;

/// Handle through which a service's components report progress and health. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    count: AtomicU64,
    rejected: AtomicU64,
    bumped_boot_ms: AtomicI64,
    /// Time without progress after which heartbeats stop; 0 disables the check.
    stall_ms: AtomicI64,
    stored: Mutex<(i64, u64)>,
    health_error: Mutex<String>,
    task_error: Mutex<String>,
    accepts_shards: AtomicBool,
    load: Mutex<BTreeMap<u16, ShardLoad>>,
    idle_jobs: Mutex<BTreeSet<String>>,
    metrics: Mutex<ServiceMetrics>,
}

impl Progress {
    /// Records one unit of work, or one iteration of the main loop.
    pub fn bump(&self) {
        self.inner.count.fetch_add(1, Ordering::Relaxed);
        self.inner.bumped_boot_ms.store(boottime_ms(), Ordering::Relaxed);
    }

    /// Enables stall detection. If the main loop does not call [`bump`](Self::bump) for this long, heartbeats
    /// stop, and the node daemon then kills the process. Only use this with a loop that also
    /// iterates when idle.
    pub fn set_stall_timeout(&self, timeout: Duration) {
        self.bump();
        let ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
        self.inner.stall_ms.store(ms, Ordering::Relaxed);
    }

    /// Sets the reason why the service is unhealthy, such as an unreachable database or a full spool disk. An
    /// empty string marks it as healthy.
    pub fn set_health_error(&self, why: impl Into<String>) {
        *self.inner.health_error.lock() = truncate_error(why.into());
    }

    /// Sets the errors of the service's failing background tasks. Self-monitoring reports them, but the service keeps its
    /// work.
    pub fn set_task_error(&self, why: String) {
        *self.inner.task_error.lock() = truncate_error(why);
    }

    /// Sets [`Heartbeat::accepts_shards`].
    pub fn set_accepts_shards(&self, accepts: bool) {
        self.inner.accepts_shards.store(accepts, Ordering::Relaxed);
    }

    /// Counts values, files or settings that were rejected.
    pub fn add_rejected(&self, number: u64) {
        self.inner.rejected.fetch_add(number, Ordering::Relaxed);
    }

    /// Records that a transaction with results was committed at this cluster time and under this map
    /// revision.
    pub fn record_stored(&self, cluster_ms: i64, revision: u64) {
        *self.inner.stored.lock() = (cluster_ms, revision);
    }

    /// Queues the load of owned shards. Each heartbeat carries up to 1,024 entries.
    pub fn report_load(&self, load: Vec<(u16, ShardLoad)>) {
        self.inner.load.lock().extend(load);
    }

    /// Adds a job to [`Heartbeat::idle_jobs`], or removes it.
    pub fn set_job_idle(&self, job: &str, is_idle: bool) {
        let mut idle_jobs = self.inner.idle_jobs.lock();
        if is_idle {
            idle_jobs.insert(job.to_owned());
        } else {
            idle_jobs.remove(job);
        }
    }

    /// Updates the metrics that the next heartbeats carry.
    pub fn update_metrics(&self, update: impl FnOnce(&mut ServiceMetrics)) {
        update(&mut self.inner.metrics.lock());
    }

    fn next_loads(&self) -> Vec<(u16, ShardLoad)> {
        let mut waiting = self.inner.load.lock();
        std::iter::from_fn(|| waiting.pop_first()).take(MAX_LOAD_ENTRIES).collect()
    }

    /// Returns the next heartbeat, or `None` while the main loop is stalled.
    pub(crate) fn next_heartbeat(&self, role: Role, incarnation: u64) -> Option<Heartbeat> {
        let stall = self.inner.stall_ms.load(Ordering::Relaxed);
        if stall > 0 && boottime_ms() - self.inner.bumped_boot_ms.load(Ordering::Relaxed) > stall {
            return None;
        }
        let (stored_ms, stored_revision) = *self.inner.stored.lock();
        Some(Heartbeat {
            version: VERSION,
            role: Some(role),
            incarnation,
            progress: self.inner.count.load(Ordering::Relaxed),
            health_error: self.inner.health_error.lock().clone(),
            task_error: self.inner.task_error.lock().clone(),
            accepts_shards: self.inner.accepts_shards.load(Ordering::Relaxed),
            stored_ms,
            stored_revision,
            shard_loads: self.next_loads(),
            idle_jobs: self.inner.idle_jobs.lock().clone(),
            refused: self.inner.rejected.load(Ordering::Relaxed),
            metrics: self.inner.metrics.lock().clone(),
        })
    }
}

fn truncate_error(mut why: String) -> String {
    why.truncate(why.floor_char_boundary(MAX_ERROR_BYTES));
    why
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_loop_stops_heartbeats() {
        let progress = Progress::default();
        assert!(progress.next_heartbeat(Role::Console, 1).is_some());
        progress.set_stall_timeout(Duration::from_secs(5));
        assert!(progress.next_heartbeat(Role::Console, 1).is_some());
        progress.inner.bumped_boot_ms.store(boottime_ms() - 6_000, Ordering::Relaxed);
        assert!(progress.next_heartbeat(Role::Console, 1).is_none());
        progress.bump();
        assert!(progress.next_heartbeat(Role::Console, 1).is_some());
    }

    #[test]
    fn load_entries_are_sent_once_across_heartbeats() {
        let progress = Progress::default();
        let load = |checks_per_s| ShardLoad { checks_per_s, values_per_s: 0.0 };
        progress.report_load((0..1_500).map(|i| (i, load(1.0))).collect());
        progress.report_load(vec![(1_400, load(7.0))]);
        let beats: Vec<_> =
            (0..3).map(|_| progress.next_heartbeat(Role::NetworkServer, 1).unwrap().shard_loads).collect();
        assert_eq!(beats.iter().map(Vec::len).collect::<Vec<_>>(), [1024, 476, 0]);
        assert!(beats[1].contains(&(1_400, load(7.0))), "the latest value wins");
    }
}
