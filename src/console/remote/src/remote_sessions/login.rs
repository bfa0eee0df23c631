//! Connects a session: chooses a gateway, verifies the host key, and passes prompts and their answers on.

use super::advice::failed_attempt;
use super::browser::Input;
use super::gateway::{self, GatewayConnection, GatewayNode};
use super::messages::{BrowserMessage, OpenMessage, PageMessage, SessionFailure, terminal_size};
use super::node_selection::{self, SessionRequest};
use super::policy;
use super::session::{Outcome, Session};
use elpis_api::remote_sessions::RemoteAttempt;
use elpis_console_core::auth::remote_sessions::records;
use elpis_remote_protocol::{
    ConsoleMessage, Failure, FailureKind, Frame, GatewayMessage, HostKey, Login, Prompt, Protocol, Question,
    TerminalSize,
};
use elpis_store::remote::{EndReason, HostKeyVerdict};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// The gateway allows no more for a whole login.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(180);

/// Why logging in has stopped.
enum Stop {
    Failed(Failure),
    HostKeyChanged { pinned: HostKey, presented: HostKey },
    Ended(Outcome),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failed(failure)
    }
}

/// Adds what the user has entered, unless a stored credential applies: it must not be tried on other accounts.
fn merge_login(stored: &Login, protocol: Protocol, open: OpenMessage) -> Login {
    if stored.password.is_some() || stored.private_key.is_some() {
        return stored.clone();
    }
    let user = open.user.map(|user| user.trim().to_owned()).filter(|user| !user.is_empty());
    Login {
        user: user.unwrap_or_else(|| stored.user.clone()),
        password: None,
        legacy_algorithms: stored.legacy_algorithms,
        private_key: open.private_key.filter(|key| protocol == Protocol::Ssh && !key.0.trim().is_empty()),
    }
}

/// Returns the open connection and the terminal's current size, or how the session has ended.
pub(super) async fn run(
    session: &Session<'_>,
    open: OpenMessage,
    input: &mut mpsc::Receiver<Input>,
) -> Result<(GatewayConnection, TerminalSize), Outcome> {
    let Session { app, started, output, .. } = session;
    let (target, began) = (&started.target, Instant::now());
    let nodes = node_selection::candidates(
        &app.link.map().borrow(),
        GatewayNode::local(app),
        &target.node,
        &started.avoid_node,
    );
    let destination = target.destination();
    let route = policy::route(app, nodes, (&destination, &started.site), started.settings.allows_local).await;
    let route = route.map_err(|failure| Err(describe(session, &failure, Vec::new())))?;
    let nodes = &route.nodes;
    output.send(PageMessage::Connecting { node: nodes[0].name.clone() }).await;
    let size = terminal_size(open.columns, open.rows);
    let request = SessionRequest {
        destination,
        policy: route.policy.clone(),
        login: merge_login(&started.login, target.protocol, open),
        size,
        pinned_key: target.host_key.clone(),
    };
    let mut attempts = Vec::new();
    let (mut connection, first) =
        match Box::pin(node_selection::open(app, nodes, request, &mut attempts)).await {
            Ok(opened) => opened,
            Err(failure) => return Err(Err(describe(session, &failure, attempts))),
        };
    if connection.node != nodes[0].name {
        output.send(PageMessage::Connecting { node: connection.node.clone() }).await;
    }
    let (failure, keys) = match Box::pin(authenticate(session, &mut connection, first, input, size)).await {
        Ok(size) => {
            // Only this node's gateway has a relay, and it needs no other tunnel.
            connection.tunnel = connection.tunnel.or(route.relay);
            return Ok((connection, size));
        }
        Err(Stop::Ended(outcome)) => return Err(outcome),
        Err(Stop::Failed(failure)) => (failure, None),
        Err(Stop::HostKeyChanged { pinned, presented }) => {
            let text = format!(
                "{} presented the host key {}, but {} is pinned",
                target.describe_destination(),
                presented.fingerprint,
                pinned.fingerprint
            );
            (Failure::new(FailureKind::HostKeyChanged, text), Some((pinned, presented)))
        }
    };
    attempts.push(failed_attempt(&connection.node, &target.destination(), &failure, began.elapsed()));
    let mut failure = describe(session, &failure, attempts);
    if let Some((pinned, presented)) = keys {
        (failure.pinned_key, failure.presented_key) = (Some(pinned), Some(presented));
    }
    Err(Err(failure))
}

fn describe(session: &Session<'_>, failure: &Failure, attempts: Vec<RemoteAttempt>) -> Box<SessionFailure> {
    let target = &session.started.target;
    let mut described = SessionFailure::of_gateway(failure, &target.destination());
    described.attempts = attempts;
    described.pinned_key = target.host_key.clone().filter(|_| failure.kind == FailureKind::HostKeyChanged);
    described
}

async fn send(connection: &mut GatewayConnection, message: &ConsoleMessage) {
    // If the gateway has closed the connection, the next read returns its reason.
    if let Err(error) = connection.writer.write_message(message).await {
        tracing::debug!(%error, "cannot write to the remote gateway");
    }
}

async fn authenticate(
    session: &Session<'_>,
    connection: &mut GatewayConnection,
    mut message: GatewayMessage,
    input: &mut mpsc::Receiver<Input>,
    initial_size: TerminalSize,
) -> Result<TerminalSize, Stop> {
    let (mut size, mut is_prompting) = (initial_size, false);
    loop {
        match message {
            GatewayMessage::HostKey(key) => {
                if !session.started.site.is_empty() && session.started.target.host_key.is_none() {
                    confirm_host_key(session, &key, input, &mut size).await?;
                }
                verify_host_key(session, key).await?;
                send(connection, &ConsoleMessage::AcceptHostKey).await;
            }
            GatewayMessage::Banner { text } => session.output.send(PageMessage::Banner { text }).await,
            GatewayMessage::Prompt(prompt) => {
                is_prompting = true;
                session.output.send(PageMessage::Prompt(prompt)).await;
            }
            GatewayMessage::Connected { address, is_encrypted } => {
                announce(session, &connection.node, address, is_encrypted).await?;
                if size != initial_size {
                    send(connection, &ConsoleMessage::Resize(size)).await;
                }
                return Ok(size);
            }
            GatewayMessage::Closed { reason } => return Err(Stop::Ended(Ok(reason))),
            _ => return Err(gateway::unexpected_message(&connection.node).into()),
        }
        message = loop {
            let received = tokio::select! {
                frame = gateway::read(&mut connection.reader, &connection.node) => match frame? {
                    Frame::Message(message) => break message,
                    Frame::Data(_) => return Err(gateway::unexpected_message(&connection.node).into()),
                },
                Some(received) = input.recv() => received,
            };
            match received {
                Input::Message(BrowserMessage::Answer { responses }) if is_prompting => {
                    is_prompting = false;
                    send(connection, &ConsoleMessage::Answer { responses }).await;
                }
                Input::Message(BrowserMessage::Resize { columns, rows }) => {
                    size = terminal_size(columns, rows);
                }
                // Keys that are pressed before the session is open have nowhere to go.
                Input::Message(_) | Input::Data(_) => {}
            }
        };
    }
}

/// Asks before a first key is trusted. A compromised poller could otherwise pose as the device, and receive the password.
async fn confirm_host_key(
    session: &Session<'_>,
    key: &HostKey,
    input: &mut mpsc::Receiver<Input>,
    size: &mut TerminalSize,
) -> Result<(), Stop> {
    let message = format!(
        "the poller presents the host key {}; compare it with the device's, because a poller could pose as the device",
        key.fingerprint
    );
    let questions = vec![Question { label: "Type yes to trust this key".to_owned(), is_secret: false }];
    session.output.send(PageMessage::Prompt(Prompt { message, questions, is_from_device: false })).await;
    let answer = async {
        loop {
            match input.recv().await? {
                Input::Message(BrowserMessage::Answer { responses }) => return responses.into_iter().next(),
                Input::Message(BrowserMessage::Resize { columns, rows }) => {
                    *size = terminal_size(columns, rows);
                }
                Input::Message(_) | Input::Data(_) => {}
            }
        }
    };
    match timeout(CONFIRMATION_TIMEOUT, answer).await {
        Ok(Some(answer)) if answer.0.trim().eq_ignore_ascii_case("yes") => Ok(()),
        _ => Err(Stop::Ended(Ok("the host key was not confirmed, so no credentials were sent".to_owned()))),
    }
}

async fn verify_host_key(session: &Session<'_>, key: HostKey) -> Result<(), Stop> {
    match records::verify_host_key(session.app, session.state.id, &key).await {
        Ok(HostKeyVerdict::Matches) => Ok(()),
        Ok(HostKeyVerdict::Pinned) => {
            session.output.send(PageMessage::HostKeyPinned(key)).await;
            Ok(())
        }
        Ok(HostKeyVerdict::Differs(pinned)) => Err(Stop::HostKeyChanged { pinned, presented: key }),
        Ok(HostKeyVerdict::TargetChanged) => Err(Stop::Ended(Ok(EndReason::TargetChanged.to_string()))),
        Err(error) => Err(Stop::Ended(Err(SessionFailure::console_unavailable(&error.message)))),
    }
}

/// Audits the connection, and only then lets the browser use it.
async fn announce(
    session: &Session<'_>,
    node: &str,
    address: String,
    is_encrypted: bool,
) -> Result<(), Stop> {
    let Session { app, started, state, output } = session;
    let audited = records::mark_connected(app, state.id, node, &address).await;
    audited.map_err(|error| Stop::Ended(Err(SessionFailure::console_unavailable(&error.message))))?;
    state.last_input.store(app.now(), Ordering::Relaxed);
    let connected = PageMessage::Connected {
        session: state.id,
        node: node.to_owned(),
        address,
        is_encrypted,
        is_recorded: started.is_recorded,
        idle_timeout_s: started.settings.idle_timeout_s.into(),
    };
    output.send(connected).await;
    Ok(())
}
