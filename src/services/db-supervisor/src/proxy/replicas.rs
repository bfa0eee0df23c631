//! Forwards the connections of SQL reports to a replica: this node's server if it is one, and otherwise another node's.
//! Without a replica the connection is closed, and the client turns to the primary.

use super::connections::{ConnectionKind, ConnectionPermit};
use super::handshake::{self, PeerRequest, PeerResponse};
use super::relay::{FlowControl, relay};
use super::{ProxyState, SERVICE_SOCKET_MODE, bind_unix, io_error};
use futures_util::future::select_ok;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;

/// The socket's name, beside the main database's. The store uses the same name.
const SOCKET_NAME: &str = "replica.sock";
/// How long a statement waits for another node's replica.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// Accepts connections from local processes.
pub(super) async fn accept(state: Arc<ProxyState>) {
    let path = state.data.join(state.kind.socket()).with_file_name(SOCKET_NAME);
    let listener = match bind_unix(&path, SERVICE_SOCKET_MODE) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "SQL reports will run on the primary database"),
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => state.spawn(|state| handle_local(state, stream)),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection to a replica");
                tokio::time::sleep(PEER_TIMEOUT).await;
            }
        }
    }
}

/// Connects to this node's server if it is a replica and the node is in contact with the cluster.
async fn connect_local_replica(state: &ProxyState) -> Option<(ConnectionPermit<'_>, UnixStream)> {
    let permit = state.table.try_acquire(ConnectionKind::AsReplica).filter(|_| state.has_lease())?;
    Some((permit, state.connect_local_server().await.ok()?))
}

async fn handle_local(state: Arc<ProxyState>, stream: UnixStream) -> std::io::Result<()> {
    if let Some((permit, server)) = connect_local_replica(&state).await {
        return permit.run_until_revoked(relay(stream, server, None::<&ProxyState>)).await;
    }
    let (map, primary) = (state.map(), state.primary().map(|(node, _)| node));
    let others = map.nodes.keys().filter(|node| **node != state.node && Some(**node) != primary);
    let attempts: Vec<_> =
        others.map(|node| Box::pin(state.connect_peer(*node, PeerRequest::Reports))).collect();
    if attempts.is_empty() {
        return Err(io_error("the cluster has no replica"));
    }
    let first = tokio::time::timeout(PEER_TIMEOUT, select_ok(attempts)).await;
    let peer = first.map_err(|_| io_error("no replica responded"))??.0;
    relay(stream, peer, None::<&ProxyState>).await
}

/// Serves another node's request for a replica.
pub(super) async fn handle_peer(
    state: Arc<ProxyState>,
    mut stream: TlsStream<TcpStream>,
) -> std::io::Result<()> {
    let Some((permit, server)) = connect_local_replica(&state).await else {
        return handshake::send_response(&mut stream, PeerResponse::Rejected).await;
    };
    let work = async {
        handshake::send_response(&mut stream, PeerResponse::Accepted).await?;
        relay(stream, server, None::<&ProxyState>).await
    };
    permit.run_until_revoked(work).await
}
