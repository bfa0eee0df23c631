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
const REACH: Duration = Duration::from_secs(5);
/// Maximum number of concurrent relay connections.
const MOST: usize = 64;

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
    let slots = Arc::new(Semaphore::new(MOST));
    while let Some(stream) = accept_local(&listener, &stop).await {
        let Ok(slot) = slots.clone().try_acquire_owned() else { continue };
        let (cluster, peers, stop) = (cluster.clone(), peers.clone(), stop.clone());
        tasks.spawn(async move {
            if let Some(Err(error)) = stop.run_until_cancelled(relay(stream, &cluster, &peers)).await {
                // Debug level only: the connecting service logs the failure itself, once.
                tracing::debug!(%error, "relay to the data server of another node closed");
            }
            drop(slot);
        });
    }
}

/// Relays one connection. Its first eight bytes are the ID of the target node.
async fn relay(mut stream: UnixStream, cluster: &Cluster, peers: &Peers) -> io::Result<()> {
    let id = timeout(REACH, stream.read_u64()).await??;
    let map = cluster.map();
    let node = map.nodes.get(&id).filter(|node| node.live && !node.spool_address.is_empty());
    let node = node.ok_or_else(|| io::Error::other(format!("node {id} is unavailable")))?;
    let reach = async {
        let mut far = peers.connect(node).await?;
        write(&mut far, Request::Judge, &[]).await?;
        match read(&mut far).await? {
            (Reply::Judge, _) => Ok(far),
            (Reply::Refused(why), _) => Err(io::Error::other(why)),
            _ => Err(io::Error::other("unexpected reply from the other node")),
        }
    };
    let mut far = timeout(REACH, reach).await??;
    copy_bidirectional(&mut stream, &mut far).await.map(|_| ())
}

/// Connects a service on another node to the local data server.
pub(super) async fn to_judge(
    mut far: impl AsyncRead + AsyncWrite + Unpin,
    judge: Option<PathBuf>,
) -> io::Result<()> {
    let there = match &judge {
        Some(socket) => UnixStream::connect(socket).await,
        None => Err(io::ErrorKind::NotFound.into()),
    };
    match there {
        Ok(mut near) => {
            write(&mut far, Reply::Judge, &[]).await?;
            copy_bidirectional(&mut far, &mut near).await.map(|_| ())
        }
        Err(error) => {
            write(
                &mut far,
                Reply::Refused(format!("the data server on this node is unavailable: {error}")),
                &[],
            )
            .await
        }
    }
}
