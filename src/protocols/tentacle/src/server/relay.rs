//! Byte-stream relay from local services to the data servers of other nodes, through the spool ports.

use super::{Cluster, accept_local};
use crate::peer::{Peers, Reply, Request, read, write};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, copy_bidirectional};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Timeout for connecting to the other node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent relay connections. The network server and each poller have one to every other node.
const MAX_CONNECTIONS: usize = 8_192;

/// Binds the socket for local services, creating its directory if necessary.
pub(super) fn listen(path: &Path) -> io::Result<UnixListener> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let _ = std::fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    // The directory's permissions control who can reach the socket.
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    Ok(listener)
}

/// Relays connections from local services until `stop` is cancelled.
pub(super) async fn serve(
    listener: UnixListener,
    cluster: Cluster,
    peers: Arc<Peers>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Some(stream) = accept_local(&listener, &stop).await {
        let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
        let (cluster, peers, stop) = (cluster.clone(), peers.clone(), stop.clone());
        tasks.spawn(async move {
            if let Some(Err(error)) = stop.run_until_cancelled(relay(stream, &cluster, &peers)).await {
                // Debug level only: the connecting service logs the failure itself, once.
                tracing::debug!(%error, "relay to the data server of another node closed");
            }
            drop(permit);
        });
    }
}

/// Relays one connection. Its first eight bytes are the ID of the target node.
async fn relay(mut stream: UnixStream, cluster: &Cluster, peers: &Peers) -> io::Result<()> {
    let id = timeout(CONNECT_TIMEOUT, stream.read_u64()).await??;
    let map = cluster.map();
    let node = map.nodes.get(&id).filter(|node| node.live && !node.spool_address.is_empty());
    let node = node.ok_or_else(|| io::Error::other(format!("node {id} is unavailable")))?;
    let connect = async {
        let mut remote = peers.connect(node).await?;
        write(&mut remote, Request::DataServer, &[]).await?;
        match read(&mut remote).await? {
            (Reply::DataServer, _) => Ok(remote),
            (Reply::Refused(why), _) => Err(io::Error::other(why)),
            _ => Err(io::Error::other("unexpected reply from the other node")),
        }
    };
    let mut remote = timeout(CONNECT_TIMEOUT, connect).await??;
    copy_bidirectional(&mut stream, &mut remote).await.map(|_| ())
}

/// Connects a service on another node to the local data server.
pub(super) async fn to_data_server(
    mut remote: impl AsyncRead + AsyncWrite + Unpin,
    data_server_socket: Option<PathBuf>,
) -> io::Result<()> {
    let connection = match &data_server_socket {
        Some(socket) => UnixStream::connect(socket).await,
        None => Err(io::ErrorKind::NotFound.into()),
    };
    match connection {
        Ok(mut local) => {
            write(&mut remote, Reply::DataServer, &[]).await?;
            copy_bidirectional(&mut remote, &mut local).await.map(|_| ())
        }
        Err(error) => {
            write(
                &mut remote,
                Reply::Refused(format!("the data server on this node is unavailable: {error}")),
                &[],
            )
            .await
        }
    }
}
