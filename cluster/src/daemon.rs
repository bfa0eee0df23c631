//! The node daemon: one process that runs Raft, maintains leases, supervises this node's services and serves
//! their socket, `node.sock`.
//!
//! The decision logic is pure and lives in `state`, `lease`, `plan` and `leader`. This module adds the
//! clocks, files, sockets and tasks. All tasks share one cancellation token:
//!
//! | task | interval | file |
//! |---|---|---|
//! | socket server, with one task per connection and stream of lease updates | | `daemon/sock.rs` |
//! | lease renewal | 200 ms, immediately after a shard release | `daemon/lease_renewal.rs` |
//! | lease publication to the streams of lease updates | 100 ms and on change | `daemon/lease_renewal.rs` |
//! | service watchdog | 100 ms | `daemon/watchdog.rs` |
//! | master tasks, while this node is master | 50 ms | `daemon/master.rs` |
//! | commands for the local database supervisors | on change | `daemon/database.rs` |
//! | peer polling, while there is no master | 1 s | `daemon/quorum_loss.rs` |
//! | versions and images, if the cluster updates this machine | 1 s | `daemon/update.rs` |
//! | measurement of stalls, disk latency and round trips | 50 ms | `daemon/timing.rs` |
//! | persistence of the agreed timing profile | on change | `daemon/timing.rs` |
//! | discovery and announcement of machines waiting to join | 5 s | `daemon/discovery.rs` |
//! | database accounts, while this node is master | 1 s and on change | `daemon/accounts.rs` |
//! | failover drills | 200 ms | `daemon/drill/coordinator.rs` |

pub mod accounts;
mod add_node;
pub mod addresses;
mod admin;
mod audit;
pub mod backup;
mod callback;
pub mod conversion;
pub mod database;
pub mod discovery;
mod drill;
mod formation;
mod frame;
mod handover;
mod history;
mod incarnation;
mod lease_renewal;
mod log_level;
mod lost_primary;
pub mod machine;
mod master;
mod member;
mod memory;
pub mod messages;
pub mod pidfd;
mod quorum_loss;
mod rebuild;
mod recover;
pub mod registry;
mod rejoin;
pub mod relocation;
mod restore;
mod roles;
mod run_marker;
mod sock;
mod status;
mod timing;
pub mod update;
mod watchdog;
mod worker_state;

pub use admin::JoinCodeResponse;
use elpis_node_api::cluster_status::NodeEvent;
use elpis_node_api::restart::NODE_DAEMON;
pub use formation::InitResponse;
use formation::JoinProgress;
pub use lost_primary::AdoptPlan;
pub use recover::RecoveryPlan;
pub use restore::RestoreResponse;

use crate::beacon::DiscoveredMachines;
use crate::identity::{Identity, IdentityError};
use crate::profile::Profile;
use crate::profile::headroom::LatencyRecorder;
use crate::raft_node::{self, NodeError, RaftNode};
use crate::recovery::{self, Eviction, RecoveryError};
use crate::types::boot_ms;
use elpis_node_api::{DatabaseKind, Role};
use incarnation::Incarnations;
use member::Member;
use parking_lot::{Mutex, RwLock};
use registry::Registry;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum number of events retained for the status.
const MAX_EVENTS: usize = 100;

/// Startup configuration of the node daemon.
#[derive(Clone, Debug)]
pub struct DaemonConfig {
    /// Data directory, names, addresses and timing profile.
    pub raft: raft_node::Config,
    /// Path of the socket on which this node's services connect to the daemon.
    pub socket: PathBuf,
    /// Lists this machine's IP addresses. Set if they are assigned dynamically, so that a change is reported
    /// to the cluster.
    pub interfaces: Option<addresses::Interfaces>,
    /// Whether a new cluster starts with the timing profile that fits the measurements, instead of the
    /// profile in `raft`.
    pub auto_profile: bool,
    /// Services that should run on this node.
    pub roles: Vec<Role>,
    /// Role of each service user, by user ID; empty if the services have no dedicated users.
    pub users: BTreeMap<u32, Role>,
    /// Multicast group on which machines announce that they are waiting to join; `None` disables discovery.
    pub beacon_group: Option<SocketAddrV4>,
    /// Host operations that allow another cluster to add this machine; `None` if a join can only be started
    /// locally.
    pub candidate_host: Option<Arc<dyn discovery::CandidateHost>>,
    /// Creates and drops database accounts while this node is master.
    pub account_provisioner: accounts::Provisioner,
    /// Launches the supervisor of this node's managed database server; `None` if this node never runs one.
    pub supervisor_launcher: Option<database::SupervisorLauncher>,
    /// Backs up this node's database; `None` if this node cannot create backups.
    pub backup_runner: Option<backup::BackupRunner>,
    /// Host operations for updates; `None` if the machine is not updated by the cluster.
    pub machine: Option<Arc<dyn update::Machine>>,
    /// Executes the console's requests for this machine's settings, logs and diagnostics; `None` refuses them.
    pub machine_host: Option<Arc<dyn machine::MachineHost>>,
}

/// A fatal error of the node daemon.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    #[error("another node daemon is listening on {0}; stop it first, or choose another data directory")]
    SocketInUse(PathBuf),
    #[error("cannot use the socket {path}: {source}; check the directory's owner and permissions")]
    Socket { path: PathBuf, source: std::io::Error },
    #[error("cannot read the incarnation counters: {0}; restore incarnations.json in the data directory")]
    Incarnations(#[source] std::io::Error),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(
        "cannot read given-up.json in the data directory: {0}; if this node was reset and has \
         rejoined, delete that file"
    )]
    EvictionMarker(#[source] std::io::Error),
    #[error(
        "this node will continue alone as generation {0}; the node daemon is exiting and must be restarted"
    )]
    RecoveryRestart(u64),
    #[error("{0}; the node daemon is exiting and will report this in its status after a restart")]
    Evicted(String),
    #[error("this node is switching to profile {0}; the node daemon is exiting and must be restarted")]
    ProfileRestart(Profile),
    #[error(
        "the Raft log was damaged ({0}), so this node has joined again; the node daemon is exiting and must be restarted"
    )]
    Rejoined(String),
    #[error(
        "the Raft log is damaged ({damage}), and this node cannot join again: {why}. Start the other nodes, or recover the \
         quorum on one of them; without any, reset this node and restore a backup"
    )]
    DamagedLog { damage: String, why: String },
    #[error("Raft stopped permanently: {0}; check the disk")]
    RaftStopped(String),
}

/// State shared by all tasks of the node daemon.
#[derive(Debug)]
struct Daemon {
    config: DaemonConfig,
    registry: Mutex<Registry>,
    member: RwLock<Option<Arc<Member>>>,
    /// The node's key and cluster membership. Locked while a cluster is created or joined, so that only one
    /// such operation runs at a time.
    identity: Arc<tokio::sync::Mutex<Identity>>,
    join: Mutex<JoinProgress>,
    events: Mutex<VecDeque<NodeEvent>>,
    log_overrides: Mutex<log_level::LogOverrides>,
    /// Update image stored on this machine.
    image_store: update::ImageStore,
    gauge: Mutex<LatencyRecorder>,
    /// Machines that have announced that they are waiting to join.
    candidates: Mutex<DiscoveredMachines>,
    admissions: add_node::Admissions,
    last_backup: backup::LastBackup,
    drills: drill::Drills,
    /// Explanation for operators if the cluster has continued without this node, which is then no longer a
    /// member.
    eviction_reason: Option<String>,
    /// When this node last replaced itself because its Raft log was damaged, in Unix seconds.
    rejoined_at: Option<i64>,
    /// The services that may still have the node's previous key and ID.
    outdated_services: Mutex<Vec<Role>>,
    /// Why this node lacks a setting of the member that it has replaced.
    restore_error: Mutex<Option<String>>,
    /// The first fatal error; set when the daemon has to stop on its own.
    fatal_error: Mutex<Option<DaemonError>>,
    /// Read-locked by the requests that a restart for another timing profile must wait for.
    profile_restart: Arc<tokio::sync::RwLock<()>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Runs the node daemon until `stop` is cancelled. A node without a cluster serves its socket and waits for
/// `init` or `join`.
///
/// # Errors
/// If the socket, the port or the disk cannot be used, or Raft stops permanently.
pub async fn run(config: DaemonConfig, stop: CancellationToken) -> Result<(), DaemonError> {
    drill::stay_offline(&config.raft.data_dir, &stop).await;
    if rejoin::roll_forward(&config.raft.data_dir).map_err(NodeError::Disk)? {
        tracing::info!("this node has joined again, and starts with its new key");
    }
    let mut identity = Identity::open(&config.raft.data_dir)?;
    let counters = Incarnations::open(&config.raft.data_dir).map_err(DaemonError::Incarnations)?;
    let listener = sock::bind(&config.socket).await?;
    let recovered = recovery::roll_forward(&mut identity).await?;
    let eviction_reason = match &identity.enrollment {
        Some(membership) => Eviction::read(identity.data_dir(), membership)
            .map_err(DaemonError::EvictionMarker)?
            .map(|marker| marker.message(membership.generation)),
        None => None,
    };
    let is_member = identity.enrollment.is_some();
    let mut registry = Registry::new(&config.roles, counters, boot_ms());
    registry.record_start(NODE_DAEMON, run_marker::create(&config.raft.data_dir), boot_ms());
    let daemon = Arc::new(Daemon {
        registry: Mutex::new(registry),
        member: RwLock::default(),
        identity: Arc::new(tokio::sync::Mutex::new(identity)),
        join: Mutex::default(),
        events: Mutex::default(),
        log_overrides: Mutex::default(),
        image_store: update::ImageStore::open(config.machine.clone(), &config.raft.data_dir),
        gauge: Mutex::default(),
        candidates: Mutex::default(),
        admissions: add_node::Admissions::default(),
        last_backup: backup::LastBackup::default(),
        drills: drill::Drills::open(&config.raft.data_dir),
        eviction_reason,
        rejoined_at: rejoin::last_time(&config.raft.data_dir).map_err(NodeError::Disk)?,
        outdated_services: Mutex::new(
            rejoin::outdated_services(&config.raft.data_dir).map_err(NodeError::Disk)?,
        ),
        restore_error: Mutex::default(),
        fatal_error: Mutex::default(),
        profile_restart: Arc::default(),
        tasks: TaskTracker::new(),
        stop: stop.child_token(),
        config,
    });
    if let Some(why) = &daemon.eviction_reason {
        tracing::error!(why, "this node is no longer a cluster member");
        elpis_node_api::status::set(format!("no longer a cluster member: {why}"));
        daemon.record_event(None, "cluster", why);
    } else if is_member {
        let identity = daemon.identity.lock().await.clone();
        let node = Box::pin(rejoin::start(&daemon, &identity)).await?;
        daemon.start_member_tasks(node, &identity);
        if let Some(recovery_request) = recovered {
            daemon.record_event(
                None,
                "cluster",
                &format!("generation {}: {}", recovery_request.generation, recovery_request.what),
            );
        }
    } else {
        tracing::info!(
            "this node is not part of a cluster; waiting for `elpis cluster init` or `elpis join`"
        );
        elpis_node_api::status::set("waiting to create or join a cluster".to_owned());
    }
    daemon.tasks.spawn(sock::serve(Arc::clone(&daemon), listener));
    daemon.tasks.spawn(watchdog::run(Arc::clone(&daemon)));
    daemon.tasks.spawn(timing::measure(Arc::clone(&daemon)));
    daemon.stop.cancelled().await;
    if !matches!(*daemon.fatal_error.lock(), Some(DaemonError::RaftStopped(_))) {
        run_marker::remove(&daemon.config.raft.data_dir);
    }
    daemon.tasks.close();
    daemon.tasks.wait().await;
    let member = daemon.member.write().take();
    if let Some(member) = member {
        member.node.shutdown().await;
    }
    // Leave the socket file in place: by now it could belong to a new daemon. A stale file is replaced at
    // startup.
    match daemon.fatal_error.lock().take() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

impl Daemon {
    /// Returns the membership state, or `None` if this node is not in a cluster.
    fn member(&self) -> Option<Arc<Member>> {
        self.member.read().clone()
    }

    /// Returns the error that explains why this node is not a member.
    fn not_member_error(&self) -> sock::HttpError {
        match &self.eviction_reason {
            Some(why) => sock::HttpError(hyper::StatusCode::SERVICE_UNAVAILABLE, why.clone()),
            None => sock::HttpError::no_cluster(),
        }
    }

    /// Stores the membership state and starts all tasks that require a cluster.
    fn start_member_tasks(self: &Arc<Self>, node: RaftNode, identity: &Identity) {
        let member = Arc::new(Member::new(node, &self.config, identity));
        if identity.enrollment.as_ref().is_some_and(|enrollment| enrollment.witness) {
            self.registry.lock().restrict_to_witness();
        }
        master::register_rpc_handler(self, &member);
        *self.member.write() = Some(Arc::clone(&member));
        self.tasks.spawn(lease_renewal::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(lease_renewal::publish(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(accounts::run(Arc::clone(self), Arc::clone(&member)));
        for kind in DatabaseKind::ALL {
            self.tasks.spawn(database::run(Arc::clone(self), Arc::clone(&member), kind));
        }
        self.tasks.spawn(quorum_loss::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(update::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(addresses::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(discovery::listen(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(discovery::announce_while_unused(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(timing::persist_profile(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(rejoin::complete(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(rejoin::persist_peers(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(drill::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(master::run(Arc::clone(self), member));
    }

    /// Logs an event and retains it for the status.
    fn record_event(&self, role: Option<Role>, kind: &str, text: &str) {
        let at_ms = match self.member() {
            Some(member) => member.cluster_now_ms(),
            None => crate::types::unix_ms(),
        };
        let role = role.map_or("node", Role::as_str);
        tracing::info!(role, kind, text, "event");
        let mut events = self.events.lock();
        while events.len() >= MAX_EVENTS {
            events.pop_front();
        }
        events.push_back(NodeEvent { at_ms, role: role.into(), kind: kind.into(), text: text.into() });
    }

    /// Stops the daemon with a fatal error.
    fn fail(&self, error: DaemonError) {
        tracing::error!(%error, "the node daemon is stopping");
        self.fatal_error.lock().get_or_insert(error);
        self.stop.cancel();
    }
}

/// Returns the latest multiple of `period` since a common start. Timers that expire at such times share their wake-ups.
fn last_multiple(period: Duration) -> tokio::time::Instant {
    static START: std::sync::OnceLock<tokio::time::Instant> = std::sync::OnceLock::new();
    let now = tokio::time::Instant::now();
    let elapsed = now.saturating_duration_since(*START.get_or_init(|| now));
    now - Duration::from_nanos_u128(elapsed.as_nanos() % period.as_nanos())
}

/// Creates an interval that ticks now and then at each [multiple](last_multiple) of `period`, and skips missed ticks.
fn interval(period: Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval_at(last_multiple(period), period);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    ticks
}
