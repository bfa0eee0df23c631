//! `elpis tentacle-server`: receives agents' files and writes them to the spool. Each file is on two disks
//! before the second `SEND OK`.

mod agent_auth;
mod group_commit;
mod intake_folder;
mod local_intake;
mod log_limit;
mod metrics;
mod rejections;
mod relay;
mod replica_batches;
mod replica_store;
mod replication;
mod storage;
mod uploads;

pub use intake_folder::IntakeFolder;
pub use local_intake::{Replication, intake_socket_path, store_in_spool};
pub use uploads::{ConfigUpload, take_uploads, uploads_socket_path};

use crate::audit::AuditDestination;
use crate::connection::{Gateway, HANDSHAKE_TIMEOUT, Peer, accept, network_contains};
use crate::files::FileStore;
use crate::peer::{self, Peers};
use crate::protocol;
use crate::spool::{Intake, Limits, Spool, SpoolError};
use crate::tls::NodeKey;
use agent_auth::{AgentAuth, AuthWatcher};
use elpis_node_api::{ClusterMap, NodeId, Progress, Role};
use elpis_tasks::{Next, Tasks};
use elpis_tls::{CertResolver, TlsError};
use rejections::{Rejection, RejectionReporter};
use replica_store::ReplicaStore;
use replication::Replicator;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// Interval between cleanups of the spool's journal.
const JOURNAL_CLEANUP_INTERVAL: Duration = Duration::from_millis(500);
/// Idle time after which a connection from another node is closed.
const PEER_IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of concurrent connections from other nodes.
const MAX_PEER_CONNECTIONS: usize = 4_096;
/// Maximum size of a published file, in bytes.
const MAX_PUBLISHED_BYTES: u64 = 16 << 20;

/// File name of the audit log.
pub const AUDIT_LOG_FILE: &str = "tentacle-audit.log";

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
    /// While this file exists, agents must present a certificate issued by one of the authorities in it.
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
    /// Socket on which to listen for local services that put reports into the spool.
    pub intake_socket: Option<PathBuf>,
    /// This node's private key (PEM), created by the node daemon.
    pub node_key: PathBuf,
    /// Spool directory.
    pub spool: PathBuf,
    /// Size limits of the spool.
    pub spool_limits: Limits,
    /// Directory of the files that agents may fetch, such as their configurations. The server never writes to it.
    pub published_files: Option<PathBuf>,
    /// Socket on which the console takes the configurations that agents upload. With `None`, they are rejected.
    pub uploads_socket: Option<PathBuf>,
    /// Directory from which reports that arrive by other means are moved into the spool.
    pub intake_folder: Option<IntakeFolder>,
    /// Path of the audit log.
    pub audit_log: PathBuf,
    /// Receives a notice when the audit log starts to lose records.
    pub audit_failures: Option<mpsc::Sender<String>>,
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
    /// Returns the default settings for a spool directory: plaintext only from loopback addresses, and the
    /// audit log beside the spool.
    pub fn new(listen: SocketAddr, spool: PathBuf, node_key: PathBuf) -> ServerConfig {
        ServerConfig {
            listen,
            spool_listen: None,
            data_server_socket: None,
            relay_socket: None,
            node_key,
            intake_socket: None,
            published_files: None,
            uploads_socket: None,
            intake_folder: None,
            audit_log: spool.with_file_name(AUDIT_LOG_FILE),
            audit_failures: None,
            spool,
            spool_limits: Limits::default(),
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
    /// The agents' password or certificate authorities could not be read.
    #[error("cannot read how agents must authenticate; check the file's owner and permissions")]
    AgentAuth(#[source] io::Error),
    /// A TCP port could not be bound.
    #[error("cannot listen on {0}; check whether another process is using the port")]
    Listen(SocketAddr, #[source] io::Error),
    /// A socket for local services could not be bound.
    #[error("cannot listen on {}; check that this service's user owns the directory", _0.display())]
    Relay(PathBuf, #[source] io::Error),
}

/// Maps a file name to its shard, or to `None` if the file is not a report.
pub type ShardOf = Arc<dyn Fn(&str) -> Option<u16> + Send + Sync>;

pub(crate) struct Shared {
    config: ServerConfig,
    shard_of: ShardOf,
    cluster: Cluster,
    files: Option<FileStore>,
    uploads: uploads::Uploads,
    replicator: Replicator,
    gateway: Gateway,
    auth: watch::Receiver<AgentAuth>,
}

/// Runs the server until `stop` is cancelled.
// Not an `async fn`, whose code would be generated in the calling crate, which is optimised less.
#[inline(never)]
pub fn run(
    config: ServerConfig,
    cluster: Cluster,
    shard_of: ShardOf,
    stop: CancellationToken,
) -> std::pin::Pin<Box<dyn Future<Output = Result<(), ServerError>> + Send>> {
    Box::pin(run_until_stopped(config, cluster, shard_of, stop))
}

async fn run_until_stopped(
    config: ServerConfig,
    cluster: Cluster,
    shard_of: ShardOf,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let files =
        config.published_files.clone().map(|directory| FileStore::read_only(directory, MAX_PUBLISHED_BYTES));
    let spool = Spool::open(&config.spool, config.spool_limits.clone())?;
    let intake = Arc::new(Intake::open_at(spool, cluster.node, (cluster.now_ms)())?);
    let tasks = TaskTracker::new();
    let progress = config.progress.clone();
    let background = Tasks::new(move |errors| progress.set_task_error(errors));
    let certificate = match &config.tls {
        Some(tls) => {
            let resolver = CertResolver::open(&tls.cert, &tls.key, tls.custom_cert.clone())?;
            tasks.spawn(resolver.clone().watch(stop.clone()));
            Some(resolver)
        }
        None => None,
    };
    let auth_watcher = AuthWatcher::open(&config, certificate).await.map_err(ServerError::AgentAuth)?;
    let (auth_sender, auth) = watch::channel(auth_watcher.current()?);
    tasks.spawn(stop.clone().run_until_cancelled_owned(auth_watcher.run(auth_sender, background.clone())));
    let listener = match has_role(&cluster, &cluster.map()) {
        true => Some(bind(config.listen)?),
        false => None,
    };
    let peers = match config.spool_listen {
        Some(address) => {
            let key = NodeKey::open(&config.node_key)?;
            let acceptor = TlsAcceptor::from(key.server_config(&cluster)?);
            let listener = bind(address)?;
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
    let replicator = Replicator::new(cluster.clone(), intake.clone(), peers);
    tasks.spawn(clean_up_journal(intake.clone(), background.clone(), stop.clone()));
    tasks.spawn(metrics::publish(intake.clone(), cluster.clone(), config.progress.clone(), stop.clone()));
    let (gateway, audit_stop) = (Gateway::new(config.session_limits.clone()), CancellationToken::new());
    let destination = AuditDestination::File(config.audit_log.clone());
    let audit =
        gateway.audit.clone().run(destination, config.audit_failures.clone(), background, audit_stop.clone());
    let audit = AbortOnDropHandle::new(tokio::spawn(audit));
    let uploads = uploads::Uploads::default();
    let shared = Arc::new(Shared { config, shard_of, cluster, files, uploads, replicator, gateway, auth });
    spawn_local_services(&shared, &tasks, &stop)?;
    tasks.spawn({
        let (shared, stop) = (shared.clone(), stop.clone());
        async move { shared.replicator.run_reconciliation(&stop).await }
    });
    // Accept in a spawned task, so that each connection starts on the thread that accepted it and wakes no
    // other thread.
    let agents = tokio::spawn(serve_while_enabled(listener, shared, tasks.clone(), stop));
    match AbortOnDropHandle::new(agents).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result?,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => {}
    }
    tasks.close();
    tasks.wait().await;
    audit_stop.cancel();
    if let Err(error) = audit.await {
        tracing::warn!(%error, "cannot write the last records of the audit log");
    }
    // Empty the journal, because the next process may be a version without journal support.
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || intake.clean_up(true)).await {
        tracing::warn!(%error, "cannot empty the spool journal; it will be recovered at the next start");
    }
    Ok(())
}

/// Starts the tasks that exchange files with other processes on this machine.
fn spawn_local_services(
    shared: &Arc<Shared>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) -> Result<(), ServerError> {
    let listen =
        |path: &PathBuf| relay::listen(path).map_err(|error| ServerError::Relay(path.clone(), error));
    if let Some(path) = &shared.config.intake_socket {
        tasks.spawn(local_intake::serve(listen(path)?, shared.clone(), tasks.clone(), stop.clone()));
    }
    if let Some(path) = &shared.config.uploads_socket {
        tasks.spawn(uploads::serve(listen(path)?, shared.clone(), stop.clone()));
    }
    if let Some(folder) = &shared.config.intake_folder {
        tasks.spawn(intake_folder::watch(folder.clone(), shared.clone(), stop.clone()));
    }
    Ok(())
}

fn has_role(cluster: &Cluster, map: &ClusterMap) -> bool {
    map.has_role(cluster.node, Role::TentacleServer)
}

/// Serves agents, and closes their port while this node's Tentacle role is disabled. The spool keeps working.
async fn serve_while_enabled(
    mut listener: Option<TcpListener>,
    shared: Arc<Shared>,
    tasks: TaskTracker,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let (cluster, address) = (&shared.cluster, shared.config.listen);
    let mut map = cluster.map.clone();
    loop {
        if let Some(listener) = listener.take() {
            tracing::info!(%address, tls = shared.config.tls.is_some(), "Tentacle server listening");
            tokio::select! {
                () = serve_agents(listener, &shared, &tasks, &stop) => return Ok(()),
                Ok(_) = map.wait_for(|map| !has_role(cluster, map)) => {}
            }
        }
        tracing::info!(%address, "the Tentacle role is disabled on this node, so its port is closed");
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Ok(_) = map.wait_for(|map| has_role(cluster, map)) => {}
        }
        listener = Some(bind(address)?);
    }
}

async fn serve_agents(
    listener: TcpListener,
    shared: &Arc<Shared>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    let notices = Arc::new(RejectionReporter::new(shared.config.rejection_notices.clone()));
    let permits = Arc::new(Semaphore::new(shared.config.max_connections));
    while let Some((stream, peer)) = accept(&listener, stop).await {
        let Ok(Some(permit)) = stop.run_until_cancelled(permits.clone().acquire_owned()).await.transpose()
        else {
            break;
        };
        let (shared, stop, notices) = (shared.clone(), stop.clone(), notices.clone());
        tasks.spawn(async move {
            if let Err(error) = serve_agent(&shared, stream, peer.ip(), &stop).await
                && !notices.report(peer.ip(), &error)
            {
                tracing::info!(%peer, %error, "connection failed");
            }
            drop(permit);
        });
    }
}

/// Periodically removes journal segments to keep the journal small.
async fn clean_up_journal(intake: Arc<Intake>, background: Tasks, stop: CancellationToken) {
    let mut task = background.start("clean up the spool journal", JOURNAL_CLEANUP_INTERVAL);
    let mut result = Ok(Next::Interval);
    // A step is not cancelled, because the last cleanup must not run beside it.
    while stop.run_until_cancelled(task.finish_step(result)).await.is_some() {
        let intake = intake.clone();
        result = match tokio::task::spawn_blocking(move || intake.clean_up(false)).await {
            Ok(cleaned) => cleaned.map(|()| Next::Interval).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
    }
}

fn bind(address: SocketAddr) -> Result<TcpListener, ServerError> {
    elpis_tls::listener::bind(address).map_err(|e| ServerError::Listen(address, e))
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
    let (AgentAuth { password, tls }, gateway) = (shared.auth.borrow().clone(), &shared.gateway);
    match (first[0] == 0x16, tls) {
        (true, Some(tls)) => {
            // Boxed, so that plaintext connections do not carry the several kilobytes of TLS state.
            Box::pin(async {
                let (stream, peer) = gateway.handshake(&tls, stream, peer).await?;
                gateway.serve(shared, stream, &peer, password.as_deref(), stop).await
            })
            .await
        }
        (true, None) => Err(Rejection::TlsDisabled.into()),
        (false, _)
            if shared.config.plaintext_networks.iter().any(|network| network_contains(*network, peer)) =>
        {
            gateway.serve(shared, stream, &Peer::plaintext(peer), password.as_deref(), stop).await
        }
        (false, _) => Err(Rejection::TlsRequired.into()),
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
