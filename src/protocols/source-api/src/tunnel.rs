//! Carries a TCP connection between a console and a poller, as the input and the responses of a
//! [request](crate::poller::SiteRequest::Tunnel).
//!
//! The messages pass through queues that a site's results share, so neither end may have more than a window of them
//! unacknowledged. A stalled connection therefore holds up nothing else.

use crate::{decode, encode};
use serde::{Deserialize, Serialize};
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};

/// The maximum size of a segment's data, and the number of those that may be unacknowledged.
const MAX_DATA_BYTES: usize = 8 << 10;
const WINDOW: usize = 8;
/// A queue of this size holds all that the peer may send without a reply, and its heartbeats until it gives up.
pub const QUEUE_CAPACITY: usize = 4 * WINDOW;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const MAX_SILENCE: Duration = Duration::from_secs(30);
/// How long one direction stays open after the other has ended.
const LINGER: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
enum Segment {
    Data(Vec<u8>),
    /// The oldest unacknowledged data has been written.
    Ack,
    Heartbeat,
    /// No more data follows.
    End,
    /// The connection has failed.
    Reset,
}

fn violation() -> Error {
    Error::new(ErrorKind::InvalidData, "the other end has violated the protocol")
}

/// Copies between a connection and the other end of its tunnel until both are done.
///
/// # Errors
/// If the tunnel or the other end's connection fails. `stream` is then reset, so that this cannot look like a normal end.
pub async fn carry(
    mut stream: TcpStream,
    input: mpsc::Receiver<Vec<u8>>,
    output: mpsc::Sender<Vec<u8>>,
) -> Result<()> {
    let result = copy(&mut stream, input, &output).await;
    if result.is_err() {
        stream.set_zero_linger()?;
    }
    result
}

async fn copy(
    stream: &mut TcpStream,
    mut input: mpsc::Receiver<Vec<u8>>,
    output: &mpsc::Sender<Vec<u8>>,
) -> Result<()> {
    let ((mut reader, mut writer), credit) = (stream.split(), Semaphore::new(WINDOW));
    let (queue, mut queued) = mpsc::channel(WINDOW + 1);
    let send = |segment: Segment| async move {
        let sent = output.send(encode(&segment).map_err(Error::other)?).await;
        sent.map_err(|_| Error::from(ErrorKind::BrokenPipe))
    };
    let receive = async {
        let mut max_silence = MAX_SILENCE;
        while let Some(message) = timeout(max_silence, input.recv()).await? {
            let segment = decode(&message).map_err(|_| violation())?;
            // The peer may then leave, while its last data waits for a stalled connection.
            if matches!(segment, Segment::End) {
                max_silence = Duration::MAX;
            }
            match segment {
                Segment::Heartbeat => {}
                Segment::Ack if credit.available_permits() < WINDOW => credit.add_permits(1),
                Segment::Ack => return Err(violation()),
                Segment::Data(data) if data.len() > MAX_DATA_BYTES => return Err(violation()),
                segment => queue.try_send(segment).map_err(|_| violation())?,
            }
        }
        Err(Error::from(ErrorKind::ConnectionAborted))
    };
    let write = async {
        let mut is_open = true;
        loop {
            match queued.recv().await {
                // Once the connection is closed, its last data may still have to be read.
                Some(Segment::Data(data)) => is_open = is_open && writer.write_all(&data).await.is_ok(),
                // A failure shows when the connection is read.
                Some(Segment::End) => return writer.shutdown().await.or(Ok(())),
                _ => return Err(Error::from(ErrorKind::ConnectionReset)),
            }
            send(Segment::Ack).await?;
        }
    };
    let read = async {
        let mut buffer = vec![0; MAX_DATA_BYTES];
        loop {
            credit.acquire().await.map_err(Error::other)?.forget();
            match reader.read(&mut buffer).await {
                Ok(0) => return send(Segment::End).await,
                Ok(length) => send(Segment::Data(buffer[..length].to_vec())).await?,
                Err(_) => return send(Segment::Reset).await,
            }
        }
    };
    let transfer = async {
        let (mut read, mut write) = (std::pin::pin!(read), std::pin::pin!(write));
        let rest = tokio::select! {
            result = &mut read => { result?; timeout(LINGER, write).await }
            result = &mut write => { result?; timeout(LINGER, read).await }
        };
        rest.unwrap_or(Ok(()))
    };
    let heartbeats = async {
        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            send(Segment::Heartbeat).await?;
        }
    };
    tokio::select! {
        biased;
        result = transfer => result,
        result = receive => result,
        result = heartbeats => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// Returns a connection whose other end is carried over these channels.
    async fn end(input: mpsc::Receiver<Vec<u8>>, output: mpsc::Sender<Vec<u8>>) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        tokio::spawn(carry(listener.accept().await.unwrap().0, input, output));
        stream
    }

    #[tokio::test]
    async fn delivers_everything_in_order_and_then_the_end() {
        let ((to_far, from_near), (to_near, from_far)) = (mpsc::channel(1), mpsc::channel(1));
        let (mut near, mut far) = (end(from_far, to_far).await, end(from_near, to_near).await);
        let sent = Vec::from_iter((0..1_000_000_u32).map(|number| (number % 251) as u8));
        let mut received = Vec::new();
        let write = async { far.write_all(&sent).await.and(far.shutdown().await) };
        tokio::try_join!(write, near.read_to_end(&mut received)).unwrap();
        assert!(received == sent);
    }

    #[tokio::test]
    async fn waits_for_acknowledgements_and_resets_the_connection_when_the_tunnel_is_lost() {
        let ((output, mut sent), (peer, input)) = (mpsc::channel(1_000), mpsc::channel(1));
        let mut stream = end(input, output).await;
        stream.write_all(&vec![0; (WINDOW + 1) * MAX_DATA_BYTES]).await.unwrap();
        for _ in 0..WINDOW {
            assert!(matches!(decode(&sent.recv().await.unwrap()), Ok(Segment::Data(_))));
        }
        drop(peer);
        assert_eq!(stream.read(&mut [0]).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert_eq!(sent.recv().await, None);
    }

    #[tokio::test]
    async fn refuses_more_than_a_window() {
        let ((output, _unread), (peer, input)) = (mpsc::channel(1), mpsc::channel(100));
        (0..100).for_each(|_| peer.try_send(encode(&Segment::Data(vec![0])).unwrap()).unwrap());
        let error = end(input, output).await.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
}
