//! Cluster-wide jobs that run on one node at a time, such as the purge of old rows.
//!
//! Three inputs control a job: the cluster map (which jobs are assigned to this node), the lease (until when
//! they may run), and `tjob` (the last run and any manual request). Each assigned job has a task that asks
//! `schedule.rs` (pure) whether to run or wait, and calls [`Job::run`] under the job's fence.
//!
//! To add a job, add a file in `jobs` and a line in [`jobs::all`]. Also add its name to the leader's list
//! (`JOBS` in the `leader` module of `elpis_cluster_core`), unless it shares another job's
//! [`Job::assignment`].
//!
//! Raft assigns each job to a node, and increments the job's epoch when it reassigns the job. The new node
//! first writes that epoch to the fence row, so any later write by the previous node is rejected.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[cfg(panic = "abort")]
compile_error!("a panic in a job must not stop notifications; build with a profile that unwinds");

mod database;
mod health;
mod job;
pub mod jobs;
mod runner;
mod schedule;
mod trap_intake;

pub use job::{Job, JobResult, NodeContext, Requirements, RunContext};
pub use schedule::Schedule;

use database::Database;
use elpis_node_api::{NodeApiError, NodeClient, Role};
use elpis_store::Writer;
use elpis_tasks::Tasks;
use health::WorkerHealth;
use runner::{JobHandle, JobRunner};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Interval between checks of whether the lease is valid.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The main loop counts as hung if it makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs those of `jobs` that the cluster assigns to this node, until `stop` is cancelled.
///
/// # Errors
/// If the node daemon does not respond, or another process registers as this node's worker.
pub async fn run(
    socket: &Path,
    jobs: Vec<Arc<dyn Job>>,
    stop: CancellationToken,
) -> Result<(), NodeApiError> {
    let Some(link) = stop.run_until_cancelled(NodeClient::connect(socket, Role::Worker)).await else {
        return Ok(());
    };
    let link = link?;
    let progress = link.progress();
    progress.set_stall_timeout(STALL_TIMEOUT);
    let health = Arc::new(WorkerHealth::new(progress.clone()));
    // Each job needs one extra connection to record its runs.
    let job_connections: u32 = jobs.iter().map(|job| job.requirements().connections + 1).sum();
    let connections = job_connections + trap_intake::DATABASE_CONNECTIONS + database::REVISION_CONNECTIONS;
    let database = Database::follow(link.clone(), health.clone(), connections);
    let task_progress = progress.clone();
    let tasks = Tasks::new(move |errors| task_progress.set_task_error(errors));
    let mut node_tasks = JoinSet::new();
    let pending_traps = Arc::new(Notify::new());
    node_tasks.spawn(database::follow_revision(database.store(), tasks.clone(), pending_traps.clone()));
    node_tasks.spawn(trap_intake::run(link.clone(), database.store(), tasks.clone()));
    for job in &jobs {
        let (job, context) =
            (job.clone(), NodeContext { link: link.clone(), tasks: tasks.clone(), store: database.store() });
        node_tasks.spawn(async move { job.on_every_node(context).await });
    }
    let mut running: BTreeMap<String, JobHandle> = BTreeMap::new();
    let mut maps = link.map();
    let mut backward_steps = 0;
    let superseded = loop {
        progress.bump();
        let map = maps.borrow_and_update().clone();
        let assigned: BTreeMap<&str, u64> = match link.lease_guard().session_if_valid() {
            Some(_) => map.worker_jobs(link.welcome().node).collect(),
            None => BTreeMap::new(),
        };
        // A cancelled job may take a moment to stop. It is not restarted until it has.
        let epoch_of =
            |name: &str| assigned.get(jobs.iter().find(|job| job.name() == name)?.assignment()).copied();
        // Jobs start afresh when the clock is set back, because the times in their memory are then in the future.
        let steps = link.lease_guard().clock_steps().backward;
        let is_time_steady = std::mem::replace(&mut backward_steps, steps) == steps;
        running.retain(|name, handle| handle.reconcile(epoch_of(name).filter(|_| is_time_steady)));
        let unknown = assigned.keys().find(|name| jobs.iter().all(|job| job.name() != **name));
        let text =
            |name: &&str| format!("this version of Elpis does not support the job {name}; update this node");
        health.set("jobs", unknown.map(text));
        for job in &jobs {
            if let (Some(epoch), false) = (assigned.get(job.assignment()), running.contains_key(job.name())) {
                let runner = JobRunner {
                    job: job.clone(),
                    writer: Writer::for_job(job.name(), *epoch),
                    link: link.clone(),
                    store: database.store(),
                    health: health.clone(),
                    tasks: tasks.clone(),
                    pending_traps: pending_traps.clone(),
                };
                running.insert(job.name().to_owned(), runner.spawn());
            }
        }
        tokio::select! {
            () = stop.cancelled() => break false,
            () = link.superseded() => break true,
            // Exit and be restarted, rather than keep running without the outage notifier.
            Some(Err(error)) = node_tasks.join_next() => if let Ok(panic) = error.try_into_panic() {
                std::panic::resume_unwind(panic);
            },
            _ = maps.changed() => {}
            () = sleep(LEASE_POLL_INTERVAL) => {}
        }
    };
    for handle in running.into_values() {
        handle.stop().await;
    }
    match superseded {
        true => Err(NodeApiError::Superseded("another process registered as this node's worker".into())),
        false => Ok(()),
    }
}
