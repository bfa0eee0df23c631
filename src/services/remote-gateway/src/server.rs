//! Accepts connections from consoles and runs one request on each.

use crate::console_link::{ConsoleLink, HangUpWatch, console_closed, console_lost};
use crate::{ssh, telnet, vnc};
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{
    ConsoleMessage, Destination, Failure, FailureKind, Frame, GatewayMessage, HostKey, Login, Protocol,
    Request, TerminalSize, VERSION,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The time for a console to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The upper limit for a connection test, whose steps have shorter limits of their own.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time until a session is open, including the time that the user takes to answer prompts.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(180);
/// The time for a console to read the last message and close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for consoles to learn that the gateway is stopping.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for a session to deliver the last input and notify the device after its console has gone.
const HANG_UP_GRACE: Duration = Duration::from_secs(1);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_TESTS: usize = 64;
/// The number of connections in addition to sessions and tests: status requests, and those that are being refused.
const SPARE_CONNECTIONS: usize = 64;

/// The limits of a gateway.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// The maximum number of sessions on this node, including those that are still logging in.
    pub max_sessions: usize,
}

impl Default for GatewayConfig {
    fn default() -> GatewayConfig {
        // The highest value of the cluster's own limit. Each session uses three file descriptors.
        GatewayConfig { max_sessions: 1000 }
    }
}

/// The contents of [`Request::Open`].
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub(crate) destination: Destination,
    pub(crate) policy: Policy,
    pub(crate) login: Login,
    pub(crate) size: TerminalSize,
    pub(crate) pinned_key: Option<HostKey>,
}

struct Gateway {
    max_sessions: usize,
    session_slots: Semaphore,
    test_slots: Semaphore,
    stop: CancellationToken,
}

/// Serves consoles until `stop` is cancelled, and then ends all sessions.
pub async fn serve(listener: UnixListener, config: GatewayConfig, stop: CancellationToken) {
    let max_sessions = config.max_sessions.min(Semaphore::MAX_PERMITS);
    let gateway = Arc::new(Gateway {
        max_sessions,
        session_slots: Semaphore::new(max_sessions),
        test_slots: Semaphore::new(MAX_TESTS),
        stop: stop.clone(),
    });
    let max_connections = max_sessions + MAX_TESTS + SPARE_CONNECTIONS;
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            Some(result) = connections.join_next() => {
                if let Err(error) = result {
                    tracing::error!(%error, "a connection's task failed");
                }
            }
            accepted = listener.accept(), if connections.len() < max_connections => match accepted {
                Ok((stream, _)) => {
                    connections.spawn(Arc::clone(&gateway).serve_connection(stream));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection from a console");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
    drop(listener);
    let all_closed = async { while connections.join_next().await.is_some() {} };
    if timeout(SHUTDOWN_TIMEOUT, all_closed).await.is_err() {
        connections.shutdown().await;
    }
}

impl Gateway {
    async fn serve_connection(self: Arc<Gateway>, stream: UnixStream) {
        let watch = HangUpWatch::new(&stream);
        let hang_up = async {
            match watch {
                Ok(watch) => watch.wait().await,
                Err(error) => {
                    return Failure::new(
                        FailureKind::Busy,
                        format!("the gateway is out of resources: {error}"),
                    );
                }
            }
            sleep(HANG_UP_GRACE).await;
            console_closed()
        };
        let mut link = ConsoleLink::new(stream);
        let result = tokio::select! {
            result = self.handle_request(&mut link) => result,
            failure = hang_up => Err(failure),
            () = self.stop.cancelled() => {
                Err(Failure::new(FailureKind::GatewayUnavailable, "the gateway is shutting down"))
            }
        };
        let close = async {
            link.send(result.unwrap_or_else(GatewayMessage::Failed)).await?;
            link.writer.shutdown().await.map_err(console_lost)?;
            // Closing now would fail the console's writes, possibly before it has read the last message.
            while let Ok(Some(_)) = link.reader.read::<ConsoleMessage>().await {}
            Ok::<(), Failure>(())
        };
        match timeout(CLOSE_TIMEOUT, close).await {
            Ok(Ok(())) => {}
            // This is how a session normally ends when the user leaves.
            Ok(Err(error)) => tracing::debug!(%error, "the console left before the last message"),
            Err(_) => tracing::debug!("the console did not close a finished connection"),
        }
    }

    /// Reads and runs a request, and returns the last message.
    async fn handle_request(&self, link: &mut ConsoleLink) -> Result<GatewayMessage, Failure> {
        match read_request(link).await? {
            Request::Status => {
                let sessions = (self.max_sessions - self.session_slots.available_permits()) as u32;
                Ok(GatewayMessage::Status { version: VERSION, sessions })
            }
            Request::Test { destination, policy } => {
                let _slot = self.test_slots.try_acquire().map_err(|_| busy(MAX_TESTS, "connection tests"))?;
                check_destination(&destination)?;
                Box::pin(run_test(&destination, &policy)).await
            }
            Request::Open { destination, policy, login, size, pinned_key } => {
                let _slot =
                    self.session_slots.try_acquire().map_err(|_| busy(self.max_sessions, "sessions"))?;
                check_destination(&destination)?;
                let (protocol, host, port) =
                    (destination.protocol.name(), destination.host.clone(), destination.port);
                tracing::info!(protocol, ?host, port, "opening a session");
                let result =
                    run_session(SessionRequest { destination, policy, login, size, pinned_key }, link).await;
                let reason = result.as_ref().unwrap_or_else(|failure| &failure.message);
                tracing::info!(protocol, ?host, port, ?reason, "the session has ended");
                result.map(|reason| GatewayMessage::Closed { reason })
            }
        }
    }
}

async fn read_request(link: &mut ConsoleLink) -> Result<Request, Failure> {
    let problem = match timeout(REQUEST_TIMEOUT, link.reader.read()).await {
        Ok(Ok(Some(Frame::Message(request)))) => return Ok(request),
        Ok(Ok(Some(Frame::Data(_)))) => "the console sent data instead of a request".to_owned(),
        Ok(Ok(None)) => "the console sent no request".to_owned(),
        Ok(Err(error)) => format!("the gateway cannot read the console's request: {error}"),
        Err(_) => format!("the console sent no request within {} s", REQUEST_TIMEOUT.as_secs()),
    };
    Err(Failure::new(FailureKind::GatewayUnavailable, problem))
}

fn check_destination(destination: &Destination) -> Result<(), Failure> {
    if destination.repeater.is_some() && destination.protocol != Protocol::Vnc {
        let message = format!("a repeater forwards only VNC, not {}", destination.protocol.label());
        return Err(Failure::new(FailureKind::Unsupported, message));
    }
    Ok(())
}

fn busy(limit: usize, what: &str) -> Failure {
    Failure::new(FailureKind::Busy, format!("the gateway has reached its limit of {limit} concurrent {what}"))
}

async fn run_test(destination: &Destination, policy: &Policy) -> Result<GatewayMessage, Failure> {
    let started = Instant::now();
    let test = async {
        match destination.protocol {
            Protocol::Ssh => Box::pin(ssh::test(destination, policy)).await,
            Protocol::Telnet => Box::pin(telnet::test(destination, policy)).await,
            Protocol::Vnc => Box::pin(vnc::test(destination, policy)).await,
        }
    };
    let (address, text) = timeout(TEST_TIMEOUT, test).await.map_err(|_| {
        let message = format!("the test did not finish within {} s", TEST_TIMEOUT.as_secs());
        Failure::new(FailureKind::Timeout, message)
    })??;
    let elapsed_ms = u32::try_from(started.elapsed().as_millis()).unwrap_or(u32::MAX);
    Ok(GatewayMessage::Greeting { address: address.to_string(), text, elapsed_ms })
}

async fn run_session(request: SessionRequest, link: &mut ConsoleLink) -> Result<String, Failure> {
    let logging_in = link.logging_in.clone();
    let session = async {
        match request.destination.protocol {
            Protocol::Ssh => Box::pin(ssh::run(request, link)).await,
            Protocol::Telnet => Box::pin(telnet::run(request, link)).await,
            Protocol::Vnc => Box::pin(vnc::run(request, link)).await,
        }
    };
    tokio::select! {
        result = session => result,
        // Not `Timeout`, which would make the console try the other nodes.
        Err(_) = timeout(LOGIN_TIMEOUT, logging_in.cancelled()) => {
            let message = format!("the login was not completed within {} s", LOGIN_TIMEOUT.as_secs());
            Err(Failure::new(FailureKind::Authentication, message))
        }
    }
}
