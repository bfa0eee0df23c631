//! Keeps the connection to the cluster open.

use crate::dial::{DialError, Dialer};
use crate::status::StatusFile;
use elpis_source_api::poller::{ClusterAccess, MAX_SILENCE, ToPoller};
use elpis_source_api::{FrameReader, WireError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

/// Minimum time between the starts of two attempts. It does not grow, because a site's pollers must return together.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const OUTGOING_CAPACITY: usize = 4_096;

/// What happens on the connection.
#[derive(Debug)]
pub(crate) enum Event {
    /// Frames can be sent to this queue. Dropping it closes the connection.
    Connected(mpsc::Sender<Vec<u8>>),
    Message(ToPoller),
    Disconnected,
    /// The cluster no longer knows this poller. No event follows.
    Refused(String),
}

/// Reconnects until the poller is refused, or the engine has stopped.
pub(crate) async fn maintain(
    mut dialer: Dialer,
    cluster: watch::Receiver<ClusterAccess>,
    events: mpsc::Sender<Event>,
    status: StatusFile,
) -> Result<(), mpsc::error::SendError<Event>> {
    let mut last_error = String::new();
    loop {
        let (access, next_attempt) = (cluster.borrow().clone(), Instant::now() + RETRY_INTERVAL);
        match Box::pin(dialer.connect(&access)).await {
            Err(DialError::Refused(why)) => return events.send(Event::Refused(why)).await,
            Err(DialError::Failed(why)) => {
                if why != last_error {
                    tracing::warn!(
                        why,
                        "cannot reach the cluster; checks continue, and their results are buffered"
                    );
                    status.write(Err(&why));
                }
                last_error = why;
            }
            Ok((server, stream)) => {
                tracing::info!(server, "connected to the cluster");
                let (outgoing, frames) = mpsc::channel(OUTGOING_CAPACITY);
                events.send(Event::Connected(outgoing)).await?;
                let why = converse(stream, frames, &events, || status.write(Ok(&server)))
                    .await
                    .unwrap_or_else(|error| error.to_string());
                tracing::warn!(server, why, "lost the connection to the cluster");
                status.write(Err(&format!("{server}: {why}")));
                events.send(Event::Disconnected).await?;
                dialer.avoid(server);
                last_error.clear();
            }
        }
        sleep_until(next_attempt).await;
    }
}

/// Returns the reason why the connection has ended. Calls `on_accepted` once the node serves this poller.
async fn converse(
    stream: impl AsyncRead + AsyncWrite,
    mut frames: mpsc::Receiver<Vec<u8>>,
    events: &mpsc::Sender<Event>,
    on_accepted: impl FnOnce(),
) -> Result<String, WireError> {
    let (reader, mut writer) = tokio::io::split(stream);
    let receive = async {
        let mut on_accepted = Some(on_accepted);
        let mut messages = FrameReader::new(reader).with_max_silence(MAX_SILENCE);
        while let Some(message) = messages.next().await? {
            match message {
                ToPoller::Closing(why) => return Ok(why),
                message => {
                    // The node sends this only after it has passed its own checks.
                    if let Some(notify) = on_accepted.take_if(|_| matches!(message, ToPoller::Cluster(_))) {
                        notify();
                    }
                    if events.send(Event::Message(message)).await.is_err() {
                        break;
                    }
                }
            }
        }
        Ok::<_, WireError>("the node closed the connection".to_owned())
    };
    let send = async {
        while let Some(frame) = frames.recv().await {
            writer.write_all(&frame).await?;
            if frames.is_empty() {
                writer.flush().await?;
            }
        }
        Ok::<_, WireError>("the node is not reading".to_owned())
    };
    tokio::select! {
        biased;
        why = receive => why,
        why = send => why,
    }
}
