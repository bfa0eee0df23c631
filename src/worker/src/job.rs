//! What a job is.

use crate::Schedule;
use elpis_node_api::Link;
use elpis_store::{Store, Writer};
use futures_util::future::BoxFuture;
use std::error::Error;
use std::time::Duration;

/// Something that runs once in the cluster, on the node that Raft names.
pub trait Job: Send + Sync + 'static {
    /// As Raft, the fence row and operators call it.
    fn name(&self) -> &'static str;

    /// The name under which Raft assigns it to a node. A job that returns another job's name runs wherever that one does.
    fn assignment(&self) -> &'static str {
        self.name()
    }

    /// What it does, in one sentence for operators.
    fn description(&self) -> &'static str;

    /// When it runs.
    fn schedule(&self) -> Schedule;

    /// What a run needs.
    fn needs(&self) -> Needs;

    /// Does the work once. It may be dropped at every `await`, when the limit has passed or the job goes to another node,
    /// and then begins anew. So it does its work in steps that can be repeated, and leaves what blocks to
    /// `tokio::task::spawn_blocking`.
    fn run(&self, run: Run) -> BoxFuture<'_, Outcome>;

    /// Work that every worker does for as long as it runs, with or without the job, a lease or a database.
    fn on_every_node(&self, _context: NodeContext) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

/// What [`Job::on_every_node`] works with.
#[derive(Debug)]
pub struct NodeContext {
    pub(crate) link: Link,
    /// `None` until the first connection.
    pub(crate) store: tokio::sync::watch::Receiver<Option<Store>>,
}

/// What a run came to, in words for operators, or why it failed.
pub type Outcome = Result<String, Trouble>;

/// Whatever keeps a job from its work.
pub(crate) type Trouble = Box<dyn Error + Send + Sync>;

/// What a run needs. There is always a database: no run begins without one.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    /// Connections to the database at the same time.
    pub connections: u32,
    /// A run that takes longer is ended and counts as failed.
    pub limit: Duration,
}

/// What a run works with.
#[derive(Clone)]
pub struct Run {
    /// The cluster's database.
    pub store: Store,
    /// The job as its fence row knows it, with its epoch. Every write names it: once another node has the job, the fence
    /// refuses them.
    pub writer: Writer,
    /// Cluster time at the start, Unix seconds.
    pub now: i64,
    /// A person wants this run.
    pub asked: bool,
    pub(crate) link: Link,
}

impl Run {
    /// Cluster time now, Unix milliseconds.
    pub fn now_ms(&self) -> i64 {
        self.link.cluster_now_ms()
    }

    /// The cluster's UUID.
    pub fn cluster(&self) -> &str {
        &self.link.welcome().cluster
    }

    /// The cluster's name, or its UUID if the node daemon does not provide the name.
    pub fn cluster_name(&self) -> String {
        let name = self.link.map().borrow().cluster_name.clone();
        if name.is_empty() { self.cluster().to_owned() } else { name }
    }

    /// The console's URL, for links when no URL is configured.
    pub fn console_url(&self) -> Option<String> {
        self.link.map().borrow().console_url(self.link.welcome().node)
    }
}

impl std::fmt::Debug for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Run").field("writer", &self.writer).field("now", &self.now).finish_non_exhaustive()
    }
}
