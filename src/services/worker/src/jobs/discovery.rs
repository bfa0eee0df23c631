//! The `discovery` job: runs the scans that are requested or due, several at a time.
//!
//! The database holds the queue. A scan that was running when the job moved to another node starts again there.

mod results;
mod scan;

use crate::job::JobError;
use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_panics::inherit;
use elpis_store::CommitError;
use elpis_store::discovery::{DISCOVERY_JOB, ScanProgress, Task};
use elpis_tasks::Next;
use futures_util::future::BoxFuture;
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const HEARTBEAT_INTERVAL_S: i64 = 10;
/// Scans continue while the database is unavailable for at most this long.
const MAX_DATABASE_OUTAGE: Duration = Duration::from_secs(60);
/// After this time a run ends as soon as no scan is running. The next one starts immediately.
const RUN_DURATION: Duration = Duration::from_secs(600);
/// Only reached if scans overlap without a break. Each scan has its own timeout.
const RUN_TIMEOUT: Duration = Duration::from_secs(30 * 86_400);
const MAX_CONCURRENT_SCANS: usize = 4;
/// Scans of more addresses than this leave one place free for smaller ones.
const MAX_SMALL_SCAN_ADDRESSES: u32 = 1_024;

pub(super) struct Discovery;

impl Job for Discovery {
    fn name(&self) -> &'static str {
        DISCOVERY_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned a job that it does not know.
        "events"
    }

    fn description(&self) -> &'static str {
        "Scans the networks of discovery tasks; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        // One connection stores results while the other records progress.
        Requirements { connections: 2, timeout: RUN_TIMEOUT }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            let (started, mut task) =
                (Instant::now(), run.tasks.start("schedule discovery scans", POLL_INTERVAL));
            let mut scheduler = Scheduler { run, tasks: JoinSet::new(), running: HashMap::new(), started: 0 };
            while started.elapsed() < RUN_DURATION || !scheduler.running.is_empty() {
                match Box::pin(scheduler.poll()).await {
                    Err(error) if is_fenced(&error) => return Err(error),
                    result => task.finish_step_or_give_up(result, MAX_DATABASE_OUTAGE).await?,
                }
            }
            Ok(format!("{} scans started", scheduler.started))
        })
    }
}

fn now(run: &RunContext) -> i64 {
    run.now_ms().div_euclid(1000)
}

fn is_fenced(error: &JobError) -> bool {
    matches!(error.downcast_ref(), Some(CommitError::Fenced))
}

/// Returns whether a scan of this many addresses may start while scans of these sizes are running.
fn has_capacity(running: &[u32], addresses: u32) -> bool {
    let large = running.iter().chain([&addresses]).filter(|count| **count > MAX_SMALL_SCAN_ADDRESSES).count();
    running.len() < MAX_CONCURRENT_SCANS && large < MAX_CONCURRENT_SCANS
}

struct RunningScan {
    addresses: u32,
    progress: watch::Receiver<ScanProgress>,
    handle: AbortHandle,
}

struct Scheduler {
    run: RunContext,
    /// Dropping it stops the scans.
    tasks: JoinSet<()>,
    /// By task ID and scan number.
    running: HashMap<(u32, u32), RunningScan>,
    started: u32,
}

impl Scheduler {
    /// Stops the scans that are no longer wanted, starts waiting ones, and records the progress.
    async fn poll(&mut self) -> Result<Next, JobError> {
        let (run, now) = (self.run.clone(), now(&self.run));
        // This precedes the read, so a scan that has ended without recording its result is started again.
        self.running.retain(|_, scan| !scan.handle.is_finished());
        while let Some(ended) = self.tasks.try_join_next() {
            if let Some(error) = ended.err().filter(tokio::task::JoinError::is_panic) {
                tracing::error!(%error, "a scan ended unexpectedly");
            }
        }
        let mut tasks = run.store.discovery_tasks().await?;
        tasks.retain(|task| task.cluster == run.cluster());
        let next = Next::interval_if(!tasks.is_empty());
        if tasks.iter().any(|task| task.is_due(now)) {
            run.store.queue_due_scans(&run.writer, run.cluster(), now).await?;
        }
        tasks.retain(|task| task.state.is_active());
        for (_, scan) in
            self.running.extract_if(|key, _| tasks.iter().all(|task| (task.id, task.scan) != *key))
        {
            scan.handle.abort();
        }
        tasks.sort_by_key(|task| task.finished_at);
        let mut updates = Vec::new();
        for task in &tasks {
            self.start_if_possible(task);
            let scan = self.running.get(&(task.id, task.scan));
            let progress = scan.map(|scan| *scan.progress.borrow()).unwrap_or_default();
            if progress != task.progress || now - task.heartbeat_at >= HEARTBEAT_INTERVAL_S {
                updates.push((task, progress));
            }
        }
        if !updates.is_empty() {
            run.store.record_scan_progress(&run.writer, &updates, now).await?;
        }
        Ok(next)
    }

    fn start_if_possible(&mut self, task: &Task) {
        let sizes: Vec<u32> = self.running.values().map(|scan| scan.addresses).collect();
        if self.running.contains_key(&(task.id, task.scan)) || !has_capacity(&sizes, task.address_count) {
            return;
        }
        let (sender, progress) = watch::channel(ScanProgress::default());
        let handle = self.tasks.spawn(inherit(scan::run(self.run.clone(), task.clone(), sender)));
        self.running
            .insert((task.id, task.scan), RunningScan { addresses: task.address_count, progress, handle });
        self.started += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_scans_leave_room_for_a_small_one() {
        assert!(has_capacity(&[65_534, 65_534, 254], 65_534));
        assert!(!has_capacity(&[65_534; 3], 65_534));
        assert!(has_capacity(&[65_534; 3], 254));
        assert!(!has_capacity(&[254; 4], 1));
    }
}
