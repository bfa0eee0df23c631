//! Serves one agent connection: drives the sans-I/O session over a socket and performs its actions.

use super::Shared;
use crate::protocol::{Action, ActionResult, Closed, Session};
use crate::spool::SpoolError;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// Timeout for a write to the peer.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const REPORTS_ONLY: &str = "only data files are taken";

pub(super) async fn run(
    shared: &Shared,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: IpAddr,
    stop: &CancellationToken,
) -> io::Result<()> {
    let config = &shared.config;
    let password = shared.password.borrow().clone();
    let mut session = Session::new(config.session_limits.clone(), password.as_deref(), Instant::now());
    let mut chunk = Vec::with_capacity(16 * 1024);
    loop {
        while let Some(action) = session.next_action() {
            let result = match action {
                Action::Write(bytes) => {
                    timeout(WRITE_TIMEOUT, async {
                        stream.write_all(&bytes).await?;
                        stream.flush().await
                    })
                    .await??;
                    continue;
                }
                Action::Close(why) => {
                    match why {
                        Closed::Quit => tracing::debug!(%peer, "session ended"),
                        why => tracing::info!(%peer, ?why, "session closed"),
                    }
                    let _ = timeout(WRITE_TIMEOUT, stream.shutdown()).await;
                    return Ok(());
                }
                Action::Offer { name, size } => {
                    tracing::debug!(%peer, name, size, "file offered");
                    offer(shared, &name)
                }
                Action::Store { name, content } => store(shared, peer, name, content).await,
                Action::Fetch { name } => fetch(shared, name).await,
            };
            session.complete(result, Instant::now());
        }
        let Some(deadline) = session.deadline() else {
            return Err(io::Error::other("session has neither a deadline nor a pending action"));
        };
        chunk.clear();
        let read = timeout_at(deadline.into(), stop.run_until_cancelled(stream.read_buf(&mut chunk))).await;
        match read {
            Err(_) => session.expire(Instant::now()),
            Ok(None) => return Ok(()),
            // Pandora FMS's clients close the connection without a TLS `close_notify`.
            Ok(Some(Ok(0))) => return Ok(()),
            Ok(Some(Err(error))) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Ok(Some(read)) => session.input(&chunk[..read?], Instant::now()),
        }
    }
}

fn offer(shared: &Shared, name: &str) -> ActionResult {
    if (shared.shard_of)(name).is_some() {
        // Duplicate reports are detected by content, after the upload.
        return ActionResult::Accepted;
    }
    match path(shared, name) {
        None => ActionResult::Rejected(REPORTS_ONLY),
        Some(path) if path.exists() && !shared.config.overwrite => {
            ActionResult::Rejected("file already exists")
        }
        Some(_) => ActionResult::Accepted,
    }
}

/// Returns the path for a file that is not a report, or `None` if such files are disabled.
fn path(shared: &Shared, name: &str) -> Option<PathBuf> {
    shared.config.files.as_ref().map(|files| shared.filters.path(files, name))
}

async fn store(shared: &Shared, peer: IpAddr, name: String, content: Vec<u8>) -> ActionResult {
    let bytes = content.len();
    let Some(shard) = (shared.shard_of)(&name) else {
        let Some(path) = path(shared, &name) else { return ActionResult::Rejected(REPORTS_ONLY) };
        let overwrite = shared.config.overwrite;
        let written =
            tokio::task::spawn_blocking(move || super::files::write(&path, &content, overwrite)).await;
        return match written.unwrap_or_else(|e| Err(io::Error::other(e))) {
            Ok(()) => {
                tracing::info!(%peer, name, bytes, "file stored");
                ActionResult::Accepted
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                ActionResult::Rejected("file already exists")
            }
            Err(error) => {
                tracing::warn!(%peer, name, bytes, %error, "cannot store file");
                ActionResult::Rejected("file could not be written")
            }
        };
    };
    match shared.replicator.accept(name.clone(), content, shard, (shared.cluster.now_ms)()).await {
        Ok(replicated) => {
            tracing::debug!(%peer, name, bytes, shard, second_copy = replicated, "file accepted");
            ActionResult::Accepted
        }
        Err(error) => {
            tracing::warn!(%peer, name, bytes, %error, "file rejected");
            match error {
                SpoolError::Exists(_) => ActionResult::Rejected("file already exists"),
                SpoolError::Full(_) => ActionResult::Rejected("no room on the server"),
                _ => ActionResult::Rejected("file could not be written"),
            }
        }
    }
}

async fn fetch(shared: &Shared, name: String) -> ActionResult {
    let Some(path) = path(shared, &name) else { return ActionResult::Missing };
    let read = tokio::task::spawn_blocking(move || super::files::read(&path)).await;
    match read {
        Ok(Ok(content)) => ActionResult::Content(content),
        _ => ActionResult::Missing,
    }
}
