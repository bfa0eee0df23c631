//! The [`Job`] trait and its supporting types.

use crate::Schedule;
use elpis_node_api::NodeClient;
use elpis_store::{Store, Writer};
use elpis_tasks::Tasks;
use futures_util::future::BoxFuture;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// A cluster-wide singleton task that runs on the node that Raft assigns it to.
pub trait Job: Send + Sync + 'static {
    /// Returns the job's name, as used in Raft, in the fence row and by operators.
    fn name(&self) -> &'static str;

    /// Returns the name under which Raft assigns the job to a node. A job that returns another job's name
    /// runs on the same node as that job.
    fn assignment(&self) -> &'static str {
        self.name()
    }

    /// Returns a one-sentence description for operators.
    fn description(&self) -> &'static str;

    /// Returns the job's schedule.
    fn schedule(&self) -> Schedule;

    /// Returns the resources that a run needs.
    fn requirements(&self) -> Requirements;

    /// Performs one run. The future may be dropped at any `await`, when the run times out or the job moves to
    /// another node, and the run then starts again from the beginning. Implementations must therefore work in
    /// idempotent steps and use `tokio::task::spawn_blocking` for blocking work.
    ///
    /// A panic fails only the run. Wrap spawned work in [`elpis_panics::inherit`] or
    /// [`elpis_panics::inherit_blocking`], or a panic in it aborts the worker.
    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult>;

    /// Runs on every worker for its whole lifetime, regardless of the job's assignment, the lease and the
    /// database.
    fn on_every_node(&self, _context: NodeContext) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

/// Context for [`Job::on_every_node`].
#[derive(Debug)]
pub struct NodeContext {
    pub(crate) link: NodeClient,
    pub(crate) tasks: Tasks,
    /// The database; `None` until the first connection.
    pub(crate) store: tokio::sync::watch::Receiver<Option<Store>>,
}

/// Result of a run: a summary for operators, or the error.
pub type JobResult = Result<String, JobError>;

/// Any error that makes a run fail.
pub(crate) type JobError = Box<dyn Error + Send + Sync>;

/// Resources that a run needs in addition to the database, without which no run starts.
#[derive(Clone, Copy, Debug)]
pub struct Requirements {
    /// Number of concurrent database connections.
    pub connections: u32,
    /// Time after which a run is cancelled and counts as failed.
    pub timeout: Duration,
}

/// Context of one run.
#[derive(Clone)]
pub struct RunContext {
    /// The cluster's database.
    pub store: Store,
    /// The job's identity and epoch in its fence row. Every write carries it, so the fence rejects writes
    /// once the job has moved to another node.
    pub writer: Writer,
    /// Cluster time at the start of the run, in Unix seconds.
    pub now: i64,
    /// Whether an operator requested this run.
    pub requested: bool,
    pub(crate) link: NodeClient,
    pub(crate) tasks: Tasks,
    /// Notified at each poll of the revision that finds pending traps.
    pub(crate) pending_traps: Arc<Notify>,
}

impl RunContext {
    /// Returns the current cluster time in Unix milliseconds.
    pub fn now_ms(&self) -> i64 {
        self.link.cluster_now_ms()
    }

    /// Returns the cluster's UUID.
    pub fn cluster(&self) -> &str {
        &self.link.welcome().cluster
    }

    /// Returns the cluster's name, or its UUID if the node daemon does not provide the name.
    pub fn cluster_name(&self) -> String {
        let name = self.link.map().borrow().cluster_name.clone();
        if name.is_empty() { self.cluster().to_owned() } else { name }
    }

    /// Returns the console's URL, for links when no URL is configured.
    pub fn console_url(&self) -> Option<String> {
        self.link.map().borrow().console_url(self.link.welcome().node)
    }
}

impl std::fmt::Debug for RunContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RunContext")
            .field("writer", &self.writer)
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}
