//! The server on the cluster port.

use super::{FRAME_MAX, GREETING_MAX, HANDSHAKE, Hello, Kind, read_frame, write_frame};
use crate::tls;
use elpis_tls::spki_pin;
use futures_util::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum number of concurrent connections: 64 nodes × 6 lanes, plus some for joins.
const CONNECTIONS: usize = 400;

/// Handler for the connections and frames of the cluster port.
pub trait Service: Send + Sync + 'static {
    /// Returns the member that has this key.
    fn pinned(&self, spki: &str) -> Option<u64>;
    /// Queries the other members for an unknown key, whose node may have been admitted while this one was
    /// offline.
    fn learn(self: Arc<Self>, spki: String) -> BoxFuture<'static, Option<u64>>;
    /// Returns the removed node that has this key.
    fn former(&self, spki: &str) -> Option<u64>;
    /// Returns the response for a removed node: this node's hello if it is in a later generation, otherwise
    /// an error message.
    fn turn_away(&self, hello: &[u8], former: u64) -> Result<Vec<u8>, String>;
    /// Validates a member's hello. Returns this node's hello, or the reason for rejecting the member.
    fn greet(&self, hello: &[u8], peer: u64) -> Result<Vec<u8>, String>;
    /// Handles a request from a member.
    fn answer(
        self: Arc<Self>,
        peer: u64,
        kind: Kind,
        body: Vec<u8>,
    ) -> BoxFuture<'static, Result<Vec<u8>, String>>;
    /// Serves a joining node.
    fn join(self: Arc<Self>, stream: TlsStream<TcpStream>, from: SocketAddr) -> BoxFuture<'static, ()>;
    /// Serves a member of another cluster that wants to invite this machine.
    fn accept(self: Arc<Self>, stream: TlsStream<TcpStream>, from: SocketAddr) -> BoxFuture<'static, ()>;
}

/// Serves the cluster port until `stop` is cancelled.
pub async fn serve<S: Service>(
    listener: TcpListener,
    config: Arc<rustls::ServerConfig>,
    service: Arc<S>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let acceptor = TlsAcceptor::from(config);
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (tcp, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection on the cluster port; retrying");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
            tracing::warn!(%from, "too many connections on the cluster port; closing the new one");
            continue;
        };
        let (acceptor, service, stop) = (acceptor.clone(), Arc::clone(&service), stop.clone());
        tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                served = connection(tcp, from, &acceptor, service) => if let Err(error) = served {
                    tracing::debug!(%from, %error, "connection on the cluster port ended");
                },
            }
            drop(place);
        });
    }
}

async fn connection<S: Service>(
    tcp: TcpStream,
    from: SocketAddr,
    acceptor: &TlsAcceptor,
    service: Arc<S>,
) -> std::io::Result<()> {
    tcp.set_nodelay(true)?;
    let keepalive =
        socket2::TcpKeepalive::new().with_time(Duration::from_secs(10)).with_interval(Duration::from_secs(5));
    socket2::SockRef::from(&tcp).set_tcp_keepalive(&keepalive)?;
    let mut stream =
        tokio::time::timeout(HANDSHAKE, acceptor.accept(tcp)).await.map_err(std::io::Error::other)??;
    let (_, tls_state) = stream.get_ref();
    if tls_state.alpn_protocol() == Some(tls::ALPN_JOIN) {
        service.join(stream, from).await;
        return Ok(());
    }
    if tls_state.alpn_protocol() == Some(tls::ALPN_ACCEPT) {
        service.accept(stream, from).await;
        return Ok(());
    }
    let spki = tls_state.peer_certificates().and_then(|chain| chain.first()).and_then(|cert| spki_pin(cert));
    let spki = spki.unwrap_or_default();
    let known = match service.pinned(&spki) {
        None if service.former(&spki).is_some() => None,
        None => Arc::clone(&service).learn(spki.clone()).await,
        known => known,
    };
    let Some(peer) = known else {
        if let Some(former) = service.former(&spki) {
            return turn_away(&mut stream, from, former, &*service).await;
        }
        let why = "the key does not belong to a member; join the cluster first, or wait until this node has \
         caught up";
        write_frame(&mut stream, Kind::Error, why.as_bytes()).await?;
        return Ok(());
    };
    let (kind, hello) = tokio::time::timeout(HANDSHAKE, read_frame(&mut stream, GREETING_MAX))
        .await
        .map_err(std::io::Error::other)??;
    let greeted = if kind == Kind::Hello {
        service.greet(&hello, peer)
    } else {
        Err("expected a hello frame".to_owned())
    };
    match greeted {
        Ok(mine) => write_frame(&mut stream, Kind::Hello, &mine).await?,
        Err(why) => {
            tracing::warn!(%from, peer, why, "rejected a connection from a member");
            return write_frame(&mut stream, Kind::Error, why.as_bytes()).await;
        }
    }
    loop {
        let (kind, body) = read_frame(&mut stream, FRAME_MAX).await?;
        if service.pinned(&spki) != Some(peer) {
            return Ok(());
        }
        match Arc::clone(&service).answer(peer, kind, body).await {
            Ok(answer) => write_frame(&mut stream, Kind::Answer, &answer).await?,
            Err(why) => write_frame(&mut stream, Kind::Error, why.as_bytes()).await?,
        }
    }
}

/// Reads a removed node's hello before rejecting it, so that a node of an earlier generation learns from the
/// response that it was evicted.
async fn turn_away<S: Service>(
    stream: &mut TlsStream<TcpStream>,
    from: SocketAddr,
    former: u64,
    service: &S,
) -> std::io::Result<()> {
    let greeting = tokio::time::timeout(HANDSHAKE, read_frame(stream, GREETING_MAX));
    let (kind, hello) = greeting.await.map_err(std::io::Error::other)??;
    let hello = if kind == Kind::Hello { hello } else { Vec::new() };
    match service.turn_away(&hello, former) {
        Ok(mine) => {
            tracing::warn!(%from, node = former, "rejected a node of an earlier generation");
            write_frame(stream, Kind::Hello, &mine).await
        }
        Err(why) => write_frame(stream, Kind::Error, why.as_bytes()).await,
    }
}

/// Parses a hello frame.
pub(crate) fn parse(hello: &[u8]) -> Result<Hello, String> {
    serde_json::from_slice(hello).map_err(|e| format!("malformed hello frame: {e}"))
}
