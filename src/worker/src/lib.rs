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

mod database;
mod health;
mod job;
pub mod jobs;
mod runner;
mod schedule;

pub use job::{Job, Needs, NodeContext, Outcome, Run};
pub use schedule::Schedule;

use database::Database;
use elpis_node_api::{Link, LinkError, Role};
use elpis_store::Writer;
use health::Trouble;
use runner::{Held, Holder};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Interval between checks of whether the lease is valid.
const LOOK: Duration = Duration::from_millis(100);
/// The main loop counts as hung if it makes no progress for this long.
const STALL: Duration = Duration::from_secs(5);

/// Runs those of `jobs` that the cluster assigns to this node, until `stop` is cancelled.
///
/// # Errors
/// If the node daemon does not respond, or another process registers as this node's worker.
pub async fn run(socket: &Path, jobs: Vec<Arc<dyn Job>>, stop: CancellationToken) -> Result<(), LinkError> {
    let Some(link) = stop.run_until_cancelled(Link::connect(socket, Role::Worker)).await else {
        return Ok(());
    };
    let link = link?;
    let progress = link.progress();
    progress.expect_bumps(STALL);
    let trouble = Arc::new(Trouble::new(progress.clone()));
    // Each job needs one extra connection to record its runs.
    let connections = jobs.iter().map(|job| job.needs().connections + 1).sum();
    let database = Database::follow(link.clone(), trouble.clone(), connections);
    let mut node_tasks = JoinSet::new();
    for job in &jobs {
        let (job, context) = (job.clone(), NodeContext { link: link.clone(), store: database.store() });
        node_tasks.spawn(async move { job.on_every_node(context).await });
    }
    let mut held: BTreeMap<String, Held> = BTreeMap::new();
    let mut maps = link.map();
    let superseded = loop {
        progress.bump();
        let map = maps.borrow_and_update().clone();
        let wanted: BTreeMap<&str, u64> = match link.gate().session_if_valid() {
            Some(_) => map.work(link.welcome().node).collect(),
            None => BTreeMap::new(),
        };
        // A cancelled job may take a moment to stop. It is not restarted until it has.
        let epoch_of =
            |name: &str| wanted.get(jobs.iter().find(|job| job.name() == name)?.assignment()).copied();
        held.retain(|name, one| one.goes_on(epoch_of(name)));
        let unknown = wanted.keys().find(|name| jobs.iter().all(|job| job.name() != **name));
        let text =
            |name: &&str| format!("this version of Elpis does not support the job {name}; update this node");
        trouble.set("jobs", unknown.map(text));
        for job in &jobs {
            if let (Some(epoch), false) = (wanted.get(job.assignment()), held.contains_key(job.name())) {
                let holder = Holder {
                    job: job.clone(),
                    writer: Writer::of_job(job.name(), *epoch),
                    link: link.clone(),
                    store: database.store(),
                    trouble: trouble.clone(),
                };
                held.insert(job.name().to_owned(), holder.begin());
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
            () = sleep(LOOK) => {}
        }
    };
    for one in held.into_values() {
        one.end().await;
    }
    match superseded {
        true => Err(LinkError::Superseded("another process registered as this node's worker".into())),
        false => Ok(()),
    }
}
