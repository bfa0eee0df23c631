//! One connection to a member, which carries one request at a time.
//!
//! Connecting and waiting for a response continue for a while after the request is cancelled. Otherwise, if
//! the network or CPU is slower than the request timeout, every request would open a new connection. Those
//! handshakes cost both sides more than the responses do, so the nodes would never communicate again.

use crate::network::{FrameKind, MAX_FRAME_BYTES, NetError, read_frame, write_frame};
use std::future::Future;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

type Response = std::io::Result<(FrameKind, Vec<u8>)>;

#[derive(Debug, Default)]
pub(super) enum Link<S> {
    #[default]
    None,
    Connecting(JoinHandle<Result<S, NetError>>),
    /// A request was sent. The task returns the connection if it is still usable.
    InUse(JoinHandle<Option<S>>),
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Link<S> {
    /// Sends a request over the existing connection, or over a new one. Cancel-safe: after a cancellation,
    /// the response is still awaited for `grace`.
    pub(super) async fn request<M>(
        &mut self,
        node: u64,
        kind: FrameKind,
        body: &[u8],
        grace: Duration,
        connect: impl Fn() -> M,
    ) -> Result<(FrameKind, Vec<u8>), NetError>
    where
        M: Future<Output = Result<S, NetError>> + Send + 'static,
    {
        if let Some(stream) = self.take_connection().await {
            match self.send_on(stream, kind, body, grace).await {
                Ok(response) => return Ok(response),
                // The member has probably restarted. Every request type on a persistent connection is safe to
                // retry.
                Err(error) => tracing::debug!(node, %error, "connection closed; reconnecting"),
            }
        }
        if !matches!(self, Link::Connecting(_)) {
            *self = Link::Connecting(tokio::spawn(connect()));
        }
        let Link::Connecting(connecting) = self else { return Err(NetError::Timeout(node)) };
        let connected = connecting.await;
        *self = Link::None;
        let stream = connected.map_err(|_| NetError::Timeout(node))??;
        let response = self.send_on(stream, kind, body, grace).await;
        response.map_err(|e| NetError::Unreachable { node, address: String::new(), why: e.to_string() })
    }

    /// Returns the connection of the previous request, once its response has arrived.
    async fn take_connection(&mut self) -> Option<S> {
        let Link::InUse(previous) = self else { return None };
        let stream = previous.await.ok().flatten();
        *self = Link::None;
        stream
    }

    async fn send_on(&mut self, mut stream: S, kind: FrameKind, body: &[u8], grace: Duration) -> Response {
        let (mut response_tx, response_rx) = oneshot::channel();
        let body = body.to_vec();
        *self = Link::InUse(tokio::spawn(async move {
            // The caller has cancelled. If the response still arrives in time, the connection can be reused.
            let abandoned = async {
                response_tx.closed().await;
                tokio::time::sleep(grace).await;
            };
            let response = tokio::select! {
                response = exchange(&mut stream, kind, &body) => response,
                () = abandoned => return None,
            };
            let is_usable = response.is_ok();
            // The send fails only if the caller has cancelled and no longer needs the response.
            let _ = response_tx.send(response);
            is_usable.then_some(stream)
        }));
        response_rx.await.unwrap_or_else(|_| Err(std::io::Error::other("the request was aborted")))
    }
}

/// Sends one request and reads its response.
pub(super) async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    kind: FrameKind,
    body: &[u8],
) -> Response {
    write_frame(stream, kind, body).await?;
    read_frame(stream, MAX_FRAME_BYTES).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::collections::VecDeque;
    use std::sync::Arc;
    use tokio::io::{DuplexStream, duplex};
    use tokio::time::{sleep, timeout};

    const REQUEST_TIMEOUT: Duration = Duration::from_millis(100);
    const GRACE: Duration = Duration::from_secs(1);

    /// A mock member that echoes requests. Each connection has a list of response delays in milliseconds.
    /// When no connection is left, the member is unreachable.
    struct Fixture {
        link: Link<DuplexStream>,
        connections: Arc<Mutex<VecDeque<Vec<u64>>>>,
    }

    impl Fixture {
        fn new(connections: &[&[u64]]) -> Fixture {
            let connections = connections.iter().map(|delays| delays.to_vec()).collect();
            Fixture { link: Link::default(), connections: Arc::new(Mutex::new(connections)) }
        }

        async fn request(&mut self, text: &str) -> String {
            let connections = Arc::clone(&self.connections);
            let connect = || {
                let delays = connections.lock().pop_front();
                async move {
                    let delays = delays.ok_or(NetError::Unknown(2))?;
                    // Simulates the handshake.
                    sleep(Duration::from_millis(250)).await;
                    let (client, server) = duplex(1 << 16);
                    tokio::spawn(echo_server(server, delays));
                    Ok(client)
                }
            };
            match timeout(
                REQUEST_TIMEOUT,
                self.link.request(2, FrameKind::Call, text.as_bytes(), GRACE, connect),
            )
            .await
            {
                Ok(Ok((_, body))) => String::from_utf8(body).unwrap(),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "timed out".to_owned(),
            }
        }
    }

    async fn echo_server(mut stream: DuplexStream, delays: Vec<u64>) {
        for delay in delays {
            let Ok((_, body)) = read_frame(&mut stream, MAX_FRAME_BYTES).await else { return };
            sleep(Duration::from_millis(delay)).await;
            if write_frame(&mut stream, FrameKind::Response, &body).await.is_err() {
                return;
            }
        }
    }

    #[tokio::test]
    async fn late_response_keeps_connection_and_is_not_misdelivered() {
        let mut fixture = Fixture::new(&[&[0, 350].repeat(50)]);
        let (mut responses, mut timeouts) = (0, 0);
        for number in 0..200 {
            let text = number.to_string();
            match fixture.request(&text).await {
                response if response == text => responses += 1,
                response if response == "timed out" => timeouts += 1,
                response => panic!("request {text}: {response}"),
            }
            if responses == 3 {
                break;
            }
        }
        // The handshake outlasts at least one request timeout, and each late response outlasts several.
        assert!(responses == 3 && timeouts >= 3, "{responses} responses, {timeouts} timeouts");
    }

    #[tokio::test]
    async fn reconnects_to_unresponsive_member() {
        // The second connection keeps responding, because a request may time out just before its response arrives.
        let mut fixture = Fixture::new(&[&[600_000], &[0; 300]]);
        let (begin, mut attempts) = (std::time::Instant::now(), 0);
        while fixture.request("a").await != "a" {
            attempts += 1;
            assert!(attempts < 300, "the link never reconnected");
        }
        assert!(begin.elapsed() > GRACE, "{:?}", begin.elapsed());
        assert!(fixture.connections.lock().is_empty());
    }
}
