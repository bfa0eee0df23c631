//! Message types of `node.sock`. Every body carries [`VERSION`].

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use crate::log::LogOverride;
use crate::{DatabaseKind, Role, ServiceMetrics};

/// Protocol version of `node.sock`. A peer with a different version is rejected with an error that states
/// both versions.
pub const VERSION: u32 = 1;

/// Number of shards. An agent's shard is the first 12 bits of the MD5 of its name.
pub const SHARDS: usize = 4096;

/// ID of a node: the Raft log index of the entry that admitted it. IDs are never reused.
pub type NodeId = u64;

/// Body of `POST /v1/hello`, which registers a process. The response is a [`Welcome`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hello {
    pub version: u32,
    pub role: Role,
    pub pid: u32,
    /// Set when the process registers again after a daemon restart, so that it keeps its incarnation.
    pub incarnation: Option<u64>,
}

/// Response to [`Hello`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Welcome {
    pub version: u32,
    pub cluster: String,
    pub generation: u64,
    pub node: NodeId,
    pub name: String,
    /// Counter persisted on the node's disk and incremented for each new process of a role.
    pub incarnation: u64,
}

/// One line of `GET /v1/watch?role=R&incarnation=I` (newline-delimited JSON). The first line carries the map;
/// later lines carry it only if it changed. A line is sent on every lease renewal and every change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    pub version: u32,
    pub lease: Lease,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub map: Option<ClusterMap>,
    /// The process's log level override, while it is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogOverride>,
    /// Traffic settings for the main database, sent only to the database proxy; `None` means unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// Traffic settings for the history database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_traffic: Option<Traffic>,
}

/// The connections that a node's database proxy allows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Sequence number, which increases with every change and is echoed in [`TrafficAck`].
    pub number: u64,
    /// Database epoch in which the local server accepts statements; `None` if it accepts none.
    pub serve: Option<u64>,
    /// The node from which the local server may replicate. `None` forbids replication and closes open
    /// connections.
    pub source: Option<NodeId>,
    /// Nodes that must not replicate from the local server. Their open connections are closed.
    pub refuse: std::collections::BTreeSet<NodeId>,
    /// Delay before each statement on the local server, in milliseconds. Throttles writes while replicas lag.
    #[serde(default)]
    pub slow_ms: u32,
}

/// Body of `POST /v1/traffic`: confirms that the proxy now allows only the traffic of the given command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficAck {
    pub version: u32,
    pub incarnation: u64,
    pub number: u64,
    /// Loopback port on which the local server reaches its replication source.
    pub replication_port: u16,
    /// The database that the command was for.
    #[serde(default)]
    pub database: DatabaseKind,
}

/// A node's time-limited permission to act.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// This node's session. The fence rejects writes with a different session.
    pub session: u64,
    /// `CLOCK_BOOTTIME` in milliseconds until which probes may be sent and transactions committed; 0 if there
    /// is no lease.
    pub until_boot_ms: i64,
    /// Offset to add to `CLOCK_BOOTTIME` to get cluster time in Unix milliseconds.
    pub cluster_offset_ms: i64,
    /// The current Raft term as known to this node.
    pub term: u64,
    pub master: Option<NodeId>,
    /// The lowest [`COMPATIBILITY_LEVEL`] in the cluster; 0 if a node predates compatibility levels or the
    /// master has not reported it yet.
    #[serde(default)]
    pub level: u16,
}

/// Compatibility level of this version: the newest storage format that it can read and that older versions
/// would misread.
///
/// 1. The latest values of modules are stored in their agents' rows.
/// 2. The cluster state may contain a second database group.
/// 3. [`SELF_MONITORING_LEVEL`], and alert rules with `at least`, `at most` and aggregate conditions.
/// 4. [`ENCRYPTED_SECRETS_LEVEL`] and [`AUDIT_CHAIN_LEVEL`](crate::AUDIT_CHAIN_LEVEL).
/// 5. Numeric samples may be stored in blocks, once the rollback window has ended.
/// 6. Blocks may have checksums, and the log of samples packed rows, likewise.
pub const COMPATIBILITY_LEVEL: u16 = 6;

/// The previous release, which is the oldest version that may run beside this one.
pub const OLDEST_RELEASE: &str = "0.4.0";
/// The compatibility level of [`OLDEST_RELEASE`].
pub const OLDEST_LEVEL: u16 = 5;

/// From this compatibility level on, services decrypt stored credentials and resolve named credentials.
pub const ENCRYPTED_SECRETS_LEVEL: u16 = 4;

/// From this compatibility level on, services report metrics and data servers accept the reports of the
/// built-in agent.
pub const SELF_MONITORING_LEVEL: u16 = 3;

/// The cluster map: nodes, shard and job assignments, and database locations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterMap {
    /// The Raft index that the map was built from, which increases with every change.
    pub revision: u64,
    pub nodes: BTreeMap<NodeId, Node>,
    /// The nodes that are not live because they were shut down.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shut_down: BTreeSet<NodeId>,
    /// Owner and epoch of each of the [`SHARDS`]; node 0 means unowned.
    pub shards: Vec<Owner>,
    /// Planned moves in progress.
    pub moves: Vec<Move>,
    /// Prober and epoch of each shard whose checks run on a node other than its owner.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub probers: BTreeMap<u16, Owner>,
    /// Disabled roles, by node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub off: BTreeMap<NodeId, BTreeSet<Role>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<Database>,
    /// The managed history database, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Database>,
    /// Singleton jobs by name.
    pub jobs: BTreeMap<String, Job>,
    /// Increases with every change of cluster-wide settings.
    pub config_revision: u64,
    /// The cluster's name. Empty if the node daemon is of an earlier release.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_name: String,
    /// The address (`host:port`) of each node's console.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub consoles: BTreeMap<NodeId, String>,
    /// The key that wraps the data keys of stored credentials. Only roles that read them get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wrapping_key: Option<KeyBytes>,
}

/// A secret key, which debug output omits.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyBytes(pub [u8; 32]);

impl std::fmt::Debug for KeyBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyBytes(..)")
    }
}

impl ClusterMap {
    /// Returns the console's URL for users: a virtual IP, or else a live node that runs a console, trying
    /// `preferred` first.
    pub fn console_url(&self, preferred: NodeId) -> Option<String> {
        if let Some(ip) = self.jobs.keys().find_map(|job| job.strip_prefix(VIP_JOB_PREFIX)) {
            return Some(if ip.contains(':') { format!("https://[{ip}]") } else { format!("https://{ip}") });
        }
        let serves = |id: NodeId| {
            self.nodes.get(&id).is_some_and(|node| node.live) && self.has_role(id, Role::Console)
        };
        let consoles = self.consoles.iter().filter(|(id, address)| serves(**id) && !address.is_empty());
        let (_, address) = consoles.min_by_key(|(id, _)| **id != preferred)?;
        Some(format!("https://{}", address.strip_suffix(":443").unwrap_or(address)))
    }

    /// Returns the virtual IPs assigned to `node`, such as `10.0.0.50`.
    pub fn virtual_ips(&self, node: NodeId) -> impl Iterator<Item = &str> {
        let assigned = self.jobs.iter().filter(move |(_, job)| job.node == node);
        assigned.filter_map(|(name, _)| name.strip_prefix(VIP_JOB_PREFIX))
    }

    /// Returns the names and epochs of the jobs assigned to the worker of `node`.
    pub fn worker_jobs(&self, node: NodeId) -> impl Iterator<Item = (&str, u64)> {
        let assigned =
            self.jobs.iter().filter(move |(name, job)| job.node == node && !name.starts_with(VIP_JOB_PREFIX));
        assigned.map(|(name, job)| (name.as_str(), job.epoch))
    }

    /// Returns the shards that `node` owns and is not releasing, with their epochs.
    pub fn owned(&self, node: NodeId) -> Vec<(u16, u64)> {
        let leaving: std::collections::BTreeSet<u16> =
            self.moves.iter().filter(|m| m.from == node).map(|m| m.shard).collect();
        (0u16..)
            .zip(&self.shards)
            .filter(|(shard, owner)| owner.node == node && node != 0 && !leaving.contains(shard))
            .map(|(shard, owner)| (shard, owner.epoch))
            .collect()
    }

    /// Returns the shards whose checks `node` runs, each with the owner that evaluates the results.
    pub fn probed(&self, node: NodeId) -> Vec<(u16, Owner)> {
        (0u16..)
            .zip(&self.shards)
            .filter(|(shard, owner)| self.probers.get(shard).unwrap_or(owner).node == node && node != 0)
            .map(|(shard, owner)| (shard, *owner))
            .collect()
    }

    /// Returns whether the role is enabled for the node in the cluster state, regardless of whether the node
    /// was started with it.
    pub fn has_role(&self, node: NodeId, role: Role) -> bool {
        !self.off.get(&node).is_some_and(|off| off.contains(&role))
    }

    /// Returns whether the node only votes. No other node can have its worker disabled.
    pub fn is_witness(&self, node: NodeId) -> bool {
        !self.has_role(node, Role::Worker)
    }

    /// Returns the shards that `node` must stop, flush and acknowledge, with the epochs of their moves.
    pub fn releasing(&self, node: NodeId) -> Vec<(u16, u64)> {
        self.moves.iter().filter(|m| m.from == node).map(|m| (m.shard, m.epoch)).collect()
    }
}

/// A node as seen by the services of other nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    pub session: u64,
    /// Whether the node is neither declared dead nor removed.
    pub live: bool,
    /// Address (`host:port`) of the node's spool port (mTLS, between nodes); empty if it has none.
    pub spool_address: String,
    /// Hex SHA-256 of the node's public key (SPKI), which is pinned in every connection to it.
    pub spki: String,
    /// Address (`host:port`) of the node's database proxy (mTLS, between nodes); empty if it has none.
    #[serde(default)]
    pub gate_address: String,
}

/// Owner of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub node: NodeId,
    pub epoch: u64,
}

/// A planned shard move: `from` stops, flushes and acknowledges, and then `to` owns the shard with `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub shard: u16,
    pub from: NodeId,
    pub to: NodeId,
    /// The epoch with which `to` will own the shard. The acknowledgement refers to it.
    pub epoch: u64,
}

/// Location of a database and the credentials for it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Database {
    /// Connection pools close all connections when this changes.
    pub epoch: u64,
    /// A `mysql://…` URL without credentials, with `?socket=/path` for a Unix socket.
    pub url: String,
    /// Database account of this node and role.
    pub user: String,
    pub password: String,
    /// `endpoint` (an external database) or `managed` (it runs on the nodes).
    pub mode: String,
    /// True once the schema and the accounts exist.
    pub ready: bool,
    /// The node whose server is the primary; 0 in mode `endpoint`.
    #[serde(default)]
    pub primary: NodeId,
}

impl Database {
    /// Returns whether the database runs on servers that the operator manages.
    #[must_use]
    pub fn is_external(&self) -> bool {
        self.mode == "endpoint"
    }
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("epoch", &self.epoch)
            .field("url", &self.url)
            .field("user", &self.user)
            .field("mode", &self.mode)
            .field("ready", &self.ready)
            .finish_non_exhaustive()
    }
}

/// Prefix of the name of a job that holds a virtual IP, as in `address/10.0.0.50`.
pub const VIP_JOB_PREFIX: &str = "address/";

/// A singleton job: the worker of `node` runs it, under fence row `job/<name>` with `epoch` as its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub node: NodeId,
    pub epoch: u64,
}

/// Body of `POST /v1/heartbeat`, sent every 500 ms. The node daemon kills a process that stops sending it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Heartbeat {
    pub version: u32,
    pub role: Option<Role>,
    pub incarnation: u64,
    /// Progress counter. It must increase while there is work, so that a stalled loop is visible.
    pub progress: u64,
    /// Reason why the service is unhealthy, such as an unreachable database or a full spool disk; empty if it
    /// is healthy. After three seconds, the node's shards are moved away.
    #[serde(rename = "unfit")]
    pub health_error: String,
    /// The errors of the failing background tasks; empty if there are none. No work is moved because of them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub task_error: String,
    /// Whether the data server has a database session, so that it would load a new shard at once.
    #[serde(default)]
    pub accepts_shards: bool,
    /// Cluster time, in Unix milliseconds, of the last transaction that stored results; 0 if there was none.
    /// `stored_revision` is the map revision under which it ran. Both are used for the failover timeline.
    pub stored_ms: i64,
    pub stored_revision: u64,
    /// Load of owned shards, at most 1,024 entries; empty if there are no new values.
    #[serde(default)]
    pub shard_loads: Vec<(u16, ShardLoad)>,
    /// The worker's jobs that are neither running nor about to, so that they can move without losing a run.
    #[serde(default)]
    pub idle_jobs: BTreeSet<String>,
    /// Number of values, files and settings rejected since the process started.
    #[serde(default)]
    pub refused: u64,
    #[serde(default)]
    pub metrics: ServiceMetrics,
}

/// The work that moves with a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ShardLoad {
    /// Runs of the checks that are not pinned.
    pub checks_per_s: f32,
    /// Values of all other modules, mostly from agents' reports.
    pub values_per_s: f32,
}

impl ShardLoad {
    /// Returns whether the shard causes no work.
    pub fn is_empty(self) -> bool {
        self == ShardLoad::default()
    }

    /// Returns whether both rates are finite and not negative.
    pub fn is_valid(self) -> bool {
        [self.checks_per_s, self.values_per_s].iter().all(|rate| rate.is_finite() && *rate >= 0.0)
    }
}

/// `GET` and `PUT /v1/worker-state`: text that the node daemon stores encrypted on its disk for the worker.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerState {
    pub text: String,
}

impl std::fmt::Debug for WorkerState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WorkerState").finish_non_exhaustive()
    }
}

/// Body of `POST /v1/released`: the service has stopped, flushed and unloaded these shards for these epochs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Released {
    pub version: u32,
    pub role: Role,
    pub incarnation: u64,
    /// Pairs of shard and move epoch.
    pub shards: Vec<(u16, u64)>,
}

/// Body of `POST /v1/event`: an event for operators, which the node daemon logs and shows in its status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EventReport {
    pub version: u32,
    pub role: Role,
    pub incarnation: u64,
    pub kind: String,
    pub text: String,
}

/// Body of `POST /v1/backup`. The worker schedules backups, and the node daemon, which has access to the
/// database, creates them. The worker repeats the request with the same number until the run has finished.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupRequest {
    pub version: u32,
    /// Number of the job run. A different number starts a new run.
    pub number: i64,
    pub folder: String,
    /// Interval between backups, in seconds. No new backup is created before it has elapsed.
    pub every_s: i64,
    /// Whether to only test the destination and list its contents, without creating or deleting anything.
    #[serde(default)]
    #[serde(rename = "look")]
    pub test_only: bool,
}

/// Response to [`BackupRequest`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupState {
    pub running: bool,
    /// Summary of the completed work, for operators. `failed` describes what failed and why.
    pub done: String,
    pub failed: String,
    /// Time of the newest verified backup in Unix seconds; 0 if there is none, `None` if the destination is
    /// unreadable.
    pub verified: Option<i64>,
    /// This cluster's backups at the destination, newest first.
    pub backups: Vec<BackupInfo>,
    /// Number of the last transaction archived at the destination; 0 if there is none. Later binary logs must
    /// be retained.
    pub saved: u64,
}

/// A backup as shown in a list. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupInfo {
    pub id: String,
    pub at: i64,
    pub bytes: u64,
    /// When the backup was verified by a test restore; `None` if it was not, in which case it does not count
    /// as a backup.
    pub verified: Option<i64>,
    /// The node whose database was backed up.
    pub node: String,
    /// Latest time to which point-in-time recovery is possible; 0 if only the backup itself can be restored.
    pub until: i64,
    /// Whether some or all of the data written after `until` is missing from the archive.
    pub gap: bool,
    /// Whether the backup includes the archived data.
    pub history: HistoryCoverage,
    /// Size of the archived data in bytes. Most of it is shared with other backups.
    pub history_bytes: u64,
}

/// Whether a backup includes the data of the history database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HistoryCoverage {
    /// The cluster had no history database.
    Unused,
    /// The history database is on an external server, which its operator must back up.
    External,
    Included,
    /// The history database runs on the nodes, but has not been backed up.
    Missing,
    /// Some of the history database's files are missing or corrupt.
    Damaged,
    /// The backup was created by a version that does not back up the history database.
    #[default]
    #[serde(other)]
    Unknown,
}

impl HistoryCoverage {
    /// Returns the label for lists of backups.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            HistoryCoverage::Unused => "none",
            HistoryCoverage::External => "not included (external)",
            HistoryCoverage::Included => "included",
            HistoryCoverage::Missing => "missing",
            HistoryCoverage::Damaged => "damaged",
            HistoryCoverage::Unknown => "not included (older version)",
        }
    }
}

/// Body of every error response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ErrorResponse {
    pub version: u32,
    /// What happened, why, and what to do.
    pub error: String,
}
