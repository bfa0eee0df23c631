//! VNC sessions. The gateway logs in to the server, so that the browser sees neither TLS nor a stored password, and then
//! forwards the Remote Framebuffer protocol (RFB, RFC 6143) unchanged.

mod authentication;
mod connection;
mod greeting;
mod login;
mod negotiation;
mod pump;
mod repeater;
mod security;
mod tls;

use crate::console_link::ConsoleLink;
use crate::server::SessionRequest;
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, Failure, FailureKind, GatewayMessage, Repeater};
use security::Preferences;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// How long a connection test waits for the server's security types.
const SECURITY_TEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects and returns the server's version. The test fails if the server refuses the gateway, or offers no security
/// type that the gateway supports.
pub(crate) async fn test(
    destination: &Destination,
    policy: &Policy,
) -> Result<(SocketAddr, String), Failure> {
    // In mode II, asking for the ID would use up the server's only connection, which not every server reopens.
    if let Some(repeater @ Repeater { id: Some(id), .. }) = &destination.repeater {
        let connection = repeater::connect(repeater, policy).await?;
        let text = format!(
            "{} (repeater; not tested: whether a server is connected under ID {id})",
            repeater::GREETING
        );
        return Ok((connection.address, text));
    }
    let (mut connection, greeting) = greeting::open(destination, policy).await?;
    let negotiation = negotiation::negotiate(&mut connection, greeting.version, Preferences::default());
    match timeout(SECURITY_TEST_TIMEOUT, negotiation).await {
        Ok(Err(failure)) if failure.kind != FailureKind::ConnectionLost => Err(failure),
        // Some servers first ask the local user to accept the viewer. The greeting shows that they are reachable.
        _ => Ok((connection.address, greeting.text)),
    }
}

/// Logs in and runs a session until either side ends it.
pub(crate) async fn run(request: SessionRequest, link: &mut ConsoleLink) -> Result<String, Failure> {
    let connection = Box::pin(login::log_in(request, link)).await?;
    let (address, is_encrypted) = (connection.address.to_string(), connection.is_encrypted);
    link.send(GatewayMessage::Connected { address, is_encrypted }).await?;
    pump::run(connection, link).await
}
