//! `GET /v1/status`: the cluster status, which any running node can provide without the database.

mod database;
mod disk;
mod load;
mod metrics;
mod redundancy;
mod update;

pub use database::{DatabaseStatus, PrimaryChangeStatus, ReplicaStatus};
pub use disk::DiskStatus;
pub(super) use metrics::{health, metrics};
pub(super) use redundancy::{fault_tolerance, fault_tolerance_for_update, query_database_risk};
pub use update::{NodeUpdateStatus, UpdateStatus};

use super::member::Member;
use super::messages::{MasterInfo, STATUS, StatusRequest, VERSION};
use super::{
    AdmissionStatus, Daemon, HistoryStatus, NodeTimingStatus, ProfileStatus, QuorumLossStatus, accounts,
    discovery, history, master, quorum_loss, roles, timing,
};
use crate::beacon::WaitingMachine;
use crate::raft_node::RaftView;
use crate::state::{ClusterState, NodeState};
use crate::types::boot_ms;
use elpis_node_api::restart::ProcessStart;
use elpis_node_api::{NodeId, SHARDS, ServiceHealth, UnreachableTargets, VIP_JOB_PREFIX};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for a follower's status request to the master.
const MASTER_TIMEOUT: Duration = Duration::from_millis(400);
/// Warning about the performance cost of TLS connections to the database.
const TLS_WARNING: &str = "the database connection uses TLS, which in this version adds 40 ms to every connect and every long \
    statement (sqlx 0.9.0 does not set TCP_NODELAY) and cuts write throughput by half or more; to avoid \
    the delay, use a Unix socket, or ssl-mode=disabled on a private network";

/// The cluster status. Scripts rely on this format, so fields may only be added.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    pub version: u32,
    /// `no-cluster`, `joining`, `member`, or `given-up` if the cluster has continued without this node.
    pub state: String,
    /// Name of the cluster.
    pub cluster: Option<String>,
    pub uuid: Option<String>,
    pub generation: u64,
    /// ID of the responding node.
    pub node: Option<NodeId>,
    /// Name of the master.
    pub master: Option<String>,
    pub term: u64,
    /// Fault tolerance: the number of nodes that can fail now without interrupting monitoring. `reason`
    /// explains the limit.
    pub can_lose: usize,
    pub reason: String,
    /// Set if the cluster has lost quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub majority: Option<QuorumLossStatus>,
    pub nodes: Vec<NodeStatus>,
    /// The timing profile, which determines how quickly an unresponsive node is declared dead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<ProfileStatus>,
    pub shards: ShardCounts,
    /// Revision of the cluster state, which increases with every change of ownership.
    pub revision: u64,
    pub database: Option<DatabaseStatus>,
    /// The managed history database, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryStatus>,
    pub jobs: BTreeMap<String, String>,
    /// Virtual IPs and the name of the node that each is assigned to; the name is empty while it is
    /// unassigned.
    #[serde(default)]
    pub addresses: BTreeMap<String, String>,
    /// Number of planned shard moves in progress.
    pub moves: usize,
    /// The most recent update rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<UpdateStatus>,
    /// Machines on this node's network that announce that they are waiting to join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<WaitingMachine>,
    /// Progress of the machine most recently added by its join code from this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept: Option<AdmissionStatus>,
    /// Recent failovers, newest first.
    pub failovers: Vec<FailoverStatus>,
    pub warnings: Vec<String>,
    /// Events of the responding node, newest first.
    pub events: Vec<NodeEvent>,
}

/// Status of a cluster member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub id: NodeId,
    pub name: String,
    pub address: String,
    /// `joining`, `up`, `draining` or `down`.
    pub state: String,
    /// Whether the node has been drained and not undrained since, regardless of whether it is up.
    #[serde(default)]
    pub drained: bool,
    pub voter: bool,
    /// Whether the node only votes, and stores no monitoring data.
    #[serde(default)]
    pub witness: bool,
    pub session: u64,
    pub shards: usize,
    /// Remaining lease time; 0 if the node has no lease or there is no master to report it.
    pub lease_ms_left: i64,
    /// The state of each service; empty if it is unknown, as while the node is down.
    pub services: BTreeMap<String, String>,
    /// Health and metrics of the services that have a process; empty on nodes of older versions.
    #[serde(default)]
    pub service_health: BTreeMap<String, ServiceHealth>,
    /// The processes that have started recently.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub starts: BTreeMap<String, ProcessStart>,
    /// Reason why the node should own no shards; empty if it is healthy.
    #[serde(rename = "unfit")]
    pub health_error: String,
    /// Which of `data-server`, `network-server` and `console` are enabled. `roles_off` lists the disabled
    /// ones.
    #[serde(default)]
    pub roles: Vec<String>,
    #[serde(default)]
    pub roles_off: Vec<String>,
    /// Number of shards whose checks the node runs.
    #[serde(default)]
    pub probes: usize,
    /// Reason why the node cannot run checks; empty if it can.
    #[serde(default)]
    pub cannot_probe: String,
    /// Number of checks that the node runs. This and the rates are `None` if they are unknown.
    #[serde(default)]
    pub checks: Option<u32>,
    /// Check runs per second at their intervals, or as measured during an overload.
    #[serde(default)]
    pub checks_per_second: Option<f64>,
    /// Agent reports stored per second, averaged over five minutes.
    #[serde(default)]
    pub reports_per_second: Option<f64>,
    /// The targets that other nodes check because this one cannot reach them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<UnreachableTargets>,
    /// The node's wall clock minus cluster time.
    pub skew_ms: i64,
    /// The version that the node runs, or last ran.
    pub program: String,
    /// Version of the update image stored on the node; empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub image: String,
    /// The node's database server, if the database is managed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<ReplicaStatus>,
    /// The disk of that database server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskStatus>,
    /// The node's timing profile and timing measurements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<NodeTimingStatus>,
}

/// Total number of shards, and the number owned by a node with a valid lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCounts {
    pub total: usize,
    pub owned: usize,
}

/// Timeline of a failover. Durations are milliseconds since the node's last heartbeat; `at` is in Unix
/// milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverStatus {
    pub node: String,
    pub at: i64,
    pub detected_ms: i64,
    pub reassigned_ms: Option<i64>,
    pub first_result_ms: Option<i64>,
    pub moved: u32,
    pub missed: Option<u64>,
    pub recorded_twice: Option<u64>,
    pub reason: String,
    /// Whether the node was shut down, rather than lost.
    #[serde(default)]
    pub planned: bool,
}

/// An event on the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEvent {
    /// Cluster time in Unix milliseconds.
    pub at_ms: i64,
    /// A role, or `node` for the node daemon.
    pub role: String,
    pub kind: String,
    pub text: String,
}

/// Returns the cluster status as seen from this node. A follower queries the master first.
pub(super) async fn status(daemon: &Daemon) -> Status {
    let events = daemon.events.lock().iter().rev().cloned().collect();
    let base = Status { version: 1, events, ..Status::default() };
    if let Some(why) = &daemon.eviction_reason {
        let shards = ShardCounts { total: SHARDS, owned: 0 };
        return Status { state: "given-up".to_owned(), reason: why.clone(), shards, ..base };
    }
    let Some(member) = daemon.member() else {
        let joining = daemon.identity.try_lock().is_err();
        let reason =
            if joining { "this node is joining a cluster" } else { "this node is not part of a cluster" };
        return Status {
            state: if joining { "joining" } else { "no-cluster" }.to_owned(),
            reason: reason.to_owned(),
            shards: ShardCounts { total: SHARDS, owned: 0 },
            ..base
        };
    };
    let view = member.node.raft_view();
    // A node that has just started still has its state from before the shutdown, and must not present that as
    // current.
    let is_stale = |info: &MasterInfo| !member.is_caught_up(&view) && member.state().revision < info.revision;
    let master_info = query_master(daemon, &member, &view).await.filter(|info| !is_stale(info));
    let mut status = build_status(&member.state(), &view, master_info.as_ref(), base);
    status.node = Some(member.id());
    status.waiting = discovery::candidates(daemon, &member.state());
    status.accept = daemon.admissions.status();
    if master_info.is_none()
        && let Some(quorum_loss) = quorum_loss::current_status(&member)
    {
        status.reason.clone_from(&quorum_loss.text);
        status.majority = Some(quorum_loss);
    }
    if let Some(mine) = status.nodes.iter_mut().find(|node| node.id == member.id()) {
        let registry = daemon.registry.lock();
        mine.services = registry.services(boot_ms());
        mine.service_health = registry.health(boot_ms());
        let duties = accounts::restrict_capabilities(registry.capabilities(boot_ms()), &member);
        (mine.health_error, mine.cannot_probe) = (duties.cannot_evaluate, duties.cannot_probe);
    }
    if master_info.is_some() {
        load::summarize(&mut status.nodes);
    }
    status
}

pub(super) async fn query_master(daemon: &Daemon, member: &Member, view: &RaftView) -> Option<MasterInfo> {
    if view.is_leader {
        return master::master_info(daemon, member);
    }
    let body = serde_json::to_vec(&StatusRequest { version: VERSION }).ok()?;
    let response =
        tokio::time::timeout(MASTER_TIMEOUT, member.node.call(view.leader?, STATUS, body)).await.ok()?;
    serde_json::from_slice(&response.ok()?).ok()
}

/// Builds the status from the replicated state and the master's view, which is `None` if no master is
/// reachable.
fn build_status(state: &ClusterState, view: &RaftView, info: Option<&MasterInfo>, base: Status) -> Status {
    let has_lease =
        |id: NodeId| info.and_then(|info| info.nodes.get(&id)).is_some_and(|node| node.lease_ms_left > 0);
    let master_info = info;
    let reported = |id: NodeId| master_info.and_then(|info| info.updates.get(&id));
    let nodes: Vec<NodeStatus> = state
        .members()
        .map(|(id, node)| {
            let mut info = info.and_then(|info| info.nodes.get(&id)).cloned().unwrap_or_default();
            if node.state == NodeState::Down {
                // The master still has the node's last report.
                (info.services, info.service_health, info.starts) = Default::default();
            }
            let is_stopping = info.capabilities.as_ref().is_some_and(|node| node.stopping);
            let (roles, roles_off) = roles::node_roles(state, master_info, id);
            NodeStatus {
                id,
                name: node.name.clone(),
                address: node.address.clone(),
                state: match node.state {
                    NodeState::Up if node.draining || is_stopping => "draining",
                    NodeState::Up => "up",
                    NodeState::Joining => "joining",
                    NodeState::Down | NodeState::Removed => "down",
                }
                .to_owned(),
                drained: node.draining,
                voter: view.voters.contains(&id),
                witness: state.is_witness(id),
                session: node.session,
                shards: state.owned_count(id),
                lease_ms_left: info.lease_ms_left,
                services: info.services,
                service_health: info.service_health,
                starts: info.starts,
                health_error: info.health_error,
                roles,
                roles_off,
                probes: state.probed_count(id),
                cannot_probe: info.capabilities.map(|duties| duties.cannot_probe).unwrap_or_default(),
                skew_ms: info.skew_ms,
                program: reported(id)
                    .map(|reported| reported.running_version.clone())
                    .or(info.package_version)
                    .unwrap_or_else(|| node.version.clone()),
                image: reported(id).map(|reported| reported.version.clone()).unwrap_or_default(),
                database: master_info.and_then(|info| database::replica_status(state, info, id)),
                disk: master_info
                    .and_then(|info| info.database.get(&id))
                    .and_then(|info| disk::disk_status(state, &info.disks)),
                timing: timing::node_timing(info.profile, info.margins),
                ..NodeStatus::default()
            }
        })
        .collect();
    let name = |id: NodeId| state.nodes.get(&id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let (can_lose, reason) = fault_tolerance(state, view, info);
    let mut warnings = info.map(|info| info.warnings.clone()).unwrap_or_default();
    warnings.extend(info.map(|info| disk::warnings(state, info)).unwrap_or_default());
    warnings.extend(info.map(|info| timing::warnings(state, info)).unwrap_or_default());
    warnings.extend(info.map(|info| super::conversion::warnings(state, info)).unwrap_or_default());
    warnings.extend(redundancy::witness_warnings(state, view));
    let database = state.database.as_ref().map(|config| database::database(state, config, info));
    if let Some(database) = &database {
        let database::AccountCounts { made, wanted, error } = &database.accounts;
        if !error.is_empty() && made == wanted {
            warnings.push(format!("the database's schema or accounts may be out of date: {error}"));
        } else if !error.is_empty() {
            warnings.push(format!("only {made} of {wanted} database accounts have been created: {error}"));
        }
        if database.tls {
            warnings.push(TLS_WARNING.to_owned());
        }
    } else {
        warnings.push(
            "no database is configured, so nothing is monitored; set one with `elpis cluster database`"
                .to_owned(),
        );
    }
    Status {
        state: if state.uuid.is_empty() { "joining" } else { "member" }.to_owned(),
        cluster: Some(state.name.clone()),
        uuid: Some(state.uuid.clone()),
        generation: state.generation,
        revision: state.revision,
        master: info.map(|info| name(info.leader)),
        term: view.term,
        can_lose,
        reason,
        profile: Some(timing::profile_status(state, info)),
        shards: ShardCounts {
            total: SHARDS,
            owned: state.shards.iter().filter(|shard| shard.owner != 0 && has_lease(shard.owner)).count(),
        },
        database,
        history: history::status_of(state, info),
        jobs: state.jobs.iter().map(|(job, at)| (job.clone(), name(at.node))).collect(),
        addresses: addresses(state, name),
        moves: state.moves().count(),
        update: update::update_status(state, master_info),
        failovers: state
            .failovers
            .iter()
            .rev()
            .map(|reported| FailoverStatus {
                node: reported.name.clone(),
                at: reported.at_ms,
                detected_ms: reported.detected_ms,
                reassigned_ms: reported.reassigned_ms,
                first_result_ms: reported.first_result_ms,
                moved: reported.moved,
                missed: reported.missed,
                recorded_twice: reported.recorded_twice,
                reason: reported.reason.clone(),
                planned: reported.is_planned(),
            })
            .collect(),
        nodes,
        warnings,
        ..base
    }
}

fn addresses(state: &ClusterState, name: impl Fn(NodeId) -> String) -> BTreeMap<String, String> {
    let holder = |address: &String| {
        state.jobs.get(&format!("{VIP_JOB_PREFIX}{address}")).map_or_else(String::new, |job| name(job.node))
    };
    state.addresses.iter().map(|address| (address.clone(), holder(address))).collect()
}

#[cfg(test)]
mod tests;
