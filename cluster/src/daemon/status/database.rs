//! Database section of the status: primary, replicas and accounts.

use super::super::conversion::{self, ConversionStatus};
use super::super::messages::MasterInfo;
use super::super::{LostPrimaryStatus, lost_primary};
use crate::database::PrimaryChange;
use crate::state::{ClusterState, MANAGED};
use elpis_node_api::{NodeId, Role};
use serde::{Deserialize, Serialize};

/// A change of the database primary. Durations are milliseconds since the master started it; `at` is in Unix
/// milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryChangeStatus {
    pub epoch: u64,
    pub from: String,
    pub to: String,
    pub at: i64,
    pub promoted_ms: i64,
    pub opened_ms: i64,
    pub reason: String,
    /// Whether a failure caused the change, rather than an operator or an update.
    #[serde(default)]
    pub unplanned: bool,
}

/// Status of a node's database server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// `primary`, `replica`, `joining` (its data is missing or not verified yet) or `none`.
    #[serde(rename = "main")]
    pub role: String,
    /// Replication lag: the age of the last applied transaction while more are pending; `None` if unknown.
    pub lag_ms: Option<u64>,
    /// Whether the server is in the ack set, so that it may acknowledge commits and counts in a failover.
    #[serde(rename = "in_s")]
    pub in_ack_set: bool,
    /// For a replica, whether it currently acknowledges commits. For the primary, whether its proxy accepts
    /// connections.
    pub works: bool,
    /// Sequence number of the server's last transaction.
    pub position: u64,
    /// The MariaDB series of the copy, such as `11.8`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mariadb: Option<String>,
}

/// Status of the cluster's database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseStatus {
    /// `endpoint` for an external database. For a managed database: `single` (only the primary counts),
    /// `waiting` (replicas exist but are not yet proven complete) or `sync` (every commit is on two nodes).
    pub mode: String,
    pub url: String,
    pub epoch: u64,
    /// Name of the primary's node, for a managed database.
    #[serde(default)]
    pub primary: Option<String>,
    #[serde(default)]
    pub ack_set: Vec<String>,
    /// Whether the primary is being replaced.
    #[serde(default)]
    pub failing_over: bool,
    /// Set if there is no primary and the database replication group is waiting for missing nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits: Option<LostPrimaryStatus>,
    /// Changes of the primary, newest first.
    #[serde(default)]
    pub moved: Vec<PrimaryChangeStatus>,
    /// Set while a managed copy has an older MariaDB series than the nodes have installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conversion: Option<ConversionStatus>,
    pub ready: bool,
    /// Whether the connection uses TLS, which slows down writes.
    pub tls: bool,
    pub accounts: AccountCounts,
}

/// Number of existing and required database accounts across all nodes and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountCounts {
    pub made: usize,
    pub wanted: usize,
    /// Why the remaining accounts are missing and what to do; empty if nothing failed or there is no master.
    pub error: String,
}

/// Builds the database status, including the account counts.
pub(super) fn database(
    state: &ClusterState,
    config: &elpis_node_api::Database,
    info: Option<&MasterInfo>,
) -> DatabaseStatus {
    let made = state.members().filter(|(id, _)| state.accounts.get(id) == Some(&config.epoch)).count();
    let (_, query) = config.url.split_once('?').unwrap_or_default();
    let has_param = |what: &str| query.split('&').any(|one| one.to_ascii_lowercase().starts_with(what));
    let name = |id: &NodeId| state.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let group = state.group.as_ref().filter(|_| config.mode == MANAGED);
    let change_status = |moved: &PrimaryChange| PrimaryChangeStatus {
        epoch: moved.epoch,
        from: name(&moved.from),
        to: name(&moved.to),
        at: moved.at_ms,
        promoted_ms: moved.promoted_ms,
        opened_ms: moved.opened_ms,
        reason: moved.reason.clone(),
        unplanned: !moved.is_planned(),
    };
    DatabaseStatus {
        mode: group.map_or_else(|| config.mode.clone(), |group| group.mode.as_str().to_owned()),
        url: config.url.clone(),
        epoch: group.map_or(config.epoch, |group| group.epoch),
        primary: group.map(|group| name(&group.primary)),
        ack_set: group.map(|group| group.ack_set.iter().map(name).collect()).unwrap_or_default(),
        failing_over: group.is_some_and(|group| group.failing_over),
        waits: info.and_then(|info| lost_primary::wait_status(state, info)),
        moved: group.map(|group| group.moved.iter().rev().map(change_status).collect()).unwrap_or_default(),
        conversion: info.and_then(|info| conversion::status_of(state, info)),
        ready: config.ready,
        tls: config.mode != MANAGED
            && !(has_param("socket=") || has_param("ssl-mode=disabled") || has_param("sslmode=disabled")),
        accounts: AccountCounts {
            made: made * Role::with_account().count(),
            wanted: state.members().count() * Role::with_account().count(),
            error: info.map(|info| info.accounts_error.clone()).unwrap_or_default(),
        },
    }
}

/// Returns the status of a node's database server, or `None` if the database is not managed.
pub(super) fn replica_status(state: &ClusterState, info: &MasterInfo, id: NodeId) -> Option<ReplicaStatus> {
    let group = state.group.as_ref()?;
    let info = info.database.get(&id);
    let report = info.map(|info| &info.report);
    let local = report.map(|report| report.local.clone()).unwrap_or_default();
    let primary = group.primary == id;
    let role = match group.members.get(&id) {
        _ if primary => "primary",
        Some(member) if member.verified => "replica",
        Some(_) => "joining",
        None => "none",
    };
    let is_open = report.is_some_and(|report| report.memory.leading == Some(group.epoch));
    // A failover cannot rely on a restarted replica until it has fetched again what it acknowledged before.
    let is_complete = report.is_some_and(|report| report.memory.complete);
    let acknowledges = local.up && local.connected && local.sql && local.acks && !local.broken && is_complete;
    Some(ReplicaStatus {
        role: role.to_owned(),
        lag_ms: if primary { Some(0) } else { info.and_then(|info| info.lag_ms).filter(|_| role != "none") },
        in_ack_set: group.ack_set.contains(&id),
        works: if primary { is_open && local.writable } else { acknowledges },
        position: local.received(),
        mariadb: local.series.map(|series| series.to_string()),
    })
}
