//! Carries a byte stream between two consoles, with heartbeats so that each notices when the other has died.
//!
//! Silence counts only while a console is reading, so backpressure is never mistaken for a failure.

use elpis_remote_protocol::{Frame, FrameReader, FrameWriter};
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(6);
pub(super) const CHUNK_BYTES: usize = 16 * 1024;

/// Copies data in both directions until the peer closes the connection or fails.
pub(super) async fn run(local: impl AsyncRead + AsyncWrite, peer: impl AsyncRead + AsyncWrite) -> Result<()> {
    let (local_reader, local_writer) = tokio::io::split(local);
    let (peer_reader, peer_writer) = tokio::io::split(peer);
    tokio::select! {
        result = receive(peer_reader, local_writer) => result,
        // After the last data, the peer closes first. Otherwise a TCP reset could discard that data.
        Err(error) = send(local_reader, peer_writer) => Err(error),
    }
}

async fn send(mut local: impl AsyncRead + Unpin, mut peer: impl AsyncWrite + Unpin) -> Result<()> {
    let (mut writer, mut buffer) = (FrameWriter::new(&mut peer), vec![0; CHUNK_BYTES]);
    loop {
        match timeout(HEARTBEAT_INTERVAL, local.read(&mut buffer)).await {
            Err(_) => writer.write_message(&()).await?,
            // A Unix socket that is closed with unread input reports a reset after its last data.
            Ok(Ok(0) | Err(_)) => return peer.shutdown().await,
            Ok(Ok(length)) => writer.write_data(&buffer[..length]).await?,
        }
    }
}

async fn receive(peer: impl AsyncRead + Unpin, mut local: impl AsyncWrite + Unpin) -> Result<()> {
    let (mut reader, mut is_open) = (FrameReader::new(peer), true);
    loop {
        let frame = timeout(SILENCE_TIMEOUT, reader.read::<()>()).await;
        match frame
            .map_err(|_| Error::new(ErrorKind::TimedOut, "the other console has stopped responding"))??
        {
            // Once the local side has closed, its last data may still have to be sent.
            Some(Frame::Data(data)) => is_open = is_open && local.write_all(&data).await.is_ok(),
            Some(Frame::Message(())) => {}
            None => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::duplex;

    #[tokio::test]
    async fn survives_a_stalled_reader_and_delivers_the_last_data() {
        let ((mut near, near_end), (mut far, far_end), (a, b)) = (duplex(64), duplex(64), duplex(64));
        let tunnels = [tokio::spawn(run(near_end, a)), tokio::spawn(run(far_end, b))];
        tokio::spawn(async move { far.write_all(&vec![7; 100_000]).await });
        tokio::time::sleep(SILENCE_TIMEOUT + HEARTBEAT_INTERVAL).await;
        let mut received = Vec::new();
        near.read_to_end(&mut received).await.unwrap();
        assert_eq!(received.len(), 100_000);
        for tunnel in tunnels {
            tunnel.await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn ends_when_the_peer_is_silent() {
        let ((_near, local), (peer, _silent)) = (duplex(64), duplex(4096));
        assert_eq!(run(local, peer).await.unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
