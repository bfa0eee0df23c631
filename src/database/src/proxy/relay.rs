//! Bidirectional byte forwarding.

use std::io::Result;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::time::sleep;

const PIECE: usize = 32 * 1024;
/// Interval for rechecking an expired lease.
const LOOK: Duration = Duration::from_millis(5);

/// Flow control for client data that is destined for this node's server.
pub(super) trait Serving {
    /// Returns whether the node holds a valid lease.
    fn may(&self) -> bool;
    /// Returns the delay before each chunk, in milliseconds.
    fn slow_ms(&self) -> u32;
}

/// Flow control that never blocks or delays.
struct Free;

impl Serving for Free {
    fn may(&self) -> bool {
        true
    }
    fn slow_ms(&self) -> u32 {
        0
    }
}

/// Forwards bytes in both directions until one side closes. With `control`, client data is forwarded only
/// while the lease is valid. A partitioned node holds the data until it regains its lease, or until the epoch
/// changes and the connection is closed.
pub(super) async fn relay(
    client: impl AsyncRead + AsyncWrite + Unpin,
    server: impl AsyncRead + AsyncWrite + Unpin,
    serving: Option<&impl Serving>,
) -> Result<()> {
    let (client_read, client_write) = split(client);
    let (server_read, server_write) = split(server);
    tokio::select! {
        done = carry(client_read, server_write, serving) => done,
        done = carry(server_read, client_write, None::<&Free>) => done,
    }
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    serving: Option<&impl Serving>,
) -> Result<()> {
    let mut piece = vec![0; PIECE];
    loop {
        let count = from.read(&mut piece).await?;
        if count == 0 {
            // Shut down cleanly so that buffered data is sent before the end of the stream.
            return to.shutdown().await;
        }
        if let Some(serving) = serving {
            let slow_ms = serving.slow_ms();
            // Skip a zero delay, because even the shortest sleep takes a millisecond.
            if slow_ms > 0 {
                sleep(Duration::from_millis(slow_ms.into())).await;
            }
            while !serving.may() {
                sleep(LOOK).await;
            }
        }
        to.write_all(&piece[..count]).await?;
        to.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::{Gate, Lease, boottime_ms};
    use tokio::io::duplex;
    use tokio::time::timeout;

    impl Serving for Gate {
        fn may(&self) -> bool {
            self.session_if_valid().is_some()
        }
        fn slow_ms(&self) -> u32 {
            0
        }
    }

    #[tokio::test]
    async fn what_a_client_says_waits_for_the_lease() {
        let lease = Gate::default();
        let ((mut client, there), (here, mut server)) = (duplex(64), duplex(64));
        let gate = lease.clone();
        let relaying = tokio::spawn(async move { relay(there, here, Some(&gate)).await });
        client.write_all(b"COMMIT").await.unwrap();
        let mut heard = [0; 6];
        let early = timeout(Duration::from_millis(60), server.read_exact(&mut heard)).await;
        assert!(early.is_err(), "no data may be forwarded without a lease");
        server.write_all(b"answer").await.unwrap();
        let mut answer = [0; 6];
        client.read_exact(&mut answer).await.unwrap();
        lease.set(Lease { session: 1, until_boot_ms: boottime_ms() + 60_000, ..Lease::default() });
        // The timed-out read must not have consumed anything, so all of the data must arrive now.
        client.write_all(b"!").await.unwrap();
        drop(client);
        let mut rest = Vec::new();
        server.read_to_end(&mut rest).await.unwrap();
        assert_eq!((answer, rest.as_slice()), (*b"answer", &b"COMMIT!"[..]));
        relaying.await.unwrap().unwrap();
    }
}
