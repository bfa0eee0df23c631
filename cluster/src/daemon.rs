//! The node daemon: one process that runs Raft, maintains leases, supervises this node's services and serves
//! their socket, `node.sock`.
//!
//! The decision logic is pure and lives in `state`, `lease`, `plan` and `leader`. This module adds the
//! clocks, files, sockets and tasks. All tasks share one cancellation token:
//!
//! | task | interval | file |
//! |---|---|---|
//! | socket server, with one task per connection and watch stream | | `daemon/sock.rs` |
//! | lease renewal | 200 ms, immediately after a shard release | `daemon/renew.rs` |
//! | lease publication to the watch streams | 100 ms and on change | `daemon/renew.rs` |
//! | service watchdog | 100 ms | `daemon/watchdog.rs` |
//! | master tasks, while this node is master | 50 ms | `daemon/master.rs` |
//! | commands for the local database supervisors | on change | `daemon/database.rs` |
//! | peer polling, while there is no master | 1 s | `daemon/quorum_loss.rs` |
//! | versions and images, if the cluster updates this machine | 1 s | `daemon/update.rs` |
//! | measurement of stalls, disk latency and round trips | 50 ms | `daemon/timing.rs` |
//! | persistence of the agreed timing profile | on change | `daemon/timing.rs` |
//! | discovery and announcement of machines waiting to join | 5 s | `daemon/discovery.rs` |
//! | database accounts, while this node is master | 1 s and on change | `daemon/accounts.rs` |

mod accept;
pub mod accounts;
pub mod addresses;
mod admin;
mod adopt;
mod audit;
pub mod backup;
mod callback;
pub mod database;
pub mod discovery;
mod formation;
mod history;
mod incarnation;
mod log_level;
mod master;
mod member;
pub mod messages;
pub mod process;
mod quorum_loss;
mod recover;
pub mod registry;
mod renew;
mod restore;
mod roles;
mod sock;
mod status;
mod timing;
pub mod update;
mod watchdog;
mod worker_state;

pub use accept::AcceptLine;
pub use adopt::{PositionLine, WaitLine};
use formation::Joining;
pub use formation::{JoinStatus, Step};
pub use history::HistoryLine;
pub use quorum_loss::MajorityLine;
pub use status::{
    CopyLine, DatabaseLine, DiskLine, EventLine, Failed, MovedLine, NodeLine, Shards, Status, UpdateLine,
    UpdateNode,
};
pub use timing::{MarginsLine, ProfileLine};

use crate::beacon::Heard;
use crate::identity::{Identity, IdentityError};
use crate::profile::Profile;
use crate::profile::headroom::Gauge;
use crate::raft_node::{self, NodeError, RaftNode};
use crate::recovery::{self, GivenUp, RecoveryError};
use crate::types::boot_ms;
use elpis_node_api::{DatabaseKind, Role};
use incarnation::Incarnations;
use member::Member;
use registry::Registry;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum number of events retained for the status.
const MAX_EVENTS: usize = 100;

/// Startup configuration of the node daemon.
#[derive(Clone, Debug)]
pub struct AgentConfig {
    /// Data directory, names, addresses and timing profile.
    pub raft: raft_node::Config,
    /// Path of the socket on which this node's services connect to the daemon.
    pub socket: PathBuf,
    /// Lists this machine's IP addresses. Set if they are assigned dynamically, so that a change is reported
    /// to the cluster.
    pub cards: Option<addresses::Cards>,
    /// Whether a new cluster starts with the timing profile that fits the measurements, instead of the
    /// profile in `raft`.
    pub measured: bool,
    /// Services that should run on this node.
    pub roles: Vec<Role>,
    /// Role of each service user, by user ID; empty if the services have no dedicated users.
    pub users: BTreeMap<u32, Role>,
    /// Multicast group on which machines announce that they are waiting to join; `None` disables discovery.
    pub beacons: Option<SocketAddrV4>,
    /// Host operations that allow another cluster to add this machine; `None` if a join can only be started
    /// locally.
    pub newcomer: Option<Arc<dyn discovery::Newcomer>>,
    /// Creates and drops database accounts while this node is master.
    pub accounts: accounts::Maker,
    /// Launches the supervisor of this node's managed database server; `None` if this node never runs one.
    pub database: Option<database::Hand>,
    /// Backs up this node's database; `None` if this node cannot create backups.
    pub backups: Option<backup::Maker>,
    /// Host operations for updates; `None` if the machine is not updated by the cluster.
    pub machine: Option<Arc<dyn update::Machine>>,
}

/// A fatal error of the node daemon.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error("another node daemon is listening on {0}; stop it first, or choose another data directory")]
    SocketTaken(PathBuf),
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
    Mark(#[source] std::io::Error),
    #[error(
        "this node will continue alone as generation {0}; the node daemon is exiting and must be restarted"
    )]
    Recovers(u64),
    #[error("{0}; the node daemon is exiting and will report this in its status after a restart")]
    GivenUp(String),
    #[error("this node is switching to profile {0}; the node daemon is exiting and must be restarted")]
    OtherProfile(Profile),
    #[error("Raft stopped permanently: {0}; remove this node from the cluster, then reset and rejoin it")]
    RaftStopped(String),
}

/// State shared by all tasks of the node daemon.
#[derive(Debug)]
struct Agent {
    config: AgentConfig,
    registry: Mutex<Registry>,
    member: RwLock<Option<Arc<Member>>>,
    /// The node's key and cluster membership. Locked while a cluster is created or joined, so that only one
    /// such operation runs at a time.
    identity: Arc<tokio::sync::Mutex<Identity>>,
    join: Mutex<Joining>,
    events: Mutex<VecDeque<EventLine>>,
    logs: Mutex<log_level::Logs>,
    /// Update image stored on this machine.
    shelf: update::Shelf,
    gauge: Mutex<Gauge>,
    /// Machines that have announced that they are waiting to join.
    heard: Mutex<Heard>,
    accepts: accept::Accepts,
    backup: backup::Last,
    /// Explanation for operators if the cluster has continued without this node, which is then no longer a
    /// member.
    given_up: Option<String>,
    /// The first fatal error; set when the daemon has to stop on its own.
    failed: Mutex<Option<AgentError>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Runs the node daemon until `stop` is cancelled. A node without a cluster serves its socket and waits for
/// `init` or `join`.
///
/// # Errors
/// If the socket, the port or the disk cannot be used, or Raft stops permanently.
pub async fn run(config: AgentConfig, stop: CancellationToken) -> Result<(), AgentError> {
    let mut identity = Identity::open(&config.raft.data_dir)?;
    let counters = Incarnations::open(&config.raft.data_dir).map_err(AgentError::Incarnations)?;
    let listener = sock::bind(&config.socket).await?;
    let recovered = recovery::roll_forward(&mut identity).await?;
    let given_up = match &identity.place {
        Some(place) => GivenUp::read(identity.folder(), place)
            .map_err(AgentError::Mark)?
            .map(|mark| mark.words(place.generation)),
        None => None,
    };
    let has_place = identity.place.is_some();
    let agent = Arc::new(Agent {
        registry: Mutex::new(Registry::new(&config.roles, counters, boot_ms())),
        member: RwLock::default(),
        identity: Arc::new(tokio::sync::Mutex::new(identity)),
        join: Mutex::default(),
        events: Mutex::default(),
        logs: Mutex::default(),
        shelf: update::Shelf::open(config.machine.clone(), &config.raft.data_dir),
        gauge: Mutex::default(),
        heard: Mutex::default(),
        accepts: accept::Accepts::default(),
        backup: backup::Last::default(),
        given_up,
        failed: Mutex::default(),
        tasks: TaskTracker::new(),
        stop: stop.child_token(),
        config,
    });
    if let Some(why) = &agent.given_up {
        tracing::error!(why, "this node is no longer a cluster member");
        elpis_node_api::status::say(format!("no longer a cluster member: {why}"));
        agent.note(None, "cluster", why);
    } else if has_place {
        let identity = agent.identity.lock().await.clone();
        let node = RaftNode::start(agent.config.raft.clone(), identity.clone()).await?;
        agent.enter(node, &identity);
        if let Some(order) = recovered {
            agent.note(None, "cluster", &format!("generation {}: {}", order.generation, order.what));
        }
    } else {
        tracing::info!(
            "this node is not part of a cluster; waiting for `elpis cluster init` or `elpis join`"
        );
        elpis_node_api::status::say("waiting to create or join a cluster".to_owned());
    }
    agent.tasks.spawn(sock::serve(Arc::clone(&agent), listener));
    agent.tasks.spawn(watchdog::run(Arc::clone(&agent)));
    agent.tasks.spawn(timing::measure(Arc::clone(&agent)));
    agent.stop.cancelled().await;
    agent.tasks.close();
    agent.tasks.wait().await;
    let member = agent.member.write().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(member) = member {
        member.node.shutdown().await;
    }
    // Leave the socket file in place: by now it could belong to a new daemon. A stale file is replaced at
    // startup.
    match locked(&agent.failed).take() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

impl Agent {
    /// Returns the membership state, or `None` if this node is not in a cluster.
    fn member(&self) -> Option<Arc<Member>> {
        self.member.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the error that explains why this node is not a member.
    fn no_member(&self) -> sock::No {
        match &self.given_up {
            Some(why) => sock::No(hyper::StatusCode::SERVICE_UNAVAILABLE, why.clone()),
            None => sock::No::no_cluster(),
        }
    }

    /// Stores the membership state and starts all tasks that require a cluster.
    fn enter(self: &Arc<Self>, node: RaftNode, identity: &Identity) {
        let member = Arc::new(Member::new(node, &self.config, identity));
        master::answer_calls(self, &member);
        *self.member.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&member));
        self.tasks.spawn(renew::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(renew::publish(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(accounts::run(Arc::clone(self), Arc::clone(&member)));
        for kind in DatabaseKind::ALL {
            self.tasks.spawn(database::run(Arc::clone(self), Arc::clone(&member), kind));
        }
        self.tasks.spawn(quorum_loss::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(update::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(addresses::run(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(discovery::listen(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(discovery::wait(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(timing::keep(Arc::clone(self), Arc::clone(&member)));
        self.tasks.spawn(master::run(Arc::clone(self), member));
    }

    /// Logs an event and retains it for the status.
    fn note(&self, role: Option<Role>, kind: &str, text: &str) {
        let at_ms = match self.member() {
            Some(member) => member.cluster_now_ms(),
            None => crate::types::unix_ms(),
        };
        let role = role.map_or("node", Role::as_str);
        tracing::info!(role, kind, text, "event");
        let mut events = locked(&self.events);
        while events.len() >= MAX_EVENTS {
            events.pop_front();
        }
        events.push_back(EventLine { at_ms, role: role.into(), kind: kind.into(), text: text.into() });
    }

    /// Stops the daemon with a fatal error.
    fn fail(&self, error: AgentError) {
        tracing::error!(%error, "the node daemon is stopping");
        locked(&self.failed).get_or_insert(error);
        self.stop.cancel();
    }
}

/// Creates an interval in which a late tick delays the following ones.
fn every(pace: Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(pace);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    ticks
}

/// Locks a mutex, ignoring poisoning. This is safe because no critical section in the daemon leaves a partial
/// update behind.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
