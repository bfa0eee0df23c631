//! Handles requests on `node.sock` to create or join a cluster.

use super::sock::No;
use super::{Agent, admin, locked, timing};
use crate::bootstrap::{self, Progress};
use crate::identity::Identity;
use crate::raft_node::{self, RaftNode};
use crate::types::monotonic_ms;
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// Body of `POST /v1/cluster/init`.
#[derive(Deserialize)]
pub(super) struct Init {
    name: String,
    /// Set to use an external database.
    #[serde(default)]
    database: Option<admin::Endpoint>,
    /// Set to use a managed database, which runs on the nodes.
    #[serde(default)]
    managed: Option<admin::Managed>,
}

/// Response to `POST /v1/cluster/init`.
#[derive(Debug, Serialize)]
pub(super) struct Made {
    node: u64,
    cluster: String,
}

/// Body of `POST /v1/cluster/join`.
#[derive(Deserialize)]
pub(super) struct Join {
    address: String,
    words: String,
}

/// Response to `GET /v1/cluster/join`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JoinStatus {
    /// The current step; empty before the first step and after the last.
    pub step: String,
    /// Seconds since the join was requested.
    pub seconds: f64,
    pub done: bool,
    /// All errors that occurred; empty if there were none.
    pub error: String,
    pub steps: Vec<Step>,
}

/// A completed step of a join.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Step {
    pub name: String,
    pub seconds: f64,
}

/// Creates a cluster with this node as its only member.
pub(super) async fn init(agent: &Arc<Agent>, init: Init) -> Result<Made, No> {
    if init.name.trim().is_empty() {
        return Err(No::bad("a cluster name is required"));
    }
    let config = raft_node::Config { profile: timing::choose(agent).await, ..agent.config.raft.clone() };
    let Ok(mut identity) = agent.identity.try_lock() else { return Err(busy()) };
    if init.managed.is_some() {
        admin::may_manage(agent, init.database.is_some())?;
    }
    if let Some(endpoint) = &init.database {
        admin::try_database(agent, endpoint).await?;
    }
    let node = RaftNode::init_cluster(config, &mut identity, &init.name).await?;
    let made = Made { node: node.id(), cluster: node.state().borrow().uuid.clone() };
    agent.enter(node, &identity);
    drop(identity);
    agent.note(None, "cluster", &format!("created cluster {}", init.name));
    if let Some(managed) = init.managed {
        let member = agent.member().ok_or_else(No::no_cluster)?;
        admin::managed(&member, managed).await?;
    }
    if let Some(endpoint) = init.database {
        let member = agent.member().ok_or_else(No::no_cluster)?;
        admin::set_database(&member, endpoint).await.map_err(|No(status, why)| {
            No(
                status,
                format!(
                    "the cluster was created, but its database could not be set: {why}; set it with `elpis \
             cluster database`"
                ),
            )
        })?;
    }
    Ok(made)
}

/// Starts joining a cluster in a background task.
pub(super) fn join(agent: &Arc<Agent>, join: Join) -> Result<(), No> {
    if agent.member().is_some() {
        let why = "this node is already part of a cluster; empty its data directory before joining another";
        return Err(No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned()));
    }
    let Ok(identity) = Arc::clone(&agent.identity).try_lock_owned() else { return Err(busy()) };
    *locked(&agent.join) = Joining::begin();
    let agent = Arc::clone(agent);
    agent.tasks.clone().spawn(async move {
        let stop = agent.stop.clone();
        stop.run_until_cancelled(work(agent, identity, join)).await;
    });
    Ok(())
}

async fn work(agent: Arc<Agent>, mut identity: OwnedMutexGuard<Identity>, join: Join) {
    let progress = |seen: Progress| locked(&agent.join).saw(seen);
    let config = agent.config.raft.clone();
    let joined = bootstrap::join(config, &mut identity, &join.address, &join.words, progress).await;
    let error = match joined {
        Ok(node) => {
            agent.enter(node, &identity);
            drop(identity);
            agent.note(None, "cluster", "joined");
            None
        }
        Err(error) => {
            tracing::warn!(%error, "failed to join the cluster");
            if identity.place.is_some() {
                // The node was already admitted, so a normal start completes the join.
                match RaftNode::start(agent.config.raft.clone(), identity.clone()).await {
                    Ok(node) => agent.enter(node, &identity),
                    Err(error) => tracing::error!(%error, "this node was admitted but failed to start"),
                }
            }
            Some(error.reasons().join("; "))
        }
    };
    locked(&agent.join).end(error);
}

/// Progress of a running or finished join.
#[derive(Debug, Default)]
pub(super) struct Joining {
    began: Option<i64>,
    ended: Option<i64>,
    step: String,
    steps: Vec<Step>,
    done: bool,
    error: String,
}

impl Joining {
    pub(super) fn begin() -> Joining {
        Joining { began: Some(monotonic_ms()), ..Joining::default() }
    }

    /// Marks the join as finished; `error` is `None` on success.
    pub(super) fn end(&mut self, error: Option<String>) {
        self.step.clear();
        self.ended = Some(monotonic_ms());
        self.error = error.unwrap_or_default();
        self.done = self.error.is_empty();
    }

    /// Returns the time since the join finished, or zero while it is running.
    pub(super) fn over_for(&self) -> Duration {
        let passed = self.ended.map_or(0, |ended| monotonic_ms() - ended);
        Duration::from_millis(u64::try_from(passed).unwrap_or(0))
    }

    pub(super) fn saw(&mut self, seen: Progress) {
        match seen.ms {
            None => seen.step.name().clone_into(&mut self.step),
            Some(ms) => self.steps.push(Step { name: seen.step.name().to_owned(), seconds: seconds(ms) }),
        }
    }

    /// Returns the progress as reported on `node.sock`.
    pub(super) fn status(&self) -> JoinStatus {
        let until = self.ended.unwrap_or_else(monotonic_ms);
        let passed = self.began.map_or(0, |began| u64::try_from(until - began).unwrap_or(0));
        JoinStatus {
            step: self.step.clone(),
            seconds: seconds(passed),
            done: self.done,
            error: self.error.clone(),
            steps: self.steps.clone(),
        }
    }
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

fn busy() -> No {
    let why = "this node is already creating or joining a cluster; wait for that to finish";
    No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned())
}
