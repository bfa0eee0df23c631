//! The cluster status as reported by the node daemon. It is available without the database.

use elpis_node_api::{Method, NodeApiError, boottime_ms};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a status is cached, so that many page views share one request.
const CACHE_TTL: Duration = Duration::from_millis(300);
/// Maximum time that a page waits for the node daemon.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long requests fail immediately after a timeout, so that pages do not queue behind a hung node daemon.
const TIMEOUT_BACKOFF: Duration = Duration::from_secs(3);

/// The parts of `GET /v1/status` that pages show. Missing fields get their default values.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Status {
    pub state: String,
    #[serde(deserialize_with = "or_default")]
    pub cluster: String,
    /// The cluster's unique ID, which is independent of its name.
    #[serde(deserialize_with = "or_default")]
    pub uuid: String,
    pub generation: u64,
    /// The ID of the responding node.
    pub node: Option<u64>,
    pub master: Option<String>,
    pub term: u64,
    pub can_lose: u64,
    #[serde(deserialize_with = "or_default")]
    pub reason: String,
    pub majority: Option<QuorumLoss>,
    pub profile: Option<Profile>,
    pub nodes: Vec<Node>,
    pub shards: Shards,
    #[serde(deserialize_with = "or_default")]
    pub database: Database,
    pub history: Option<History>,
    pub jobs: BTreeMap<String, String>,
    /// The virtual IPs, each with the node that it is assigned to.
    pub addresses: BTreeMap<String, String>,
    pub moves: u64,
    pub update: Option<Update>,
    /// The machines that announce that they are waiting to join.
    pub waiting: Vec<WaitingMachine>,
    pub accept: Option<JoinProgress>,
    pub failovers: Vec<Failover>,
    pub warnings: Vec<String>,
    pub events: Vec<Event>,
}

impl Status {
    /// Returns whether a master has confirmed this status. Otherwise it holds only the last known states.
    pub fn is_current(&self) -> bool {
        self.master.is_some()
    }

    /// Replaces the node states that no master has confirmed, so that no page can show them as current.
    fn mark_unconfirmed_states(&mut self) {
        if self.is_current() {
            return;
        }
        for node in &mut self.nodes {
            let state = match &self.majority {
                Some(loss) if loss.missing.contains(&node.name) => "unreachable",
                Some(_) if node.voter || self.node == Some(node.id) => "no quorum",
                _ => "unknown",
            };
            let previous = std::mem::replace(&mut node.state, state.to_owned());
            node.last_known_state.get_or_insert(previous);
        }
    }

    /// Returns what is left of this status once the node daemon has stopped responding.
    fn outdated(&self) -> Status {
        let mut status = Status { master: None, majority: None, can_lose: 0, ..self.clone() };
        "the node daemon is not responding".clone_into(&mut status.reason);
        (status.shards.owned, status.database.waits, status.accept) = (0, None, None);
        (status.warnings, status.waiting) = (Vec::new(), Vec::new());
        for node in &mut status.nodes {
            (node.lease_ms_left, node.database, node.disk) = (0, None, None);
            (node.services, node.health_error, node.cannot_probe) = Default::default();
        }
        status.mark_unconfirmed_states();
        status
    }

    /// Returns the state in which fault tolerance is shown. A single node never has any, which is only a
    /// warning.
    pub fn tolerance_state(&self) -> &'static str {
        match self.can_lose {
            _ if self.master.is_none() => "critical",
            0 if self.nodes.len() > 1 => "critical",
            0 => "warning",
            _ => "normal",
        }
    }
}

/// The status of the cluster-managed history database.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct History {
    pub primary: String,
    pub(crate) copies: Vec<String>,
    /// Whether the database has stopped accepting samples because its disk is nearly full.
    #[serde(rename = "short_of_room")]
    pub is_low_on_space: bool,
}

impl History {
    /// Returns the nodes that hold a complete replica, starting with the primary.
    pub fn nodes(&self) -> Vec<String> {
        std::iter::once(&self.primary).chain(&self.copies).cloned().collect()
    }
}

/// A machine that is waiting to join; `address` is the address of its cluster port.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct WaitingMachine {
    pub name: String,
    pub address: String,
    /// Whether it runs from its install media, so that a restart loses its state.
    pub live: bool,
}

/// The progress of the latest join that used the joining machine's own code; `step` is empty once it has
/// finished.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct JoinProgress {
    pub address: String,
    pub name: String,
    pub step: String,
    pub seconds: f64,
    pub done: bool,
    pub error: String,
}

/// The timing profile, which determines how quickly an unresponsive node is declared dead.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Profile {
    pub wanted: String,
    /// The profile that currently determines lease validity.
    #[serde(rename = "claim")]
    pub lease_profile: String,
    pub settled: bool,
    /// The condition that a profile change in progress is waiting for.
    pub waits: String,
    /// The profile that the measured timing headroom supports; empty if unknown.
    pub fits: String,
    /// The reasons why the `fast` profile is not offered.
    pub fast_obstacles: Vec<String>,
}

/// Details of a quorum loss; `since` is in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct QuorumLoss {
    /// The names of the unreachable voters.
    pub missing: Vec<String>,
    pub since: i64,
    pub on: String,
    pub command: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Node {
    pub id: u64,
    pub name: String,
    pub address: String,
    /// `up`, `draining`, `joining` or `down`; without a master, `unreachable`, `no quorum` or `unknown`.
    pub state: String,
    /// The state that a master last confirmed; set only while there is no master.
    #[serde(skip)]
    pub last_known_state: Option<String>,
    /// The health and metrics of its services, by role.
    #[serde(deserialize_with = "or_default")]
    pub service_health: BTreeMap<String, elpis_node_api::ServiceHealth>,
    pub drained: bool,
    pub voter: bool,
    pub witness: bool,
    pub session: u64,
    pub shards: u64,
    #[serde(deserialize_with = "or_default")]
    pub lease_ms_left: i64,
    pub services: BTreeMap<String, String>,
    #[serde(rename = "unfit")]
    pub health_error: String,
    pub roles_off: Vec<String>,
    /// The number of shards whose checks this node runs, and the reason if it cannot run any.
    pub probes: u64,
    pub cannot_probe: String,
    /// The node's work; `None` if it is unknown.
    pub checks: Option<u32>,
    pub checks_per_second: Option<f64>,
    pub reports_per_second: Option<f64>,
    pub unreachable: Option<elpis_node_api::UnreachableTargets>,
    /// The version that the node runs, and the version of its stored update image.
    #[serde(rename = "program")]
    pub version: String,
    pub image: String,
    pub database: Option<ReplicaStatus>,
    pub disk: Option<Disk>,
}

/// The latest update rollout; `state` is `going`, `done` or `stopped`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Update {
    pub version: String,
    pub state: String,
    pub why: Option<String>,
    pub begun_ms: i64,
    pub nodes: Vec<UpdateNode>,
}

/// One node's progress in a rollout.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct UpdateNode {
    pub name: String,
    pub from: String,
    pub text: String,
}

/// The disk that holds a node's database replica; sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Disk {
    pub room: String,
    pub free_bytes: u64,
    pub reserve_bytes: u64,
    pub reserve_wanted_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Shards {
    pub total: u64,
    pub owned: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Database {
    pub mode: String,
    pub epoch: u64,
    pub ready: bool,
    /// The primary's node, if the database is cluster-managed.
    pub primary: Option<String>,
    pub ack_set: Vec<String>,
    pub failing_over: bool,
    pub waits: Option<PrimaryWait>,
    pub moved: Vec<PrimaryChange>,
    pub conversion: Option<Conversion>,
}

/// A conversion to the MariaDB series `to` that is possible or in progress.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Conversion {
    pub to: String,
    pub started: bool,
    /// Descriptions of the copies that are not converted yet.
    pub remaining: Vec<String>,
}

/// Details of a database that has no primary and is waiting for a node; `since` and `heard` are in Unix
/// milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct PrimaryWait {
    pub text: String,
    pub since: i64,
    pub positions: Vec<Position>,
    pub command: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Position {
    pub node: String,
    #[serde(rename = "lives")]
    pub is_online: bool,
    pub position: Option<u64>,
    pub heard: i64,
}

/// A change of the primary database. Durations are milliseconds since the master began the change; `at` is in
/// Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct PrimaryChange {
    pub epoch: u64,
    pub from: String,
    pub to: String,
    pub at: i64,
    pub promoted_ms: i64,
    pub opened_ms: i64,
    pub reason: String,
}

/// The status of a node's database replica.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ReplicaStatus {
    pub main: String,
    pub lag_ms: Option<u64>,
    #[serde(rename = "in_s")]
    pub in_ack_set: bool,
    #[serde(rename = "works")]
    pub is_working: bool,
}

/// A node failover. Durations are milliseconds since the node's last heartbeat; `at` is in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Failover {
    pub node: String,
    pub at: i64,
    #[serde(deserialize_with = "or_default")]
    pub detected_ms: i64,
    pub reassigned_ms: Option<i64>,
    pub first_result_ms: Option<i64>,
    pub moved: u64,
    pub missed: Option<u64>,
    pub recorded_twice: Option<u64>,
    #[serde(deserialize_with = "or_default")]
    pub reason: String,
    /// Whether the node was shut down, rather than lost.
    pub planned: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Event {
    pub at_ms: i64,
    pub role: String,
    pub kind: String,
    pub text: String,
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(d: D) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(d)?.unwrap_or_default())
}

/// A caching client for the node daemon's status, which sends at most a few requests per second.
pub struct StatusClient {
    /// Path of the node daemon's socket.
    pub socket: PathBuf,
    cache: Mutex<Cache>,
    /// The boot clock time of the latest status that a master confirmed, in milliseconds; 0 if there was none.
    confirmed_boot_ms: AtomicI64,
}

#[derive(Default)]
struct Cache {
    latest: Option<(Instant, Arc<Status>)>,
    timed_out_at: Option<Instant>,
}

impl StatusClient {
    pub fn new(socket: PathBuf) -> StatusClient {
        StatusClient { socket, cache: Mutex::default(), confirmed_boot_ms: AtomicI64::new(0) }
    }

    /// Returns the cluster status, at most 300 ms old.
    pub async fn get(&self) -> Result<Arc<Status>, NodeApiError> {
        let mut cache = self.cache.lock().await;
        if let Some((at, status)) = &cache.latest
            && at.elapsed() < CACHE_TTL
        {
            return Ok(status.clone());
        }
        let timeout =
            || NodeApiError::Timeout { what: "GET /v1/status".into(), seconds: REQUEST_TIMEOUT.as_secs() };
        if cache.timed_out_at.is_some_and(|at| at.elapsed() < TIMEOUT_BACKOFF) {
            return Err(timeout());
        }
        let request = elpis_node_api::request::<Status>(&self.socket, Method::GET, "/v1/status", None::<&()>);
        let Ok(response) = tokio::time::timeout(REQUEST_TIMEOUT, request).await else {
            cache.timed_out_at = Some(Instant::now());
            return Err(timeout());
        };
        let mut status = response?;
        status.mark_unconfirmed_states();
        if status.is_current() {
            self.confirmed_boot_ms.store(boottime_ms(), Ordering::Relaxed);
        }
        let status = Arc::new(status);
        cache.latest = Some((Instant::now(), status.clone()));
        Ok(status)
    }

    /// Returns the last status that the node daemon sent, with all of its states marked as unknown.
    pub async fn last_known(&self) -> Option<Status> {
        self.cache.lock().await.latest.as_ref().map(|(_, status)| status.outdated())
    }

    /// Returns the milliseconds since a master last confirmed the status, if it has since the console started.
    pub fn unconfirmed_for_ms(&self) -> Option<i64> {
        Some(self.confirmed_boot_ms.load(Ordering::Relaxed)).filter(|at| *at > 0).map(|at| boottime_ms() - at)
    }
}
