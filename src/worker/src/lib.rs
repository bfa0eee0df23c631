//! What runs once in the cluster, such as the purge of old rows.
//!
//! ```text
//! map: which jobs are this node's ─┐
//! lease: until when ───────────────┼─► a task for each job ─► next (pure): run, or wait until ─► Job::run
//! tjob: last run, asked for ───────┘                                                             under the job's fence
//! ```
//!
//! A new job is a file in `jobs`, a line in [`jobs::all`], and its name in the leader's list
//! (`elpis_cluster_core::leader::JOBS`), unless it shares another job's [`Job::assignment`]. Raft names a node for each job and raises the job's epoch when it names another
//! one. The first thing that a new holder writes is the fence row with that epoch: what the old one writes later is
//! refused.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod database;
mod holder;
mod job;
pub mod jobs;
mod next;
mod trouble;

pub use job::{Job, Needs, NodeContext, Outcome, Run};
pub use next::Schedule;

use database::Database;
use elpis_node_api::{Link, LinkError, Role};
use elpis_store::Writer;
use holder::{Held, Holder};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use trouble::Trouble;

/// How often it looks whether the lease runs.
const LOOK: Duration = Duration::from_millis(100);
/// A main loop that does not come round for this long is hung.
const STALL: Duration = Duration::from_secs(5);

/// Runs those of these jobs that the cluster gives to this node, until told to stop.
///
/// # Errors
/// When the node agent does not answer, and when another process takes this one's place.
pub async fn run(socket: &Path, jobs: Vec<Arc<dyn Job>>, stop: CancellationToken) -> Result<(), LinkError> {
    let Some(link) = stop.run_until_cancelled(Link::connect(socket, Role::Worker)).await else {
        return Ok(());
    };
    let link = link?;
    let progress = link.progress();
    progress.expect_bumps(STALL);
    let trouble = Arc::new(Trouble::new(progress.clone()));
    // One beside, for what is written about each of them.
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
        // One that is told to end may take a moment. It is not begun anew before that.
        let epoch_of =
            |name: &str| wanted.get(jobs.iter().find(|job| job.name() == name)?.assignment()).copied();
        held.retain(|name, one| one.goes_on(epoch_of(name)));
        let unknown = wanted.keys().find(|name| jobs.iter().all(|job| job.name() != **name));
        let text = |name: &&str| format!("this program is too old to know the job {name}; update this node");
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
            // The worker exits and is restarted, rather than run on without its outage notifier.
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
