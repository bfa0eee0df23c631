//! `GET /v1/status`: the cluster status, which any running node can provide without the database.

mod database;
mod disk;
mod metrics;
mod redundancy;
mod update;

pub use database::{CopyLine, DatabaseLine, MovedLine};
pub use disk::DiskLine;
pub(super) use metrics::{health, metrics};
pub(super) use redundancy::{can_lose, one_copy_of};
pub use update::{UpdateLine, UpdateNode};

use super::member::Member;
use super::messages::{Ask, Knowledge, STATUS, VERSION};
use super::{
    AcceptLine, Agent, HistoryLine, MajorityLine, MarginsLine, ProfileLine, accounts, discovery, history,
    locked, master, quorum_loss, roles, timing,
};
use crate::beacon::WaitingLine;
use crate::raft_node::RaftView;
use crate::state::{ClusterState, NodeState};
use crate::types::boot_ms;
use elpis_node_api::{ADDRESS_JOB, NodeId, SHARDS, ServiceHealth};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for a follower's status request to the master.
const PATIENCE: Duration = Duration::from_millis(400);
/// Warning about the performance cost of TLS connections to the database.
const TLS: &str = "the database connection uses TLS, which in this version adds 40 ms to every connect and every long \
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
    pub majority: Option<MajorityLine>,
    pub nodes: Vec<NodeLine>,
    /// The timing profile, which determines how quickly an unresponsive node is declared dead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<ProfileLine>,
    pub shards: Shards,
    /// Revision of the cluster state, which increases with every change of ownership.
    pub revision: u64,
    pub database: Option<DatabaseLine>,
    /// The managed history database, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryLine>,
    pub jobs: BTreeMap<String, String>,
    /// Virtual IPs and the name of the node that each is assigned to; the name is empty while it is
    /// unassigned.
    #[serde(default)]
    pub addresses: BTreeMap<String, String>,
    /// Number of planned shard moves in progress.
    pub moves: usize,
    /// The most recent update rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<UpdateLine>,
    /// Machines on this node's network that announce that they are waiting to join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<WaitingLine>,
    /// Progress of the machine most recently added by its join code from this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept: Option<AcceptLine>,
    /// Recent failovers, newest first.
    pub failovers: Vec<Failed>,
    pub warnings: Vec<String>,
    /// Events of the responding node, newest first.
    pub events: Vec<EventLine>,
}

/// Status of a cluster member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeLine {
    pub id: NodeId,
    pub name: String,
    pub address: String,
    /// `joining`, `up`, `draining` or `down`.
    pub state: String,
    /// Whether the node has been drained and not undrained since, regardless of whether it is up.
    #[serde(default)]
    pub drained: bool,
    pub voter: bool,
    pub session: u64,
    pub shards: usize,
    /// Remaining lease time; 0 if the node has no lease or there is no master to report it.
    pub lease_ms_left: i64,
    pub services: BTreeMap<String, String>,
    /// Health and metrics of the services that have a process; empty on nodes of older versions.
    #[serde(default)]
    pub service_health: BTreeMap<String, ServiceHealth>,
    /// Reason why the node should own no shards; empty if it is healthy.
    pub unfit: String,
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
    /// The node's wall clock minus cluster time.
    pub skew_ms: i64,
    /// The version that the node runs.
    pub program: String,
    /// Version of the update image stored on the node; empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub image: String,
    /// The node's database server, if the database is managed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<CopyLine>,
    /// The disk of that database server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskLine>,
    /// The node's timing profile and timing measurements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<MarginsLine>,
}

/// Total number of shards, and the number owned by a node with a valid lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shards {
    pub total: usize,
    pub owned: usize,
}

/// Timeline of a failover. Durations are milliseconds since the node's last heartbeat; `at` is in Unix
/// milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    pub node: String,
    pub at: i64,
    pub detected_ms: i64,
    pub reassigned_ms: Option<i64>,
    pub first_result_ms: Option<i64>,
    pub moved: u32,
    pub missed: Option<u64>,
    pub recorded_twice: Option<u64>,
    pub reason: String,
}

/// An event on the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventLine {
    /// Cluster time in Unix milliseconds.
    pub at_ms: i64,
    /// A role, or `node` for the node daemon.
    pub role: String,
    pub kind: String,
    pub text: String,
}

/// Returns the cluster status as seen from this node. A follower queries the master first.
pub(super) async fn status(agent: &Agent) -> Status {
    let events = locked(&agent.events).iter().rev().cloned().collect();
    let base = Status { version: 1, events, ..Status::default() };
    if let Some(why) = &agent.given_up {
        let shards = Shards { total: SHARDS, owned: 0 };
        return Status { state: "given-up".to_owned(), reason: why.clone(), shards, ..base };
    }
    let Some(member) = agent.member() else {
        let joining = agent.identity.try_lock().is_err();
        let reason =
            if joining { "this node is joining a cluster" } else { "this node is not part of a cluster" };
        return Status {
            state: if joining { "joining" } else { "no-cluster" }.to_owned(),
            reason: reason.to_owned(),
            shards: Shards { total: SHARDS, owned: 0 },
            ..base
        };
    };
    let view = member.node.raft_view();
    // A node that has just started still has its state from before the shutdown, and must not present that as
    // current.
    let behind = |known: &Knowledge| !member.is_current(&view) && member.state().revision < known.revision;
    let knowledge = ask_leader(agent, &member, &view).await.filter(|known| !behind(known));
    let mut status = of_cluster(&member.state(), &view, knowledge.as_ref(), base);
    status.node = Some(member.id());
    status.waiting = discovery::others(agent, &member.state());
    status.accept = agent.accepts.line();
    if knowledge.is_none()
        && let Some(line) = quorum_loss::line_of(&member)
    {
        status.reason.clone_from(&line.text);
        status.majority = Some(line);
    }
    if let Some(mine) = status.nodes.iter_mut().find(|node| node.id == member.id()) {
        let registry = locked(&agent.registry);
        mine.services = registry.services(boot_ms());
        mine.service_health = registry.health(boot_ms());
        let duties = accounts::duties(registry.duties(boot_ms()), &member);
        (mine.unfit, mine.cannot_probe) = (duties.cannot_judge, duties.cannot_probe);
    }
    status
}

pub(super) async fn ask_leader(agent: &Agent, member: &Member, view: &RaftView) -> Option<Knowledge> {
    if view.is_leader {
        return master::knowledge(agent, member);
    }
    let body = serde_json::to_vec(&Ask { version: VERSION }).ok()?;
    let asked = tokio::time::timeout(PATIENCE, member.node.call(view.leader?, STATUS, body)).await.ok()?;
    serde_json::from_slice(&asked.ok()?).ok()
}

/// Builds the status from the replicated state and the master's view, which is `None` if no master is
/// reachable.
fn of_cluster(state: &ClusterState, view: &RaftView, known: Option<&Knowledge>, base: Status) -> Status {
    let holds =
        |id: NodeId| known.and_then(|known| known.nodes.get(&id)).is_some_and(|node| node.lease_ms_left > 0);
    let of_all = known;
    let seen = |id: NodeId| of_all.and_then(|known| known.updates.get(&id));
    let nodes: Vec<NodeLine> = state
        .members()
        .map(|(id, node)| {
            let known = known.and_then(|known| known.nodes.get(&id)).cloned().unwrap_or_default();
            let (roles, roles_off) = roles::of_node(state, of_all, id);
            NodeLine {
                id,
                name: node.name.clone(),
                address: node.address.clone(),
                state: match node.state {
                    NodeState::Up if node.draining => "draining",
                    NodeState::Up => "up",
                    NodeState::Joining => "joining",
                    NodeState::Down | NodeState::Removed => "down",
                }
                .to_owned(),
                drained: node.draining,
                voter: view.voters.contains(&id),
                session: node.session,
                shards: state.owned(id),
                lease_ms_left: known.lease_ms_left,
                services: known.services,
                service_health: known.service_health,
                unfit: known.unfit,
                roles,
                roles_off,
                probes: state.probed(id),
                cannot_probe: known.duties.map(|duties| duties.cannot_probe).unwrap_or_default(),
                skew_ms: known.skew_ms,
                program: seen(id).map_or_else(|| node.version.clone(), |seen| seen.runs.clone()),
                image: seen(id).map(|seen| seen.version.clone()).unwrap_or_default(),
                database: of_all.and_then(|known| database::copy(state, known, id)),
                disk: of_all
                    .and_then(|known| known.database.get(&id))
                    .and_then(|known| disk::line(state, &known.disks)),
                timing: timing::of_node(known.shown, known.margins),
            }
        })
        .collect();
    let name = |id: NodeId| state.nodes.get(&id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let (can_lose, reason) = can_lose(state, view, known);
    let mut warnings = known.map(|known| known.warnings.clone()).unwrap_or_default();
    warnings.extend(known.map(|known| disk::warnings(state, known)).unwrap_or_default());
    warnings.extend(known.map(|known| timing::warnings(state, known)).unwrap_or_default());
    let database = state.database.as_ref().map(|named| database::database(state, named, known));
    if let Some(database) = &database {
        let database::Accounts { made, wanted, error } = &database.accounts;
        if !error.is_empty() {
            warnings.push(format!("only {made} of {wanted} database accounts have been created: {error}"));
        }
        if database.tls {
            warnings.push(TLS.to_owned());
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
        master: known.map(|known| name(known.leader)),
        term: view.term,
        can_lose,
        reason,
        profile: Some(timing::line(state, known)),
        shards: Shards {
            total: SHARDS,
            owned: state.shards.iter().filter(|shard| shard.owner != 0 && holds(shard.owner)).count(),
        },
        database,
        history: history::line(state, known),
        jobs: state.jobs.iter().map(|(job, at)| (job.clone(), name(at.node))).collect(),
        addresses: addresses(state, name),
        moves: state.moves().count(),
        update: update::line(state, of_all),
        failovers: state
            .failovers
            .iter()
            .rev()
            .map(|seen| Failed {
                node: seen.name.clone(),
                at: seen.at_ms,
                detected_ms: seen.detected_ms,
                reassigned_ms: seen.reassigned_ms,
                first_result_ms: seen.first_result_ms,
                moved: seen.moved,
                missed: seen.missed,
                recorded_twice: seen.recorded_twice,
                reason: seen.reason.clone(),
            })
            .collect(),
        nodes,
        warnings,
        ..base
    }
}

fn addresses(state: &ClusterState, name: impl Fn(NodeId) -> String) -> BTreeMap<String, String> {
    let holder = |address: &String| {
        state.jobs.get(&format!("{ADDRESS_JOB}{address}")).map_or_else(String::new, |job| name(job.node))
    };
    state.addresses.iter().map(|address| (address.clone(), holder(address))).collect()
}

#[cfg(test)]
mod tests;
