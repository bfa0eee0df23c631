//! A Unix socket through which other services of this node put reports into the spool, in order and in batches. The
//! sync server and the console use it.

use super::{Shared, accept_local};
use crate::peer::{read, write};
use crate::spool::SpoolError;
use crate::sync::{FetchedFile, StoreOutcome};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Timeout for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of requests that are processed at once. Further ones wait.
const MAX_REQUESTS: usize = 8;
/// Maximum number of files in a request. With the default size limit, their contents fit in one message.
const MAX_FILES: usize = 256;
const MAX_CONTENT_BYTES: usize = 16 << 20;

/// Whether a report counts as stored if no other node accepts a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replication {
    /// It does not, so the sender keeps the report and retries.
    #[default]
    Required,
    /// It does, as on the Tentacle port, so that a replication fault does not stop monitoring.
    BestEffort,
}

/// A request's header. The contents follow in the same order.
#[derive(Serialize, Deserialize)]
struct Batch {
    /// The address from which the files were fetched, for the audit log.
    origin: IpAddr,
    /// Each file's name and length.
    files: Vec<(String, usize)>,
    #[serde(default)]
    replication: Replication,
}

/// Returns the path of the socket, given the path of the node's `node.sock`.
pub fn intake_socket_path(node_socket: &Path) -> PathBuf {
    node_socket.with_file_name("relay/intake.sock")
}

/// Stores reports from `origin` in this node's spool, in the given order. Returns the outcome for each.
pub async fn store_in_spool(
    socket: &Path,
    origin: IpAddr,
    mut files: &[FetchedFile],
    replication: Replication,
) -> io::Result<Vec<StoreOutcome>> {
    let mut outcomes = Vec::with_capacity(files.len());
    while !files.is_empty() {
        let mut content = Vec::new();
        let mut batch = Batch { origin, files: Vec::new(), replication };
        while let Some((file, rest)) = files.split_first()
            && batch.files.len() < MAX_FILES
            && content.len() < MAX_CONTENT_BYTES
        {
            batch.files.push((file.name.clone(), file.content.len()));
            content.extend_from_slice(&file.content);
            files = rest;
        }
        let exchange = async {
            let mut stream = UnixStream::connect(socket).await?;
            write(&mut stream, &batch, &content).await?;
            read::<Vec<StoreOutcome>>(&mut stream).await
        };
        let (response, _) = timeout(REQUEST_TIMEOUT, exchange).await??;
        if response.len() != batch.files.len() {
            return Err(io::Error::other("the Tentacle server's response does not match the request"));
        }
        outcomes.extend(response);
    }
    Ok(outcomes)
}

/// Serves one request on each connection until `stop` is cancelled.
pub(super) async fn serve(
    listener: UnixListener,
    shared: Arc<Shared>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(MAX_REQUESTS));
    while let Some(Ok(permit)) = stop.run_until_cancelled(permits.clone().acquire_owned()).await
        && let Some(stream) = accept_local(&listener, &stop).await
    {
        let shared = shared.clone();
        tasks.spawn(async move {
            let served = timeout(REQUEST_TIMEOUT, serve_request(stream, &shared)).await;
            if let Err(error) = served.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                tracing::warn!(%error, "cannot store reports from a local service");
            }
            drop(permit);
        });
    }
}

async fn serve_request(mut stream: UnixStream, shared: &Shared) -> io::Result<()> {
    let (Batch { origin, files, replication }, content) = read::<Batch>(&mut stream).await?;
    let (mut rest, mut reports) = (content.as_slice(), Vec::new());
    for (name, length) in &files {
        let shard = (shared.shard_of)(name)
            .filter(|_| crate::protocol::is_valid_name(name) && files.len() <= MAX_FILES);
        let (shard, (content, following)) =
            shard.zip(rest.split_at_checked(*length)).ok_or(io::ErrorKind::InvalidData)?;
        reports.push((name.clone(), content.to_vec(), shard));
        rest = following;
    }
    let results = shared.replicator.accept_in_order(reports, (shared.cluster.now_ms)()).await?;
    let peer = crate::connection::Peer::plaintext(origin);
    let outcome = |((name, length), result): ((String, usize), _)| {
        let (outcome, result) = match result {
            Ok(true) => (StoreOutcome::Stored, "ok"),
            Ok(false) if replication == Replication::BestEffort => (StoreOutcome::Stored, "ok"),
            Ok(false) => {
                (StoreOutcome::Failed("no other node has accepted a replica".to_owned()), "not replicated")
            }
            Err(SpoolError::Exists(_)) => (StoreOutcome::NameInUse, "file already exists"),
            Err(error) => (StoreOutcome::Failed(error.to_string()), "file could not be written"),
        };
        shared.gateway.audit.record(&peer, "SYNC", name, length as u64, result);
        outcome
    };
    write(&mut stream, files.into_iter().zip(results).map(outcome).collect::<Vec<_>>(), &[]).await
}
