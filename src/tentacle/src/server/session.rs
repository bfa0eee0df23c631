//! Serves one agent connection: drives the sans-I/O session over a socket and performs its actions.

use super::Shared;
use crate::protocol::{Action, Answer, Closed, Session};
use crate::spool::SpoolError;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// Timeout for a write to the peer.
const WRITE: Duration = Duration::from_secs(60);
const DATA_ALONE: &str = "only data files are taken";

pub(super) async fn run(
    shared: &Shared,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: IpAddr,
    stop: &CancellationToken,
) -> io::Result<()> {
    let config = &shared.config;
    let password = shared.password.borrow().clone();
    let mut session = Session::new(config.session.clone(), password.as_deref(), Instant::now());
    let mut chunk = Vec::with_capacity(16 * 1024);
    loop {
        while let Some(action) = session.action() {
            let answer = match action {
                Action::Write(bytes) => {
                    timeout(WRITE, async {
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
                    let _ = timeout(WRITE, stream.shutdown()).await;
                    return Ok(());
                }
                Action::Offer { name, size } => {
                    tracing::debug!(%peer, name, size, "file offered");
                    offer(shared, &name)
                }
                Action::Store { name, content } => store(shared, peer, name, content).await,
                Action::Fetch { name } => fetch(shared, name).await,
            };
            session.answer(answer, Instant::now());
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

fn offer(shared: &Shared, name: &str) -> Answer {
    if (shared.shard_of)(name).is_some() {
        // Duplicate reports are detected by content, after the upload.
        return Answer::Yes;
    }
    match path(shared, name) {
        None => Answer::Refused(DATA_ALONE),
        Some(path) if path.exists() && !shared.config.overwrite => Answer::Refused("file already exists"),
        Some(_) => Answer::Yes,
    }
}

/// Returns the path for a file that is not a report, or `None` if such files are disabled.
fn path(shared: &Shared, name: &str) -> Option<PathBuf> {
    shared.config.files.as_ref().map(|files| shared.filters.path(files, name))
}

async fn store(shared: &Shared, peer: IpAddr, name: String, content: Vec<u8>) -> Answer {
    let bytes = content.len();
    let Some(shard) = (shared.shard_of)(&name) else {
        let Some(path) = path(shared, &name) else { return Answer::Refused(DATA_ALONE) };
        let overwrite = shared.config.overwrite;
        let written =
            tokio::task::spawn_blocking(move || super::files::write(&path, &content, overwrite)).await;
        return match written.unwrap_or_else(|e| Err(io::Error::other(e))) {
            Ok(()) => {
                tracing::info!(%peer, name, bytes, "file stored");
                Answer::Yes
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                Answer::Refused("file already exists")
            }
            Err(error) => {
                tracing::warn!(%peer, name, bytes, %error, "cannot store file");
                Answer::Refused("file could not be written")
            }
        };
    };
    match shared.copies.accept(name.clone(), content, shard, (shared.cluster.now_ms)()).await {
        Ok(copied) => {
            tracing::debug!(%peer, name, bytes, shard, second_copy = copied, "file accepted");
            Answer::Yes
        }
        Err(error) => {
            tracing::warn!(%peer, name, bytes, %error, "file rejected");
            match error {
                SpoolError::Exists(_) => Answer::Refused("file already exists"),
                SpoolError::Full(_) => Answer::Refused("no room on the server"),
                _ => Answer::Refused("file could not be written"),
            }
        }
    }
}

async fn fetch(shared: &Shared, name: String) -> Answer {
    let Some(path) = path(shared, &name) else { return Answer::Missing };
    let read = tokio::task::spawn_blocking(move || super::files::read(&path)).await;
    match read {
        Ok(Ok(content)) => Answer::Content(content),
        _ => Answer::Missing,
    }
}
