//! `elpis tentacle-server`: takes agents' files into the spool, on two disks before the second `SEND OK`.

mod away;
mod copies;
mod files;
mod groups;
mod holder;
mod metrics;
mod relay;
mod session;
mod together;

pub use files::{FilterError, Filters};

use crate::peer::{self, Peers};
use crate::protocol;
use crate::spool::{Intake, Limits, Spool, SpoolError};
use crate::tls::NodeKey;
use away::{Notices, TurnedAway};
use copies::Copies;
use elpis_node_api::{Map, NodeId, Progress};
use elpis_tls::{Shown, TlsError};
use holder::Holder;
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

/// Time for a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// How often the file with the password is looked at.
const PASSWORD: Duration = Duration::from_secs(1);
/// How often the spool's journal is looked at.
const TIDY: Duration = Duration::from_millis(500);
/// A connection between nodes this long without a request is closed.
const PEER_IDLE: Duration = Duration::from_secs(120);
/// Connections from other nodes at once.
const PEER_CONNECTIONS: usize = 2_048;

/// What the server knows of its cluster: from the watch stream (`Link` of elpis-node-api).
#[derive(Clone)]
pub struct Cluster {
    /// This node.
    pub node: NodeId,
    /// The newest map.
    pub map: watch::Receiver<Arc<Map>>,
    /// Cluster time in Unix milliseconds.
    pub now_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
}

impl Cluster {
    pub(crate) fn map(&self) -> Arc<Map> {
        self.map.borrow().clone()
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("node", &self.node).finish_non_exhaustive()
    }
}

/// Certificates towards agents, PEM.
#[derive(Clone, Debug)]
pub struct AgentTls {
    /// The machine's own.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// Where the operator's is, when there is one: see [`elpis_tls::given`].
    pub given: Option<PathBuf>,
    /// With it, agents must show a certificate of this CA.
    pub ca: Option<PathBuf>,
}

/// Settings of the server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Address for agents.
    pub listen: SocketAddr,
    /// Address for other nodes; none = no second copies.
    pub spool_listen: Option<SocketAddr>,
    /// Socket of this node's judge, to whom sources on other nodes deliver through the spool port.
    pub judge: Option<PathBuf>,
    /// Socket to open for this node's sources that deliver to judges of other nodes.
    pub relay: Option<PathBuf>,
    /// Key of this node, PEM; made by the node agent.
    pub node_key: PathBuf,
    /// Spool folder.
    pub spool: PathBuf,
    /// Its bounds.
    pub spool_limits: Limits,
    /// Folder for files that are no agent's data (configurations and the like), with the filters' folders in it. None =
    /// they are neither taken nor given: a name proves nobody, and an agent runs the commands of its configuration.
    pub files: Option<PathBuf>,
    /// `regex:folder;…` for them.
    pub filters: String,
    /// They may be replaced.
    pub overwrite: bool,
    /// Bounds of a session.
    pub session: protocol::Limits,
    /// Agents at once.
    pub connections: usize,
    /// Password, if any.
    pub password: Option<String>,
    /// File with the password, where none is given above. It is followed; without it there is no password.
    pub password_file: Option<PathBuf>,
    /// TLS, if any.
    pub tls: Option<AgentTls>,
    /// Networks (address, prefix length) that may come without TLS.
    pub plain_from: Vec<(IpAddr, u8)>,
    /// Who is told of agents that cannot connect: their address, and what to do.
    pub turned_away: Option<mpsc::Sender<String>>,
    /// Receives the spool's metrics.
    pub progress: Progress,
}

impl ServerConfig {
    /// Defaults around a spool folder: plain only from this machine, the original's filters.
    pub fn new(listen: SocketAddr, spool: PathBuf, node_key: PathBuf) -> ServerConfig {
        ServerConfig {
            listen,
            spool_listen: None,
            judge: None,
            relay: None,
            node_key,
            files: None,
            spool,
            spool_limits: Limits::default(),
            filters: r".*\.conf:conf;.*\.md5:md5;.*\.zip:collections;.*\.lock:trans;.*\.rcmd:commands"
                .to_owned(),
            overwrite: false,
            session: protocol::Limits::default(),
            connections: 1_000,
            password: None,
            password_file: None,
            tls: None,
            plain_from: vec![([127, 0, 0, 0].into(), 8), (std::net::Ipv6Addr::LOCALHOST.into(), 128)],
            turned_away: None,
            progress: Progress::default(),
        }
    }
}

/// Why the server does not run.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The spool.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// TLS.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Filters.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// A port.
    #[error("cannot listen on {0}; is another server on it?")]
    Listen(SocketAddr, #[source] io::Error),
    /// The socket for this node's sources.
    #[error("cannot listen on {}; is its folder this server's own?", _0.display())]
    Relay(PathBuf, #[source] io::Error),
}

/// Says which shard a file belongs to; `None` = it is no agent's data.
pub type ShardOf = Arc<dyn Fn(&str) -> Option<u16> + Send + Sync>;

pub(crate) struct Shared {
    config: ServerConfig,
    shard_of: ShardOf,
    cluster: Cluster,
    filters: Filters,
    copies: Copies,
    /// What agents have to send now.
    password: watch::Receiver<Option<String>>,
}

/// Runs until told to stop.
pub async fn run(
    config: ServerConfig,
    cluster: Cluster,
    shard_of: ShardOf,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let filters = Filters::parse(&config.filters)?;
    if let Some(files) = &config.files {
        filters.make_folders(files)?;
    }
    let spool = Spool::open(&config.spool, config.spool_limits.clone())?;
    let intake = Arc::new(Intake::open_at(spool, cluster.node, (cluster.now_ms)())?);
    let tasks = TaskTracker::new();
    let acceptor = match &config.tls {
        Some(tls) => {
            let shown = Shown::open(&tls.cert, &tls.key, tls.given.clone())?;
            tasks.spawn(shown.clone().follow(stop.clone()));
            Some(TlsAcceptor::from(Arc::new(shown.server(tls.ca.as_deref(), &[])?)))
        }
        None => None,
    };
    let listener = bind(config.listen).await?;
    let peers = match config.spool_listen {
        Some(address) => {
            let key = NodeKey::open(&config.node_key)?;
            let acceptor = TlsAcceptor::from(key.acceptor(&cluster)?);
            let listener = bind(address).await?;
            tracing::info!(%address, "spool port open");
            let judge = config.judge.clone();
            let host = Host { intake: intake.clone(), copies: Holder::new(intake.clone()), judge };
            tasks.spawn(serve_peers(listener, acceptor, Arc::new(host), tasks.clone(), stop.clone()));
            let peers = Arc::new(Peers::new(key));
            if let Some(path) = &config.relay {
                let listener =
                    relay::listen(path).map_err(|error| ServerError::Relay(path.clone(), error))?;
                let (tasks, stop) = (tasks.clone(), stop.clone());
                tasks.clone().spawn(relay::serve(listener, cluster.clone(), peers.clone(), tasks, stop));
            }
            Some(peers)
        }
        None => None,
    };
    tracing::info!(address = %config.listen, tls = acceptor.is_some(), "tentacle server open");
    let copies = Copies::new(cluster.clone(), intake.clone(), peers);
    tasks.spawn(tidy(intake.clone(), stop.clone()));
    tasks.spawn(metrics::publish(intake.clone(), cluster.clone(), config.progress.clone(), stop.clone()));
    let (password, now) = watch::channel(config.password.clone());
    if let (None, Some(file)) = (&config.password, config.password_file.clone()) {
        password.send_replace(read_password(&file, None));
        tasks.spawn(follow_password(file, password, stop.clone()));
    }
    let shared = Arc::new(Shared { config, shard_of, cluster, filters, copies, password: now });
    tasks.spawn({
        let (shared, stop) = (shared.clone(), stop.clone());
        async move { shared.copies.keep(&stop).await }
    });
    // A task, so that a connection begins on the thread that accepted it and wakes no other.
    let agents = tokio::spawn(serve_agents(listener, acceptor, shared, tasks.clone(), stop));
    if let Err(error) = AbortOnDropHandle::new(agents).await
        && let Ok(panic) = error.try_into_panic()
    {
        std::panic::resume_unwind(panic);
    }
    tasks.close();
    tasks.wait().await;
    // The next process may be of a version that knows no journal.
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || intake.tidy(true)).await {
        tracing::warn!(%error, "the spool's journal stays for the next start");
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
    let notices = Arc::new(Notices::new(shared.config.turned_away.clone()));
    let slots = Arc::new(Semaphore::new(shared.config.connections));
    while let Some((stream, peer)) = accept(&listener, &stop).await {
        let Ok(Some(slot)) = stop.run_until_cancelled(slots.clone().acquire_owned()).await.transpose() else {
            break;
        };
        let (shared, acceptor, stop) = (shared.clone(), acceptor.clone(), stop.clone());
        let notices = notices.clone();
        tasks.spawn(async move {
            if let Err(error) = agent(&shared, acceptor, stream, peer.ip(), &stop).await
                && !notices.take(peer.ip(), &error)
            {
                tracing::info!(%peer, %error, "connection failed");
            }
            drop(slot);
        });
    }
}

/// Keeps the spool's journal short.
async fn tidy(intake: Arc<Intake>, stop: CancellationToken) {
    let mut said = String::new();
    while stop.run_until_cancelled(tokio::time::sleep(TIDY)).await.is_some() {
        let intake = intake.clone();
        let done = tokio::task::spawn_blocking(move || intake.tidy(false)).await;
        let trouble = done.map_or_else(
            |error| error.to_string(),
            |done| done.map_or_else(|error| error.to_string(), |()| String::new()),
        );
        if !trouble.is_empty() && trouble != said {
            tracing::warn!(error = trouble, "the spool's journal grows");
        }
        said = trouble;
    }
}

/// What stands in the file; what cannot be read leaves all as it was.
fn read_password(file: &Path, stands: Option<String>) -> Option<String> {
    match std::fs::read_to_string(file) {
        Ok(text) => Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.is_empty()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, file = %file.display(), "the password of agents cannot be read");
            stands
        }
    }
}

async fn follow_password(file: PathBuf, password: watch::Sender<Option<String>>, stop: CancellationToken) {
    while stop.run_until_cancelled(tokio::time::sleep(PASSWORD)).await.is_some() {
        let (file, stands) = (file.clone(), password.borrow().clone());
        let Ok(now) = tokio::task::spawn_blocking(move || read_password(&file, stands)).await else { return };
        password.send_if_modified(|stands| {
            let is_other = *stands != now;
            if is_other {
                tracing::info!(is_asked = now.is_some(), "agents have another password now");
                *stands = now;
            }
            is_other
        });
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener, ServerError> {
    TcpListener::bind(address).await.map_err(|e| ServerError::Listen(address, e))
}

/// The next connection; `None` = stop.
async fn accept(listener: &TcpListener, stop: &CancellationToken) -> Option<(TcpStream, SocketAddr)> {
    loop {
        match stop.run_until_cancelled(listener.accept()).await? {
            Ok(accepted) => return Some(accepted),
            Err(error) => {
                // Out of file descriptors, mostly: some will come back.
                tracing::warn!(%error, "cannot accept a connection");
                stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(100))).await?;
            }
        }
    }
}

/// The same of a local socket.
async fn accept_local(listener: &UnixListener, stop: &CancellationToken) -> Option<UnixStream> {
    loop {
        match stop.run_until_cancelled(listener.accept()).await? {
            Ok((stream, _)) => return Some(stream),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a server of this node");
                stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(100))).await?;
            }
        }
    }
}

/// Tells TLS from plain by the first byte: a TLS handshake begins with 0x16, a command never does.
async fn agent(
    shared: &Shared,
    acceptor: Option<TlsAcceptor>,
    stream: TcpStream,
    peer: IpAddr,
    stop: &CancellationToken,
) -> io::Result<()> {
    let _ = stream.set_nodelay(true);
    let mut first = [0];
    match timeout(shared.config.session.idle, stream.peek(&mut first)).await {
        Ok(Ok(0)) | Err(_) => return Ok(()),
        Ok(Err(error)) => return Err(error),
        Ok(Ok(_)) => {}
    }
    match (first[0] == 0x16, acceptor) {
        (true, Some(acceptor)) => {
            // Boxed, or each plain connection would carry its kilobytes, too.
            Box::pin(async {
                let shaken = timeout(HANDSHAKE, acceptor.accept(stream)).await;
                let stream = shaken.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
                session::run(shared, stream, peer, stop).await
            })
            .await
        }
        (true, None) => Err(TurnedAway::Tls.into()),
        (false, _) if shared.config.plain_from.iter().any(|network| holds(*network, peer)) => {
            session::run(shared, stream, peer, stop).await
        }
        (false, _) => Err(TurnedAway::Plain.into()),
    }
}

fn holds((network, bits): (IpAddr, u8), peer: IpAddr) -> bool {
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

/// What other nodes reach here.
struct Host {
    intake: Arc<Intake>,
    copies: Holder,
    /// Socket of this node's judge.
    judge: Option<PathBuf>,
}

async fn serve_peers(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    host: Arc<Host>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(PEER_CONNECTIONS));
    while let Some((stream, address)) = accept(&listener, &stop).await {
        let Ok(slot) = slots.clone().try_acquire_owned() else { continue };
        let (acceptor, host, stop) = (acceptor.clone(), host.clone(), stop.clone());
        tasks.spawn(async move {
            let served = stop.run_until_cancelled(serve_peer(stream, acceptor, &host)).await;
            if let Some(Err(error)) = served {
                tracing::debug!(%address, %error, "connection from another node ended");
            }
            drop(slot);
        });
    }
}

async fn serve_peer(stream: TcpStream, acceptor: TlsAcceptor, host: &Host) -> io::Result<()> {
    let _ = stream.set_nodelay(true);
    let mut stream = timeout(HANDSHAKE, acceptor.accept(stream)).await??;
    loop {
        let (request, content) = timeout(PEER_IDLE, peer::read(&mut stream)).await??;
        let intake = host.intake.clone();
        let (reply, content) = match request {
            peer::Request::Judge => return relay::to_judge(stream, host.judge.clone()).await,
            peer::Request::Put(header) => (host.copies.put(header, content).await, Vec::new()),
            peer::Request::PutAll(files) => (host.copies.put_all(files, &content).await, Vec::new()),
            request => tokio::task::spawn_blocking(move || peer::serve(&intake, request)).await?,
        };
        timeout(PEER_IDLE, peer::write(&mut stream, reply, &content)).await??;
    }
}

#[cfg(test)]
mod tests;
