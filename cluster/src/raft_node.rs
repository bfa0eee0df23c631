//! This node's part of the Raft group: the interface that the node daemon uses.

mod error;
mod in_term;
mod members;
mod propose;
mod reconcile;
mod rpc;
mod service;
mod view;

pub use error::NodeError;
pub use members::MemberChange;
pub(crate) use rpc::{ASK, PIN, call_frame};
pub use view::{Elected, RaftView, raft_view_of};

use crate::identity::{Identity, Place};
use crate::log_store::LogStore;
use crate::network::{Factory, Kind, Lane, Peers, serve};
use crate::profile::{Change, Kept, Profile};
use crate::state::{Applied, ClusterState, Command};
use crate::state_machine::StateMachine;
use crate::types::{FIRST_NODE, Timings, TypeConfig, boot_ms, monotonic_ms};
use crate::vote_delay::Quiet;
use futures_util::future::BoxFuture;
use openraft::{BasicNode, Raft, SnapshotPolicy};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Timeout for a custom call.
const CALL: Duration = Duration::from_millis(400);
/// How long a starting voter waits for the other members' hellos before it stands for election.
const GREET: Duration = Duration::from_millis(500);

/// Startup configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    pub data_dir: PathBuf,
    pub name: String,
    /// Listen address of the cluster port.
    pub listen: SocketAddr,
    /// Address at which the other nodes reach this node.
    pub advertise: String,
    pub spool_address: String,
    pub console_address: String,
    pub gate_address: String,
    /// Initial timing profile of a cluster that this node creates. Also used if the node's enrollment
    /// specifies none.
    pub profile: Profile,
}

/// Handler for custom calls. Its arguments are the peer, the kind and the body.
pub type CallHandler =
    Arc<dyn Fn(u64, String, Vec<u8>) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync>;

type TheRaft = Raft<TypeConfig, StateMachine>;

pub(crate) struct Inner {
    config: Config,
    id: u64,
    /// The timing profile that Raft was started with on this node.
    patience: Profile,
    raft: TheRaft,
    peers: Arc<Peers>,
    store: LogStore,
    state: watch::Receiver<Arc<ClusterState>>,
    quiet: Quiet,
    sole: std::sync::atomic::AtomicBool,
    elected: Mutex<Option<view::Elected>>,
    transferring: AtomicU64,
    /// Offset between the boot and monotonic clocks, and the monotonic time of its last change, in
    /// milliseconds. It changes only across a suspend.
    suspend: Mutex<(i64, i64)>,
    handler: RwLock<Option<CallHandler>>,
    /// Current boot ID of each member, with the time of its last frame.
    boots: Mutex<BTreeMap<u64, (String, i64)>>,
    /// Serializes membership changes.
    changing: tokio::sync::Mutex<()>,
    /// `CLOCK_MONOTONIC` time of the last membership change seen by this node, in milliseconds. Initially the
    /// start time.
    changed_at: AtomicI64,
    /// Limits the joins that this node serves.
    pub(crate) door: crate::bootstrap::Door,
    /// This machine's own code, while it waits for an invitation from another cluster.
    pub(crate) waits: crate::bootstrap::Waits,
}

/// This node's Raft instance, cluster port and connections. Clones share them. They stop on
/// [`RaftNode::shutdown`] or when the last clone is dropped.
#[derive(Clone)]
pub struct RaftNode {
    inner: Arc<Inner>,
    tasks: TaskTracker,
    _stop: Arc<DropGuard>,
    token: CancellationToken,
}

impl std::fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RaftNode({})", self.inner.id)
    }
}

impl RaftNode {
    /// Starts the node from its state on disk. The node must belong to a cluster: see
    /// [`RaftNode::init_cluster`].
    ///
    /// # Errors
    /// If the node belongs to no cluster, or the port or the disk cannot be used.
    pub async fn start(config: Config, identity: Identity) -> Result<RaftNode, NodeError> {
        let place = identity.place.clone().ok_or(NodeError::NoCluster)?;
        let listener = TcpListener::bind(config.listen)
            .await
            .map_err(|source| NodeError::Port { address: config.listen.to_string(), source })?;
        Self::start_on(config, identity, place, listener).await
    }

    async fn start_on(
        config: Config,
        identity: Identity,
        place: Place,
        listener: TcpListener,
    ) -> Result<RaftNode, NodeError> {
        let store = LogStore::open(&config.data_dir.join("raft.redb")).await?;
        let (machine, state) = StateMachine::open(store.clone()).await?;
        let server_config = crate::tls::server(&identity)?;
        let mut identity = identity;
        identity.place = Some(place.clone());
        let patience = place.profile.map_or(config.profile, |kept| kept.patience);
        let peers = Arc::new(Peers::new(identity, state.clone(), patience));
        let raft_config = raft_config(&place.cluster, &patience.timings());
        let raft_config = Arc::new(raft_config.validate().map_err(NodeError::raft)?);
        let raft: TheRaft =
            Raft::build(place.node, raft_config, Factory(Arc::clone(&peers)), store.clone(), machine)
                .await
                .map_err(NodeError::raft)?;
        // A restarted voter has forgotten which leader it promised not to depose, so it stays out of
        // elections for election_max.
        raft.runtime_config().elect(false);
        raft.run();
        let voters: Vec<u64> = raft
            .with_raft_state(|state| state.membership_state.effective().membership().voter_ids().collect())
            .await
            .map_err(NodeError::raft)?;
        let sole = voters.is_empty() || voters == [place.node];
        let now = monotonic_ms();
        let quiet = Quiet::new(now, patience.timings().election_max_ms);
        let inner = Arc::new(Inner {
            id: place.node,
            patience,
            raft,
            peers,
            store,
            state,
            quiet,
            sole: sole.into(),
            elected: Mutex::default(),
            transferring: AtomicU64::new(0),
            suspend: Mutex::new((boot_ms() - now, i64::MIN)),
            handler: RwLock::default(),
            boots: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            changed_at: AtomicI64::new(now),
            door: crate::bootstrap::Door::default(),
            waits: crate::bootstrap::Waits::default(),
            config,
        });
        let token = CancellationToken::new();
        let tasks = TaskTracker::new();
        tasks.spawn(serve(listener, server_config, Arc::clone(&inner), tasks.clone(), token.clone()));
        tasks.spawn(view::watch_elections(Arc::clone(&inner), token.clone()));
        tasks.spawn(reconcile::keep(Arc::clone(&inner), token.clone()));
        let wait = Duration::from_millis(quiet.stands_in_ms(now, sole));
        if wait.is_zero() {
            inner.raft.runtime_config().elect(true);
        } else {
            let (inner, token) = (Arc::clone(&inner), token.clone());
            tasks.spawn(async move {
                // Before standing for election, check whether the cluster was recovered without this node.
                let greeted = async { tokio::join!(tokio::time::sleep(wait), inner.peers.greet_all(GREET)) };
                tokio::select! {
                    () = token.cancelled() => {}
                    _ = greeted => if inner.peers.newer().is_none() {
                        inner.raft.runtime_config().elect(true);
                    },
                }
            });
        }
        Ok(RaftNode { inner, tasks, _stop: Arc::new(token.clone().drop_guard()), token })
    }

    /// Creates a single-node cluster. `node.json` is written last, so an attempt that fails partway has no
    /// lasting effect.
    ///
    /// # Errors
    /// If this node already belongs to a cluster, or the port or the disk cannot be used.
    pub async fn init_cluster(
        config: Config,
        identity: &mut Identity,
        cluster_name: &str,
    ) -> Result<RaftNode, NodeError> {
        if let Some(place) = &identity.place {
            return Err(NodeError::HasCluster(place.cluster.clone()));
        }
        let (cluster, uuid) = (crate::identity::new_uuid()?, crate::identity::new_uuid()?);
        // The initial profile is step 1 of the agreed timing profile.
        let profile = Some(Kept { patience: config.profile, step: 1 });
        let place = Place {
            version: 1,
            node: FIRST_NODE,
            uuid,
            cluster,
            generation: 1,
            peers: BTreeMap::new(),
            profile,
        };
        remove_log(&config)?;
        identity.make_cluster_key()?;
        let listener = TcpListener::bind(config.listen)
            .await
            .map_err(|source| NodeError::Port { address: config.listen.to_string(), source })?;
        let node = Self::start_on(config.clone(), identity.clone(), place.clone(), listener).await?;
        let first = BTreeMap::from([(FIRST_NODE, BasicNode::new(config.advertise.clone()))]);
        node.inner.raft.initialize(first).await.map_err(NodeError::raft)?;
        let begin = Command::Batch(vec![
            Command::InitCluster { uuid: place.cluster.clone(), name: cluster_name.to_owned() },
            Command::Profile(Change::Formed(config.profile)),
            node.admission(&place.uuid, &identity.spki),
        ]);
        match node.propose(begin).await? {
            Applied::Batch(done) if done.last() == Some(&Applied::Admitted(FIRST_NODE)) => {}
            odd => {
                return Err(NodeError::Raft(format!(
                    "unexpected result of the first log entry: {odd:?}; empty the data directory and \
                     try again"
                )));
            }
        }
        identity.settle(place)?;
        Ok(node)
    }

    /// Starts the node for the first time in a cluster that has admitted it, and stores its enrollment.
    pub(crate) async fn start_new(
        config: Config,
        identity: &mut Identity,
        place: Place,
        listener: TcpListener,
    ) -> Result<RaftNode, NodeError> {
        remove_log(&config)?;
        identity.settle(place.clone())?;
        Self::start_on(config, identity.clone(), place, listener).await
    }

    fn admission(&self, uuid: &str, spki: &str) -> Command {
        let config = &self.inner.config;
        Command::AdmitNode {
            uuid: uuid.to_owned(),
            name: config.name.clone(),
            spki: spki.to_owned(),
            address: config.advertise.clone(),
            spool_address: config.spool_address.clone(),
            console_address: config.console_address.clone(),
            gate_address: config.gate_address.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    pub(crate) fn inner(&self) -> &Arc<Inner> {
        &self.inner
    }

    /// Returns the ID of this node.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.inner.id
    }

    /// Returns the timing profile that this node's Raft runs with.
    #[must_use]
    pub fn patience(&self) -> Profile {
        self.inner.patience()
    }

    /// Returns the startup configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.inner.config
    }

    /// Subscribes to the replicated state, which is published after each batch of applied entries.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.state.clone()
    }

    /// Returns this node's current view of Raft.
    #[must_use]
    pub fn raft_view(&self) -> RaftView {
        self.inner.view()
    }

    /// Returns the eviction marker if a member of a later generation has been seen. The cluster was then
    /// recovered without this node, which must stop.
    #[must_use]
    pub fn given_up(&self) -> Option<crate::recovery::GivenUp> {
        self.inner.peers.newer()
    }

    /// Proposes a command through the leader, on whichever node that is, and waits until the leader has
    /// applied it.
    ///
    /// # Errors
    /// [`NodeError::Refused`] if the state machine rejected it, and [`NodeError::OutcomeUnknown`] if it may
    /// or may not have been written. Any other error means that it was not written.
    pub async fn propose(&self, command: Command) -> Result<Applied, NodeError> {
        self.inner.propose(command).await
    }

    /// Calls the handler of a node.
    ///
    /// # Errors
    /// If there is no response within 400 ms, or the handler returns an error.
    pub async fn call(&self, node: u64, kind: &str, body: Vec<u8>) -> Result<Vec<u8>, NodeError> {
        if node == self.inner.id {
            return self.inner.handle(node, kind.to_owned(), body).await.map_err(NodeError::Handler);
        }
        let frame = call_frame(kind, &body)
            .ok_or_else(|| NodeError::Handler("the name of the call is too long".to_owned()))?;
        Ok(self.inner.peers.ask(node, Lane::Call, Kind::Call, &frame, CALL).await?)
    }

    /// Like [`RaftNode::call`], but on a separate connection and with a custom timeout, for slow responses.
    ///
    /// # Errors
    /// The same as for [`RaftNode::call`].
    pub async fn fetch(
        &self,
        node: u64,
        kind: &str,
        body: Vec<u8>,
        patience: Duration,
    ) -> Result<Vec<u8>, NodeError> {
        let frame = call_frame(kind, &body)
            .ok_or_else(|| NodeError::Handler("the name of the call is too long".to_owned()))?;
        Ok(self.inner.peers.ask(node, Lane::Bulk, Kind::Call, &frame, patience).await?)
    }

    /// Sets the handler for calls from other nodes, and from this node to itself.
    pub fn on_call<F, Fut>(&self, handler: F)
    where
        F: Fn(u64, String, Vec<u8>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Vec<u8>, String>> + Send + 'static,
    {
        let handler: CallHandler = Arc::new(move |peer, kind, body| Box::pin(handler(peer, kind, body)));
        *self.inner.handler.write().unwrap_or_else(PoisonError::into_inner) = Some(handler);
    }

    /// Changes the Raft membership through the leader.
    ///
    /// # Errors
    /// If there is no leader, or it rejects the change.
    pub async fn change_members(&self, change: MemberChange) -> Result<(), NodeError> {
        self.inner.change_members(change).await
    }

    /// Transfers leadership to a follower. The caller must have stopped granting leases;
    /// [`RaftView::transferring`] is set from now on.
    ///
    /// # Errors
    /// If this node is not the leader or was elected less than ten seconds ago, or the follower lags.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), NodeError> {
        self.inner.transfer_leader(to).await
    }

    /// Stops Raft, the cluster port and all connections, and waits for them to finish.
    pub async fn shutdown(&self) {
        self.token.cancel();
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not stop cleanly");
        }
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Returns the openraft configuration for a cluster with these timings.
#[must_use]
pub fn raft_config(cluster: &str, timings: &Timings) -> openraft::Config {
    openraft::Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: timings.heartbeat_ms,
        election_timeout_min: timings.election_min_ms,
        election_timeout_max: timings.election_max_ms,
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(1000),
        max_in_snapshot_log_to_keep: 500,
        install_snapshot_timeout: 10_000,
        ..openraft::Config::default()
    }
}

fn remove_log(config: &Config) -> Result<(), NodeError> {
    Ok(elpis_node_api::atomic_file::remove(&config.data_dir.join("raft.redb"))?)
}
