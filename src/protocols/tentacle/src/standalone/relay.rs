//! Relay mode: after its own authentication, the server copies bytes between the client and an upstream server.

use crate::client::{ClientConfig, Connection};
use crate::connection::{Gateway, Peer, read_input};
use crate::protocol::{Action, Session};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;

const BUFFER_BYTES: usize = 8 << 10;

pub(super) async fn serve(
    gateway: &Gateway,
    upstream: &ClientConfig,
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    peer: &Peer,
    password: Option<&str>,
    stop: &CancellationToken,
) -> io::Result<()> {
    if password.is_some() && !authenticate(gateway, &mut client, peer, password, stop).await? {
        return Ok(());
    }
    let server = match Connection::open(upstream).await {
        Ok(connection) => connection.into_stream(),
        Err(error) => {
            tracing::error!(error = &error as &dyn std::error::Error, "cannot relay to the upstream server");
            gateway.audit.record(peer, "RELAY", String::new(), 0, "upstream server unavailable");
            return Ok(());
        }
    };
    let ((from_client, to_client), (from_server, to_server)) =
        (tokio::io::split(client), tokio::io::split(server));
    let bytes = AtomicU64::new(0);
    let both_directions = async {
        // A client may close its sending side before it has read the last response.
        let upload = async {
            copy(from_client, to_server, &bytes).await?;
            std::future::pending().await
        };
        tokio::select! {
            result = upload => result,
            result = copy(from_server, to_client, &bytes) => result,
            () = until_idle(gateway, &bytes) => Err(io::ErrorKind::TimedOut.into()),
        }
    };
    let result = stop.run_until_cancelled(both_directions).await.unwrap_or(Ok(()));
    let outcome = if result.is_ok() { "ok" } else { "interrupted" };
    gateway.audit.record(peer, "RELAY", String::new(), bytes.into_inner(), outcome);
    result
}

/// Checks the client's password, and returns whether it is correct.
async fn authenticate(
    gateway: &Gateway,
    client: &mut (impl AsyncRead + AsyncWrite + Unpin),
    peer: &Peer,
    password: Option<&str>,
    stop: &CancellationToken,
) -> io::Result<bool> {
    let (mut session, mut chunk) =
        (Session::new(gateway.limits.clone(), password, Instant::now()), Vec::new());
    loop {
        match session.next_action() {
            None if read_input(&mut session, client, &mut chunk, stop).await? => {}
            Some(Action::PasswordChecked(is_valid)) if gateway.throttle(peer, is_valid).await => {}
            Some(Action::Write(confirmation)) => {
                return gateway.write(client, &confirmation).await.map(|()| true);
            }
            _ => return Ok(false),
        }
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    total: &AtomicU64,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    loop {
        buffer.clear();
        match from.read_buf(&mut buffer).await {
            Ok(1..) => {}
            // Pandora FMS closes connections without a TLS `close_notify`.
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
            _ => {
                // The other side may have closed the connection already.
                let _ = to.shutdown().await;
                return Ok(());
            }
        }
        to.write_all(&buffer).await?;
        to.flush().await?;
        total.fetch_add(buffer.len() as u64, Ordering::Relaxed);
    }
}

/// Returns once no byte has been copied for longer than the upstream server may take to store a file.
async fn until_idle(gateway: &Gateway, total: &AtomicU64) {
    loop {
        let before = total.load(Ordering::Relaxed);
        tokio::time::sleep(gateway.limits.command_timeout).await;
        if total.load(Ordering::Relaxed) == before {
            return;
        }
    }
}
