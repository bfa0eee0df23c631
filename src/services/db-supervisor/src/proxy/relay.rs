//! Bidirectional byte forwarding.

use std::io::Result;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::time::sleep;

const CHUNK_SIZE: usize = 32 * 1024;
/// Interval for rechecking an expired lease.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Flow control for client data that is destined for this node's server.
pub(super) trait FlowControl {
    /// Returns whether the node holds a valid lease.
    fn has_lease(&self) -> bool;
    /// Returns the delay before each chunk, in milliseconds.
    fn delay_ms(&self) -> u32;
}

/// Flow control that never blocks or delays.
struct Unrestricted;

impl FlowControl for Unrestricted {
    fn has_lease(&self) -> bool {
        true
    }
    fn delay_ms(&self) -> u32 {
        0
    }
}

/// Forwards bytes in both directions until one side closes. With `control`, client data is forwarded only
/// while the lease is valid. A partitioned node holds the data until it regains its lease, or until the epoch
/// changes and the connection is closed.
pub(super) async fn relay(
    client: impl AsyncRead + AsyncWrite + Unpin,
    server: impl AsyncRead + AsyncWrite + Unpin,
    control: Option<&impl FlowControl>,
) -> Result<()> {
    let (client_read, client_write) = split(client);
    let (server_read, server_write) = split(server);
    tokio::select! {
        done = forward(client_read, server_write, control) => done,
        done = forward(server_read, client_write, None::<&Unrestricted>) => done,
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    control: Option<&impl FlowControl>,
) -> Result<()> {
    let mut chunk = vec![0; CHUNK_SIZE];
    loop {
        let count = from.read(&mut chunk).await?;
        if count == 0 {
            // Shut down cleanly so that buffered data is sent before the end of the stream.
            return to.shutdown().await;
        }
        if let Some(control) = control {
            let delay_ms = control.delay_ms();
            // Skip a zero delay, because even the shortest sleep takes a millisecond.
            if delay_ms > 0 {
                sleep(Duration::from_millis(delay_ms.into())).await;
            }
            while !control.has_lease() {
                sleep(LEASE_POLL_INTERVAL).await;
            }
        }
        to.write_all(&chunk[..count]).await?;
        to.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::{Lease, LeaseGuard, boottime_ms};
    use tokio::io::duplex;
    use tokio::time::timeout;

    impl FlowControl for LeaseGuard {
        fn has_lease(&self) -> bool {
            self.session_if_valid().is_some()
        }
        fn delay_ms(&self) -> u32 {
            0
        }
    }

    #[tokio::test]
    async fn holds_client_data_until_lease_is_valid() {
        let lease = LeaseGuard::default();
        let ((mut client, client_side), (server_side, mut server)) = (duplex(64), duplex(64));
        let lease_guard = lease.clone();
        let relaying = tokio::spawn(async move { relay(client_side, server_side, Some(&lease_guard)).await });
        client.write_all(b"COMMIT").await.unwrap();
        let mut received = [0; 6];
        let early = timeout(Duration::from_millis(60), server.read_exact(&mut received)).await;
        assert!(early.is_err(), "no data may be forwarded without a lease");
        server.write_all(b"answer").await.unwrap();
        let mut response = [0; 6];
        client.read_exact(&mut response).await.unwrap();
        lease.set(Lease { session: 1, until_boot_ms: boottime_ms() + 60_000, ..Lease::default() });
        // The timed-out read must not have consumed anything, so all of the data must arrive now.
        client.write_all(b"!").await.unwrap();
        drop(client);
        let mut rest = Vec::new();
        server.read_to_end(&mut rest).await.unwrap();
        assert_eq!((response, rest.as_slice()), (*b"answer", &b"COMMIT!"[..]));
        relaying.await.unwrap().unwrap();
    }
}
