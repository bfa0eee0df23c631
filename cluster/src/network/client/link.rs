//! One connection to a member, which carries one request at a time.
//!
//! Connecting and waiting for a response continue for a while after the request is cancelled. Otherwise, if
//! the network or CPU is slower than the request timeout, every request would open a new connection. Those
//! handshakes cost both sides more than the responses do, so the nodes would never communicate again.

use crate::network::{FRAME_MAX, Kind, NetError, read_frame, write_frame};
use std::future::Future;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

type Answer = std::io::Result<(Kind, Vec<u8>)>;

#[derive(Debug, Default)]
pub(super) enum Link<S> {
    #[default]
    None,
    Making(JoinHandle<Result<S, NetError>>),
    /// A request was sent. The task returns the connection if it is still usable.
    Asked(JoinHandle<Option<S>>),
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Link<S> {
    /// Sends a request over the existing connection, or over a new one. Cancel-safe: after a cancellation,
    /// the response is still awaited for `grace`.
    pub(super) async fn ask<M>(
        &mut self,
        node: u64,
        kind: Kind,
        body: &[u8],
        late: Duration,
        make: impl Fn() -> M,
    ) -> Result<(Kind, Vec<u8>), NetError>
    where
        M: Future<Output = Result<S, NetError>> + Send + 'static,
    {
        if let Some(stream) = self.kept().await {
            match self.over(stream, kind, body, late).await {
                Ok(answer) => return Ok(answer),
                // The member has probably restarted. Every request type on a persistent connection is safe to
                // retry.
                Err(error) => tracing::debug!(node, %error, "connection closed; reconnecting"),
            }
        }
        if !matches!(self, Link::Making(_)) {
            *self = Link::Making(tokio::spawn(make()));
        }
        let Link::Making(making) = self else { return Err(NetError::Timeout(node)) };
        let made = making.await;
        *self = Link::None;
        let stream = made.map_err(|_| NetError::Timeout(node))??;
        let answer = self.over(stream, kind, body, late).await;
        answer.map_err(|e| NetError::Unreachable { node, address: String::new(), why: e.to_string() })
    }

    /// Returns the connection of the previous request, once its response has arrived.
    async fn kept(&mut self) -> Option<S> {
        let Link::Asked(before) = self else { return None };
        let stream = before.await.ok().flatten();
        *self = Link::None;
        stream
    }

    async fn over(&mut self, mut stream: S, kind: Kind, body: &[u8], late: Duration) -> Answer {
        let (mut tell, told) = oneshot::channel();
        let body = body.to_vec();
        *self = Link::Asked(tokio::spawn(async move {
            // The caller has cancelled. If the response still arrives in time, the connection can be reused.
            let given_up = async {
                tell.closed().await;
                tokio::time::sleep(late).await;
            };
            let answer = tokio::select! {
                answer = exchange(&mut stream, kind, &body) => answer,
                () = given_up => return None,
            };
            let good = answer.is_ok();
            // The send fails only if the caller has cancelled and no longer needs the response.
            let _ = tell.send(answer);
            good.then_some(stream)
        }));
        told.await.unwrap_or_else(|_| Err(std::io::Error::other("the request was aborted")))
    }
}

/// Sends one request and reads its response.
pub(super) async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    kind: Kind,
    body: &[u8],
) -> Answer {
    write_frame(stream, kind, body).await?;
    read_frame(stream, FRAME_MAX).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;
    use std::sync::{Arc, Mutex};
    use tokio::io::{DuplexStream, duplex};
    use tokio::time::{sleep, timeout};

    const PATIENCE: Duration = Duration::from_millis(100);
    const LATE: Duration = Duration::from_secs(1);

    /// A mock member that echoes requests. Each connection has a list of response delays in milliseconds.
    /// When no connection is left, the member is unreachable.
    struct World {
        link: Link<DuplexStream>,
        connections: Arc<Mutex<VecDeque<Vec<u64>>>>,
    }

    impl World {
        fn new(connections: &[&[u64]]) -> World {
            let connections = connections.iter().map(|pauses| pauses.to_vec()).collect();
            World { link: Link::default(), connections: Arc::new(Mutex::new(connections)) }
        }

        async fn ask(&mut self, text: &str) -> String {
            let connections = Arc::clone(&self.connections);
            let make = || {
                let pauses = connections.lock().unwrap().pop_front();
                async move {
                    let pauses = pauses.ok_or(NetError::Unknown(2))?;
                    // Simulates the handshake.
                    sleep(Duration::from_millis(250)).await;
                    let (here, there) = duplex(1 << 16);
                    tokio::spawn(member(there, pauses));
                    Ok(here)
                }
            };
            match timeout(PATIENCE, self.link.ask(2, Kind::Call, text.as_bytes(), LATE, make)).await {
                Ok(Ok((_, body))) => String::from_utf8(body).unwrap(),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "timed out".to_owned(),
            }
        }
    }

    async fn member(mut stream: DuplexStream, pauses: Vec<u64>) {
        for pause in pauses {
            let Ok((_, body)) = read_frame(&mut stream, FRAME_MAX).await else { return };
            sleep(Duration::from_millis(pause)).await;
            if write_frame(&mut stream, Kind::Answer, &body).await.is_err() {
                return;
            }
        }
    }

    #[tokio::test]
    async fn a_late_answer_costs_no_connection_and_is_nobody_elses() {
        let mut world = World::new(&[&[0, 350].repeat(50)]);
        let (mut answered, mut given_up) = (0, 0);
        for number in 0..200 {
            let text = number.to_string();
            match world.ask(&text).await {
                said if said == text => answered += 1,
                said if said == "timed out" => given_up += 1,
                said => panic!("request {text}: {said}"),
            }
            if answered == 3 {
                break;
            }
        }
        // The handshake outlasts at least one request timeout, and each late response outlasts several.
        assert!(answered == 3 && given_up >= 3, "{answered} responses, {given_up} timeouts");
    }

    #[tokio::test]
    async fn who_does_not_answer_at_all_is_connected_to_anew() {
        let mut world = World::new(&[&[600_000], &[0]]);
        let (begin, mut asked) = (std::time::Instant::now(), 0);
        while world.ask("a").await != "a" {
            asked += 1;
            assert!(asked < 300, "the link never reconnected");
        }
        assert!(begin.elapsed() > LATE, "{:?}", begin.elapsed());
        assert!(world.connections.lock().unwrap().is_empty());
    }
}
