//! `elpis tentacle-server`: receives agents' files and writes them to the spool. Each file is on two disks
//! before the second `SEND OK`.

mod files;
mod group_commit;
mod metrics;
mod rejections;
mod relay;
mod replica_batches;
mod replica_store;
mod replication;
mod session;

pub use files::{FilterError, Filters};

use crate::peer::{self, Peers};
use crate::protocol;
use crate::spool::{Intake, Limits, Spool, SpoolError};
use crate::tls::NodeKey;
use elpis_node_api::{ClusterMap, NodeId, Progress};
use elpis_tls::{CertResolver, TlsError};
use rejections::{Rejection, RejectionReporter};
use replica_store::ReplicaStore;
use replication::Replicator;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between reads of the password file.
const PASSWORD_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between cleanups of the spool's journal.
const JOURNAL_CLEANUP_INTERVAL: Duration = Duration::from_millis(500);
/// Idle time after which a connection from another node is closed.
const PEER_IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of concurrent connections from other nodes.
const MAX_PEER_CONNECTIONS: usize = 2_048;

/// The server's view of the cluster, from the node daemon's lease updates (`Link` in elpis-node-api).
#[derive(Clone)]
pub struct Cluster {
    /// ID of this node.
    pub node: NodeId,
    /// Latest cluster map.
    pub map: watch::Receiver<Arc<ClusterMap>>,
    /// Clock that returns cluster time in Unix milliseconds.
    pub now_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
}

impl Cluster {
    pub(crate) fn map(&self) -> Arc<ClusterMap> {
        self.map.borrow().clone()
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("node", &self.node).finish_non_exhaustive()
    }
}

/// PEM files for TLS connections from agents.
#[derive(Clone, Debug)]
pub struct AgentTls {
    /// The machine's default certificate.
    pub cert: PathBuf,
    /// Private key of `cert`.
    pub key: PathBuf,
    /// Location of the custom certificate, which is used if the operator has installed one.
    pub custom_cert: Option<PathBuf>,
    /// If set, agents must present a client certificate issued by this CA.
    pub ca: Option<PathBuf>,
}

/// Server settings.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Listen address for agents.
    pub listen: SocketAddr,
    /// Listen address for other nodes. `None` disables replication.
    pub spool_listen: Option<SocketAddr>,
    /// Socket of the local data server, to which sources on other nodes deliver through the spool port.
    pub data_server_socket: Option<PathBuf>,
    /// Socket on which to listen for local sources that deliver to data servers on other nodes.
    pub relay_socket: Option<PathBuf>,
    /// This node's private key (PEM), created by the node daemon.
    pub node_key: PathBuf,
    /// Spool directory.
    pub spool: PathBuf,
    /// Size limits of the spool.
    pub spool_limits: Limits,
    /// Directory for files other than reports, such as agent configurations; it contains the filters'
    /// directories. With `None`, such files are neither accepted nor served, because a file name does not
    /// authenticate the sender and an agent runs the commands in its configuration.
    pub files: Option<PathBuf>,
    /// Rules that map those files to subdirectories, as `regex:folder;…`.
    pub filters: String,
    /// Whether those files may be overwritten.
    pub overwrite: bool,
    /// Limits of each session.
    pub session_limits: protocol::Limits,
    /// Maximum number of concurrent agent connections.
    pub max_connections: usize,
    /// Password that agents must send, if any.
    pub password: Option<String>,
    /// File to read the password from if `password` is not set. Changes take effect at run time. If the file
    /// does not exist, no password is required.
    pub password_file: Option<PathBuf>,
    /// TLS settings, if TLS is enabled.
    pub tls: Option<AgentTls>,
    /// Networks (address, prefix length) that may connect without TLS.
    pub plaintext_networks: Vec<(IpAddr, u8)>,
    /// Receives a notice about each agent that cannot connect, with its address and the remedy.
    pub rejection_notices: Option<mpsc::Sender<String>>,
    /// Receives the spool's metrics.
    pub progress: Progress,
}

impl ServerConfig {
    /// Returns the default settings for a spool directory: plaintext only from loopback addresses, and
    /// Pandora FMS's default filters.
    pub fn new(listen: SocketAddr, spool: PathBuf, node_key: PathBuf) -> ServerConfig {
        ServerConfig {
            listen,
            spool_listen: None,
            data_server_socket: None,
            relay_socket: None,
            node_key,
            files: None,
            spool,
            spool_limits: Limits::default(),
            filters: r".*\.conf:conf;.*\.md5:md5;.*\.zip:collections;.*\.lock:trans;.*\.rcmd:commands"
                .to_owned(),
            overwrite: false,
            session_limits: protocol::Limits::default(),
            max_connections: 1_000,
            password: None,
            password_file: None,
            tls: None,
            plaintext_networks: vec![([127, 0, 0, 0].into(), 8), (std::net::Ipv6Addr::LOCALHOST.into(), 128)],
            rejection_notices: None,
            progress: Progress::default(),
        }
    }
}

/// Error that prevents the server from starting.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The spool could not be opened.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// The TLS setup failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A file filter could not be set up.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// A TCP port could not be bound.
    #[error("cannot listen on {0}; check whether another process is using the port")]
    Listen(SocketAddr, #[source] io::Error),
    /// The relay socket for local sources could not be bound.
    #[error("cannot listen on {}; check that this service's user owns the directory", _0.display())]
    Relay(PathBuf, #[source] io::Error),
}

/// Maps a file name to its shard, or to `None` if the file is not a report.
pub type ShardOf = Arc<dyn Fn(&str) -> Option<u16> + Send + Sync>;

pub(crate) struct Shared {
    config: ServerConfig,
    shard_of: ShardOf,
    cluster: Cluster,
    filters: Filters,
    replicator: Replicator,
    /// The password that agents must currently send.
    password: watch::Receiver<Option<String>>,
}

/// Runs the server until `stop` is cancelled.
pub async fn run(
    config: ServerConfig,
    cluster: Cluster,
    shard_of: ShardOf,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let filters = Filters::parse(&config.filters)?;
    if let Some(files) = &config.files {
        filters.create_dirs(files)?;
    }
    let spool = Spool::open(&config.spool, config.spool_limits.clone())?;
    let intake = Arc::new(Intake::open_at(spool, cluster.node, (cluster.now_ms)())?);
    let tasks = TaskTracker::new();
    let acceptor = match &config.tls {
        Some(tls) => {
            let resolver = CertResolver::open(&tls.cert, &tls.key, tls.custom_cert.clone())?;
            tasks.spawn(resolver.clone().watch(stop.clone()));
            Some(TlsAcceptor::from(Arc::new(resolver.server_config(tls.ca.as_deref(), &[])?)))
        }
        None => None,
    };
    let listener = bind(config.listen).await?;
    let peers = match config.spool_listen {
        Some(address) => {
            let key = NodeKey::open(&config.node_key)?;
            let acceptor = TlsAcceptor::from(key.server_config(&cluster)?);
            let listener = bind(address).await?;
            tracing::info!(%address, "listening on the spool port");
            let data_server_socket = config.data_server_socket.clone();
            let context = PeerContext {
                intake: intake.clone(),
                replicas: ReplicaStore::new(intake.clone()),
                data_server_socket,
            };
            tasks.spawn(serve_peers(listener, acceptor, Arc::new(context), tasks.clone(), stop.clone()));
            let peers = Arc::new(Peers::new(key));
            if let Some(path) = &config.relay_socket {
                let listener =
                    relay::listen(path).map_err(|error| ServerError::Relay(path.clone(), error))?;
                let (tasks, stop) = (tasks.clone(), stop.clone());
                tasks.clone().spawn(relay::serve(listener, cluster.clone(), peers.clone(), tasks, stop));
            }
            Some(peers)
        }
        None => None,
    };
    tracing::info!(address = %config.listen, tls = acceptor.is_some(), "Tentacle server listening");
    let replicator = Replicator::new(cluster.clone(), intake.clone(), peers);
    tasks.spawn(clean_up_journal(intake.clone(), stop.clone()));
    tasks.spawn(metrics::publish(intake.clone(), cluster.clone(), config.progress.clone(), stop.clone()));
    let (password, current_password) = watch::channel(config.password.clone());
    if let (None, Some(file)) = (&config.password, config.password_file.clone()) {
        password.send_replace(read_password(&file, None));
        tasks.spawn(watch_password_file(file, password, stop.clone()));
    }
    let shared =
        Arc::new(Shared { config, shard_of, cluster, filters, replicator, password: current_password });
    tasks.spawn({
        let (shared, stop) = (shared.clone(), stop.clone());
        async move { shared.replicator.run_reconciliation(&stop).await }
    });
    // Accept in a spawned task, so that each connection starts on the thread that accepted it and wakes no
    // other thread.
    let agents = tokio::spawn(serve_agents(listener, acceptor, shared, tasks.clone(), stop));
    if let Err(error) = AbortOnDropHandle::new(agents).await
        && let Ok(panic) = error.try_into_panic()
    {
        std::panic::resume_unwind(panic);
    }
    tasks.close();
    tasks.wait().await;
    // Empty the journal, because the next process may be a version without journal support.
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || intake.clean_up(true)).await {
        tracing::warn!(%error, "cannot empty the spool journal; it will be recovered at the next start");
    }
    Ok(())
}

async fn serve_agents(
    listener: TcpListener,
    acceptor: Option<TlsAcceptor>,
    shared: Arc<Shared>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let notices = Arc::new(RejectionReporter::new(shared.config.rejection_notices.clone()));
    let permits = Arc::new(Semaphore::new(shared.config.max_connections));
    while let Some((stream, peer)) = accept(&listener, &stop).await {
        let Ok(Some(permit)) = stop.run_until_cancelled(permits.clone().acquire_owned()).await.transpose()
        else {
            break;
        };
        let (shared, acceptor, stop) = (shared.clone(), acceptor.clone(), stop.clone());
        let notices = notices.clone();
        tasks.spawn(async move {
            if let Err(error) = serve_agent(&shared, acceptor, stream, peer.ip(), &stop).await
                && !notices.report(peer.ip(), &error)
            {
                tracing::info!(%peer, %error, "connection failed");
            }
            drop(permit);
        });
    }
}

/// Periodically removes journal segments to keep the journal small.
async fn clean_up_journal(intake: Arc<Intake>, stop: CancellationToken) {
    let mut last_error = String::new();
    while stop.run_until_cancelled(tokio::time::sleep(JOURNAL_CLEANUP_INTERVAL)).await.is_some() {
        let intake = intake.clone();
        let result = tokio::task::spawn_blocking(move || intake.clean_up(false)).await;
        let failure = result.map_or_else(
            |error| error.to_string(),
            |result| result.map_or_else(|error| error.to_string(), |()| String::new()),
        );
        if !failure.is_empty() && failure != last_error {
            tracing::warn!(error = failure, "cannot clean up the spool journal; it keeps growing");
        }
        last_error = failure;
    }
}

/// Reads the password from `file`. Returns `current` if the file exists but cannot be read.
fn read_password(file: &Path, current: Option<String>) -> Option<String> {
    match std::fs::read_to_string(file) {
        Ok(text) => Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.is_empty()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, file = %file.display(), "cannot read the agent password file");
            current
        }
    }
}

async fn watch_password_file(
    file: PathBuf,
    password: watch::Sender<Option<String>>,
    stop: CancellationToken,
) {
    while stop.run_until_cancelled(tokio::time::sleep(PASSWORD_POLL_INTERVAL)).await.is_some() {
        let (file, current) = (file.clone(), password.borrow().clone());
        let Ok(latest) = tokio::task::spawn_blocking(move || read_password(&file, current)).await else {
            return;
        };
        password.send_if_modified(|current| {
            let has_changed = *current != latest;
            if has_changed {
                tracing::info!(is_asked = latest.is_some(), "agent password changed");
                *current = latest;
            }
            has_changed
        });
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener, ServerError> {
    TcpListener::bind(address).await.map_err(|e| ServerError::Listen(address, e))
}

/// Accepts the next connection, or returns `None` once `stop` is cancelled.
async fn accept(listener: &TcpListener, stop: &CancellationToken) -> Option<(TcpStream, SocketAddr)> {
    loop {
        match stop.run_until_cancelled(listener.accept()).await? {
            Ok(accepted) => return Some(accepted),
            Err(error) => {
                // Usually the process is out of file descriptors, which is transient.
                tracing::warn!(%error, "cannot accept a connection");
                stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(100))).await?;
            }
        }
    }
}

/// Like [`accept`], for a Unix socket.
async fn accept_local(listener: &UnixListener, stop: &CancellationToken) -> Option<UnixStream> {
    loop {
        match stop.run_until_cancelled(listener.accept()).await? {
            Ok((stream, _)) => return Some(stream),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection from a local service");
                stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(100))).await?;
            }
        }
    }
}

/// Serves one agent connection. Detects TLS by the first byte: a TLS handshake starts with 0x16, and no
/// command does.
async fn serve_agent(
    shared: &Shared,
    acceptor: Option<TlsAcceptor>,
    stream: TcpStream,
    peer: IpAddr,
    stop: &CancellationToken,
) -> io::Result<()> {
    let _ = stream.set_nodelay(true);
    let mut first = [0];
    match timeout(shared.config.session_limits.idle_timeout, stream.peek(&mut first)).await {
        Ok(Ok(0)) | Err(_) => return Ok(()),
        Ok(Err(error)) => return Err(error),
        Ok(Ok(_)) => {}
    }
    match (first[0] == 0x16, acceptor) {
        (true, Some(acceptor)) => {
            // Boxed, so that plaintext connections do not carry the several kilobytes of TLS state.
            Box::pin(async {
                let handshake = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await;
                let stream = handshake.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
                session::run(shared, stream, peer, stop).await
            })
            .await
        }
        (true, None) => Err(Rejection::TlsDisabled.into()),
        (false, _)
            if shared.config.plaintext_networks.iter().any(|network| network_contains(*network, peer)) =>
        {
            session::run(shared, stream, peer, stop).await
        }
        (false, _) => Err(Rejection::TlsRequired.into()),
    }
}

fn network_contains((network, bits): (IpAddr, u8), peer: IpAddr) -> bool {
    match (network, peer.to_canonical()) {
        (IpAddr::V4(network), IpAddr::V4(peer)) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(bits.min(32))).unwrap_or(0);
            u32::from(network) & mask == u32::from(peer) & mask
        }
        (IpAddr::V6(network), IpAddr::V6(peer)) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(bits.min(128))).unwrap_or(0);
            u128::from(network) & mask == u128::from(peer) & mask
        }
        _ => false,
    }
}

/// State for serving requests from other nodes.
struct PeerContext {
    intake: Arc<Intake>,
    replicas: ReplicaStore,
    /// Socket of the local data server.
    data_server_socket: Option<PathBuf>,
}

async fn serve_peers(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    context: Arc<PeerContext>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(MAX_PEER_CONNECTIONS));
    while let Some((stream, address)) = accept(&listener, &stop).await {
        let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
        let (acceptor, context, stop) = (acceptor.clone(), context.clone(), stop.clone());
        tasks.spawn(async move {
            let served = stop.run_until_cancelled(serve_peer(stream, acceptor, &context)).await;
            if let Some(Err(error)) = served {
                tracing::debug!(%address, %error, "connection from another node closed");
            }
            drop(permit);
        });
    }
}

async fn serve_peer(stream: TcpStream, acceptor: TlsAcceptor, context: &PeerContext) -> io::Result<()> {
    let _ = stream.set_nodelay(true);
    let mut stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
    loop {
        let (request, content) = timeout(PEER_IDLE_TIMEOUT, peer::read(&mut stream)).await??;
        let intake = context.intake.clone();
        let (reply, content) = match request {
            peer::Request::DataServer => {
                return relay::to_data_server(stream, context.data_server_socket.clone()).await;
            }
            peer::Request::Put(header) => (context.replicas.put(header, content).await, Vec::new()),
            peer::Request::PutAll(files) => (context.replicas.put_all(files, &content).await, Vec::new()),
            request => tokio::task::spawn_blocking(move || peer::serve(&intake, request)).await?,
        };
        timeout(PEER_IDLE_TIMEOUT, peer::write(&mut stream, reply, &content)).await??;
    }
}

#[cfg(test)]
mod tests;
