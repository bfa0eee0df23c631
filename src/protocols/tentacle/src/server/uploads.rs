//! Holds the configurations that agents upload until the console takes them through a Unix socket. They stay in memory,
//! because they may contain passwords, and because an agent repeats its upload until the console has confirmed it.

use super::{Shared, accept_local};
use crate::agent_files::UploadChecksums;
use crate::peer::{read, write};
use crate::protocol::ActionResult;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits of the uploads that wait.
const MAX_WAITING: usize = 2_000;
const MAX_WAITING_BYTES: usize = 16 << 20;
/// Maximum number of uploads in a response, so that they fit in one message.
const MAX_TAKEN: usize = 64;

/// A configuration that someone has uploaded in an agent's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigUpload {
    /// MD5 of the agent's name, in lowercase hex.
    pub name_hash: String,
    /// The sender's address.
    pub source: IpAddr,
    /// The file.
    #[serde(skip)]
    pub content: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct Request {
    /// The name hash and the checksum of each earlier upload that is now in the database.
    stored: Vec<(String, String)>,
    max_uploads: usize,
}

#[derive(Debug, Default)]
pub(super) struct Uploads {
    waiting: Mutex<VecDeque<ConfigUpload>>,
    pub(super) checksums: UploadChecksums,
}

impl Uploads {
    pub(super) fn add(&self, upload: ConfigUpload) -> ActionResult {
        let mut waiting = self.waiting.lock();
        waiting.retain(|other| other.name_hash != upload.name_hash);
        let bytes: usize = waiting.iter().chain([&upload]).map(|upload| upload.content.len()).sum();
        if waiting.len() >= MAX_WAITING || bytes > MAX_WAITING_BYTES {
            return ActionResult::Rejected("server is busy");
        }
        waiting.push_back(upload);
        ActionResult::Accepted
    }

    fn take(&self, max_uploads: usize) -> Vec<ConfigUpload> {
        let mut waiting = self.waiting.lock();
        let count = waiting.len().min(max_uploads).min(MAX_TAKEN);
        waiting.drain(..count).collect()
    }
}

/// Returns the path of the socket, given the path of the node's `node.sock`.
pub fn uploads_socket_path(node_socket: &Path) -> PathBuf {
    node_socket.with_file_name("relay/upload.sock")
}

/// Takes the oldest uploads from this node's server. `stored` confirms earlier ones, each by its name hash and its MD5.
pub async fn take_uploads(
    socket: &Path,
    stored: Vec<(String, String)>,
    max_uploads: usize,
) -> io::Result<Vec<ConfigUpload>> {
    let exchange = async {
        let mut stream = UnixStream::connect(socket).await?;
        write(&mut stream, Request { stored, max_uploads }, &[]).await?;
        read::<Vec<(ConfigUpload, usize)>>(&mut stream).await
    };
    let (headers, contents) = timeout(REQUEST_TIMEOUT, exchange).await??;
    let mut rest = contents.as_slice();
    let with_content = |(upload, length): (ConfigUpload, usize)| {
        let content = rest.split_off(..length).ok_or(io::ErrorKind::InvalidData)?;
        Ok(ConfigUpload { content: content.to_vec(), ..upload })
    };
    headers.into_iter().map(with_content).collect()
}

/// Serves one request at a time until `stop` is cancelled.
pub(super) async fn serve(listener: UnixListener, shared: Arc<Shared>, stop: CancellationToken) {
    while let Some(stream) = accept_local(&listener, &stop).await {
        let served = timeout(REQUEST_TIMEOUT, serve_request(stream, &shared.uploads)).await;
        if let Err(error) = served.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!(%error, "cannot pass uploaded configurations to the console; the agents will upload them again");
        }
    }
}

async fn serve_request(mut stream: UnixStream, uploads: &Uploads) -> io::Result<()> {
    let (request, _) = read::<Request>(&mut stream).await?;
    for (name_hash, checksum) in request.stored {
        uploads.checksums.remember(name_hash, checksum, Instant::now());
    }
    let taken = uploads.take(request.max_uploads);
    let headers: Vec<_> = taken.iter().map(|upload| (upload, upload.content.len())).collect();
    let contents: Vec<_> = taken.iter().map(|upload| upload.content.as_slice()).collect();
    write(&mut stream, headers, &contents.concat()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_one_upload_per_name_within_the_size_limit() {
        let uploads = Uploads::default();
        let add = |name: &str, bytes| {
            let upload = ConfigUpload {
                name_hash: name.into(),
                source: [127, 0, 0, 1].into(),
                content: vec![0; bytes],
            };
            matches!(uploads.add(upload), ActionResult::Accepted)
        };
        assert!(add("a", MAX_WAITING_BYTES) && !add("b", 1) && add("a", 1) && add("b", 2));
        assert_eq!(uploads.take(9).iter().map(|upload| upload.content.len()).collect::<Vec<_>>(), [1, 2]);
    }
}
