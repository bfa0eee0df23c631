//! The sync server: fetches reports from collection points in isolated networks (docs/reference/isolated-networks.md).
//! Each remote has its own task, so one that is slow or unreachable delays no other.

mod files;
mod remote;
mod retry;

pub use remote::is_complete_report;

use crate::job::JobError;
use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_store::{SYNC_JOB, SyncRemoteRow, SyncUpdate};
use elpis_tasks::Next;
use futures_util::future::BoxFuture;
use remote::RemoteTask;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which settings are read and changed statuses are stored.
const TICK: Duration = Duration::from_secs(1);
/// Polling continues this long without the database, which covers its failover.
const DATABASE_GRACE: Duration = Duration::from_secs(30);
const PURGE_INTERVAL: Duration = Duration::from_secs(3600);
/// A run has no end: ending it would interrupt transfers. Each step in it has its own timeout.
const RUN_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

pub(super) struct SyncServer;

impl Job for SyncServer {
    fn name(&self) -> &'static str {
        SYNC_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned a job that it does not know.
        "events"
    }

    fn description(&self) -> &'static str {
        "Fetches reports from the sync remotes in isolated networks; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 1, timeout: RUN_TIMEOUT }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            let mut task = run.tasks.start("supervise the sync remotes", TICK);
            let mut supervisor = Supervisor { run, tasks: HashMap::new(), purged_at: None };
            loop {
                task.finish_step_or_give_up(supervisor.tick().await, DATABASE_GRACE).await?;
            }
        })
    }
}

/// Keeps one task running for each enabled remote, and stores what the tasks report.
struct Supervisor {
    run: RunContext,
    tasks: HashMap<u32, RemoteTask>,
    purged_at: Option<Instant>,
}

impl Supervisor {
    async fn tick(&mut self) -> Result<Next, JobError> {
        let rows = self.run.store.sync_remotes().await?;
        let mut previous = std::mem::take(&mut self.tasks);
        let mut task_for = |row: &SyncRemoteRow| {
            previous
                .remove(&row.remote.id)
                .filter(|task| task.is_current(row, &self.run))
                .unwrap_or_else(|| RemoteTask::start(row, &self.run))
        };
        self.tasks = rows
            .iter()
            .filter(|row| !row.remote.disabled)
            .map(|row| (row.remote.id, task_for(row)))
            .collect();
        drop(previous);

        let now = self.run.now_ms().div_euclid(1000);
        let updates: Vec<SyncUpdate> =
            self.tasks.values().filter_map(|task| task.pending_update(now)).collect();
        if !updates.is_empty() {
            self.run.store.save_sync_updates(&self.run.writer, &updates).await?;
        }
        for update in updates {
            if let Some(task) = self.tasks.get_mut(&update.remote) {
                task.mark_saved(update);
            }
        }
        if !rows.is_empty() && self.purged_at.is_none_or(|at| at.elapsed() > PURGE_INTERVAL) {
            self.run.store.purge_sync_records(&self.run.writer, now).await?;
            self.purged_at = Some(Instant::now());
        }
        Ok(Next::interval_if(!self.tasks.is_empty()))
    }
}
