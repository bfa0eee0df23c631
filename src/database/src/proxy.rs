//! The database proxy (`db-gate`), the only route to the primary for the services on this and all other
//! nodes.
//!
//! ```text
//! services ─ db.sock ────► proxy ─────────────────► local primary
//!                          proxy ═ mTLS, pinned ══► proxy on the primary's node ─► primary
//! mariadbd ─ loopback ───► proxy ═════════════════► proxy on the source's node ──► source
//! ```
//!
//! Statements are forwarded only while this node's server is the primary of the epoch for which the
//! connection was opened, and only while the node holds its lease. Replication is forwarded only to and from
//! the nodes that the node daemon allows. The proxy acknowledges a new traffic policy only after closing all
//! connections that it forbids, and the node daemon relies on that. A stopped, killed or hung proxy forwards
//! nothing. MariaDB itself listens only on its Unix socket.
//!
//! A history database managed by the cluster has its own socket and traffic policy, and shares the peer port.

mod connections;
mod handshake;
mod relay;

use crate::datadir::{make_own, socket};
use crate::seed::{SHARED, in_socket, out_socket};
use connections::{Kind, Place, Table};
use elpis_cluster::identity::{Identity, IdentityError};
use elpis_cluster::state::MANAGED;
use elpis_cluster::tls;
use elpis_node_api::{Both, DatabaseKind, Gate, Link, Map, NodeId};
use handshake::{Answer, Ask};
use relay::{Serving, relay};
use rustls::pki_types::ServerName;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

/// Maximum number of concurrent connections per database.
const CONNECTIONS: usize = 512;
/// Maximum number of concurrent peer connections that are not yet authenticated.
const GUESTS: usize = 64;
/// Timeout for connecting, the TLS handshake and the initial request.
const BEGIN: Duration = Duration::from_secs(5);
/// How long a connection waits for a primary to become available before it is closed, both here and at the
/// remote proxy. Each client retry costs a handshake, and about a hundred clients are waiting after a
/// failover.
const WAIT: Duration = Duration::from_secs(2);
/// Initial delay between attempts. It doubles up to `MAX_RETRY_DELAY`, and a policy change ends the wait
/// early.
const LOOK: Duration = Duration::from_millis(20);
const LOOK_MOST: Duration = Duration::from_millis(320);
/// Permissions of the socket for services: read and write for owner and group.
const MODE: u32 = 0o660;
/// ALPN protocol ID of the proxy.
const ALPN: &[u8] = b"elpis-gate/1";

/// Configuration of the database proxy.
#[derive(Clone, Debug)]
pub struct GateConfig {
    /// The node's data directory.
    pub data: PathBuf,
    /// Directory that contains the node's private key.
    pub keys: PathBuf,
    /// Address on which to accept connections from other nodes' proxies.
    pub listen: SocketAddr,
}

/// An error that prevents the proxy from starting.
#[derive(Debug, thiserror::Error)]
pub enum GateError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("cannot use the node's key: {0}")]
    Key(#[from] rustls::Error),
    #[error("cannot listen on {0}: {1}; is another database proxy running?")]
    Listen(String, #[source] std::io::Error),
}

/// State shared by all connections to one database.
struct Shared {
    kind: DatabaseKind,
    data: PathBuf,
    identity: Identity,
    node: NodeId,
    lease: Gate,
    map: RwLock<Arc<Map>>,
    table: Table,
    places: Arc<Semaphore>,
}

/// The listeners on which local processes connect to one database.
struct Doors {
    statements: UnixListener,
    replication: TcpListener,
    copies: UnixListener,
}

impl Serving for Shared {
    fn may(&self) -> bool {
        self.lease.session_if_valid().is_some()
    }
    fn slow_ms(&self) -> u32 {
        self.table.slow_ms()
    }
}

/// Runs the proxy until `stop` is cancelled.
///
/// # Errors
/// If the node's key cannot be loaded or an address cannot be bound.
pub async fn run(config: GateConfig, link: Link, stop: CancellationToken) -> Result<(), GateError> {
    let identity = Identity::open(&config.keys)?;
    let mut server = (*tls::server(&identity)?).clone();
    server.alpn_protocols = vec![ALPN.to_vec()];
    let refused = |error| GateError::Listen(config.listen.to_string(), error);
    let peers = TcpListener::bind(config.listen).await.map_err(refused)?;
    let guests = Arc::new(Semaphore::new(GUESTS));
    let shared = |kind| {
        Arc::new(Shared {
            kind,
            data: config.data.clone(),
            identity: identity.clone(),
            node: link.welcome().node,
            lease: link.gate(),
            map: RwLock::new(link.map().borrow().clone()),
            table: Table::default(),
            places: Arc::new(Semaphore::new(CONNECTIONS)),
        })
    };
    let both = Arc::new(Both { main: shared(DatabaseKind::Main), history: shared(DatabaseKind::History) });
    for kind in DatabaseKind::ALL {
        let shared = both.of(kind);
        let (doors, port) = match Doors::make(&config.data, kind).await {
            Ok(made) => made,
            // The main database must stay reachable even if the history database is not.
            Err(error) if kind == DatabaseKind::History => {
                tracing::error!(%error, "cannot listen for connections to the managed history database");
                continue;
            }
            Err(error) => return Err(error),
        };
        tokio::spawn(stop.clone().run_until_cancelled_owned(obey(Arc::clone(shared), link.clone(), port)));
        tokio::spawn(stop.clone().run_until_cancelled_owned(follow_map(Arc::clone(shared), link.clone())));
        tokio::spawn(stop.clone().run_until_cancelled_owned(open(Arc::clone(shared), doors)));
    }
    let acceptor = TlsAcceptor::from(Arc::new(server));
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = link.superseded() => return Ok(()),
            Ok((stream, _)) = peers.accept() => {
                // Unauthenticated connections have their own limit, so they cannot crowd out authenticated
                // ones.
                let Ok(guest) = Arc::clone(&guests).try_acquire_owned() else { continue };
                tokio::spawn(from_guest(Arc::clone(&both), acceptor.clone(), stream, guest));
            }
        }
    }
}

impl Doors {
    /// Binds the listeners. Also returns the loopback port to which this node's server connects for
    /// replication.
    async fn make(data: &Path, kind: DatabaseKind) -> Result<(Doors, u16), GateError> {
        let failed = |error| GateError::Listen("a loopback port".to_owned(), error);
        // This also creates the socket's directory.
        let statements = unix(&data.join(kind.socket()), MODE)?;
        let replication = replication_listener(data, kind).await.map_err(failed)?;
        let port = replication.local_addr().map_err(failed)?.port();
        let copies = unix(&in_socket(data, kind), SHARED)?;
        Ok((Doors { statements, replication, copies }, port))
    }
}

/// Accepts connections from local processes.
async fn open(shared: Arc<Shared>, doors: Doors) {
    loop {
        tokio::select! {
            Ok((stream, _)) = doors.statements.accept() => shared.spawn(|shared| from_server(shared, stream)),
            Ok((stream, _)) = doors.replication.accept() => shared.spawn(|shared| from_replica(shared, stream)),
            Ok((stream, _)) = doors.copies.accept() => shared.spawn(|shared| from_copier(shared, stream)),
        }
    }
}

/// Applies each traffic policy from the node daemon and acknowledges it once it is in effect.
async fn obey(shared: Arc<Shared>, link: Link, port: u16) {
    let mut orders = link.traffic_of(shared.kind);
    loop {
        let order = orders.borrow_and_update().clone();
        if let Some(order) = order {
            let number = order.number;
            shared.table.allow(order).await;
            while let Err(error) = link.traffic_done_of(shared.kind, number, port).await {
                tracing::debug!(%error, "failed to acknowledge the traffic policy to the node daemon");
                sleep(LOOK).await;
            }
        }
        if orders.changed().await.is_err() {
            return;
        }
    }
}

async fn follow_map(shared: Arc<Shared>, link: Link) {
    let mut maps = link.map();
    loop {
        let map = maps.borrow_and_update().clone();
        *shared.map.write().unwrap_or_else(PoisonError::into_inner) = map;
        let epoch = shared.primary().map_or(0, |(_, epoch)| epoch);
        shared.table.in_epoch(epoch).await;
        if maps.changed().await.is_err() {
            return;
        }
    }
}

impl Shared {
    fn map(&self) -> Arc<Map> {
        self.map.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Spawns a task for a connection, unless the connection limit has been reached.
    fn spawn<Fut>(self: &Arc<Self>, work: impl FnOnce(Arc<Shared>) -> Fut)
    where
        Fut: Future<Output = std::io::Result<()>> + Send + 'static,
    {
        let Ok(room) = Arc::clone(&self.places).try_acquire_owned() else {
            tracing::warn!("limit of {CONNECTIONS} connections reached; closing a new connection");
            return;
        };
        let work = work(Arc::clone(self));
        tokio::spawn(async move {
            if let Err(error) = work.await {
                tracing::debug!(%error, "database connection closed");
            }
            drop(room);
        });
    }

    /// Returns the primary and epoch, if the cluster manages the database.
    fn primary(&self) -> Option<(NodeId, u64)> {
        let map = self.map();
        let named = match self.kind {
            DatabaseKind::Main => map.database.as_ref(),
            DatabaseKind::History => map.history.as_ref(),
        };
        let named = named.filter(|named| named.mode == MANAGED)?;
        Some((named.primary, named.epoch))
    }

    async fn own_server(&self) -> std::io::Result<UnixStream> {
        UnixStream::connect(socket(&self.data, self.kind)).await
    }

    /// Connects to another node's proxy, which may reject the request.
    async fn peer(
        &self,
        node: NodeId,
        ask: Ask,
    ) -> std::io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let map = self.map();
        let Some(known) = map.nodes.get(&node).filter(|known| !known.gate_address.is_empty()) else {
            return Err(other("the node has no database proxy"));
        };
        let config = tls::client(&self.identity, Some(&known.spki), ALPN).map_err(other)?;
        let begin = async {
            let tcp = TcpStream::connect(&known.gate_address).await?;
            tcp.set_nodelay(true)?;
            let name = ServerName::IpAddress(Ipv4Addr::LOCALHOST.into());
            let mut stream = TlsConnector::from(config).connect(name, tcp).await?;
            handshake::send(&mut stream, self.kind, ask).await?;
            match handshake::answer(&mut stream).await? {
                Answer::Welcome => Ok(stream),
                Answer::Refused => Err(other(
                    "the remote database proxy rejected the request, which it does not or no longer \
                     serves",
                )),
            }
        };
        timeout(BEGIN, begin).await.map_err(|_| other("the remote database proxy did not respond"))?
    }
}

fn other(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> std::io::Error {
    std::io::Error::other(error)
}

/// Exponential backoff with an overall time limit.
struct Patience {
    begin: Instant,
    pause: Duration,
}

impl Patience {
    fn new() -> Patience {
        Patience { begin: Instant::now(), pause: LOOK }
    }

    /// Waits until the next attempt is due or `changed` resolves. Returns `error` once the time limit has
    /// passed.
    async fn wait(
        &mut self,
        changed: impl Future<Output = ()>,
        error: std::io::Error,
    ) -> std::io::Result<()> {
        if self.begin.elapsed() > WAIT {
            return Err(error);
        }
        let _ = timeout(self.pause, changed).await;
        self.pause = (self.pause * 2).min(LOOK_MOST);
        Ok(())
    }
}

/// Forwards a connection from a local service to the primary.
async fn from_server(shared: Arc<Shared>, stream: UnixStream) -> std::io::Result<()> {
    let mut patience = Patience::new();
    loop {
        let changed = shared.table.changed();
        let mut why = other("the cluster does not manage this database");
        if let Some((primary, epoch)) = shared.primary() {
            // If the primary is local, this proxy is both the client side and the server side, so it needs a
            // permit for each.
            match shared.table.open(Kind::Reach { epoch }) {
                None => {}
                Some(place) if primary == shared.node => match shared.table.open(Kind::Serve { epoch }) {
                    Some(serving) => {
                        let work = async {
                            let server = shared.own_server().await?;
                            relay(stream, server, Some(&*shared)).await
                        };
                        return both(&serving, &place, work).await;
                    }
                    None => why = other("this node's database server is not accepting connections yet"),
                },
                Some(place) => match place.during(shared.peer(primary, Ask::Statements { epoch })).await {
                    Ok(peer) => return place.during(relay(stream, peer, None::<&Shared>)).await,
                    Err(error) => why = error,
                },
            }
        }
        patience.wait(changed, why).await?;
    }
}

/// Runs `work` until it completes or either permit is revoked.
async fn both(
    one: &Place<'_>,
    two: &Place<'_>,
    work: impl Future<Output = std::io::Result<()>>,
) -> std::io::Result<()> {
    one.during(two.during(work)).await
}

/// Forwards a replication connection from this node's server to its source.
async fn from_replica(shared: Arc<Shared>, stream: TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let Some(source) = shared.table.source() else {
        return Err(other("this node's database server currently has no replication source"));
    };
    let Some(place) = shared.table.open(Kind::Follow { source }) else { return Ok(()) };
    let mut patience = Patience::new();
    let work = async {
        loop {
            let changed = shared.table.changed();
            match shared.peer(source, Ask::Replication).await {
                Ok(peer) => return relay(stream, peer, None::<&Shared>).await,
                // Retry here, because MariaDB would wait a full second before reconnecting.
                Err(error) => patience.wait(changed, error).await?,
            }
        }
    };
    place.during(work).await
}

/// Forwards a seed request from this node's supervisor to the primary.
async fn from_copier(shared: Arc<Shared>, stream: UnixStream) -> std::io::Result<()> {
    let Some((primary, _)) = shared.primary() else {
        return Err(other("the cluster does not manage this database"));
    };
    relay(stream, shared.peer(primary, Ask::Copy).await?, None::<&Shared>).await
}

/// Authenticates a new connection on the peer port and dispatches it.
async fn from_guest(
    both: Arc<Both<Arc<Shared>>>,
    acceptor: TlsAcceptor,
    stream: TcpStream,
    guest: OwnedSemaphorePermit,
) {
    match known(&both.main, acceptor, stream).await {
        Ok((stream, node, (kind, ask))) => both.of(kind).spawn(|shared| from_peer(shared, stream, node, ask)),
        Err(error) => tracing::debug!(%error, "peer handshake failed"),
    }
    drop(guest);
}

/// Performs the TLS handshake, identifies the peer node and reads its request.
async fn known(
    shared: &Shared,
    acceptor: TlsAcceptor,
    stream: TcpStream,
) -> std::io::Result<(TlsStream<TcpStream>, NodeId, (DatabaseKind, Ask))> {
    stream.set_nodelay(true)?;
    let begin = async {
        let mut stream = acceptor.accept(stream).await?;
        let pin =
            stream.get_ref().1.peer_certificates().and_then(|shown| elpis_tls::spki_pin(shown.first()?));
        let map = shared.map();
        let node = map.nodes.iter().find(|(_, known)| Some(&known.spki) == pin.as_ref()).map(|(id, _)| *id);
        let node = node.ok_or_else(|| other("the peer's key does not belong to a cluster member"))?;
        let ask = handshake::asked(&mut stream).await?;
        Ok::<_, std::io::Error>((stream, node, ask))
    };
    timeout(BEGIN, begin).await.map_err(|_| other("the handshake timed out"))?
}

/// Serves a request from another node's proxy.
async fn from_peer(
    shared: Arc<Shared>,
    mut stream: TlsStream<TcpStream>,
    node: NodeId,
    ask: Ask,
) -> std::io::Result<()> {
    let kind = match ask {
        Ask::Statements { epoch } => Kind::Serve { epoch },
        Ask::Replication => Kind::Feed { node },
        Ask::Copy => Kind::Copy,
    };
    let Some(place) = shared.table.opened(kind, WAIT).await else {
        return handshake::reply(&mut stream, Answer::Refused).await;
    };
    let serving = matches!(ask, Ask::Statements { .. }).then_some(&*shared);
    let work = async {
        let server = match ask {
            Ask::Copy => UnixStream::connect(out_socket(&shared.data, shared.kind)).await,
            _ => shared.own_server().await,
        };
        let Ok(server) = server else {
            return handshake::reply(&mut stream, Answer::Refused).await;
        };
        handshake::reply(&mut stream, Answer::Welcome).await?;
        relay(stream, server, serving).await
    };
    place.during(work).await
}

/// Binds the loopback port through which MariaDB reaches its source. Reuses the previous port after a restart
/// if it is free.
async fn replication_listener(data: &Path, kind: DatabaseKind) -> std::io::Result<TcpListener> {
    let file = data.join(match kind {
        DatabaseKind::Main => "run/gate/replication.port",
        DatabaseKind::History => "run/gate/history-replication.port",
    });
    let before = std::fs::read_to_string(&file).ok().and_then(|text| text.trim().parse::<u16>().ok());
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, before.unwrap_or(0))).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
    };
    std::fs::write(file, listener.local_addr()?.port().to_string())?;
    Ok(listener)
}

fn unix(path: &Path, mode: u32) -> Result<UnixListener, GateError> {
    let failed = |error| GateError::Listen(path.display().to_string(), error);
    if let Some(folder) = path.parent() {
        make_own(folder).map_err(failed)?;
    }
    let _ = std::fs::remove_file(path);
    let listener = UnixListener::bind(path).map_err(failed)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).map_err(failed)?;
    Ok(listener)
}
