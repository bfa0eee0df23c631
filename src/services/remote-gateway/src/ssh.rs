//! SSH sessions.

mod algorithms;
mod authentication;
mod connection;
mod greeting;
mod key_cost;
mod private_key;
mod shell;
mod transport;

use crate::console_link::ConsoleLink;
use crate::dial::dial;
use crate::server::SessionRequest;
use connection::Connection;
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, Failure, GatewayMessage};
use shell::Shell;
use std::net::SocketAddr;

/// Connects and returns the server's identification string.
pub(crate) async fn test(
    destination: &Destination,
    policy: &Policy,
) -> Result<(SocketAddr, String), Failure> {
    let (mut stream, address) = dial(&destination.host, destination.port, policy).await?;
    let received = greeting::exchange(&mut stream, address).await?;
    Ok((address, greeting::first_line(&received)))
}

/// Logs in and runs a shell until either side ends the session.
pub(crate) async fn run(request: SessionRequest, link: &mut ConsoleLink) -> Result<String, Failure> {
    let (stream, address) =
        dial(&request.destination.host, request.destination.port, &request.policy).await?;
    let (mut connection, host_key) = Box::pin(Connection::open(
        stream,
        address,
        request.pinned_key.as_ref(),
        request.login.legacy_algorithms,
    ))
    .await?;
    let result = async {
        link.verify_host_key(host_key).await?;
        Box::pin(authentication::log_in(&mut connection, request.login, link)).await?;
        let shell = Shell::open(&connection, link.resized.take().unwrap_or(request.size)).await?;
        link.send(GatewayMessage::Connected { address: address.to_string(), is_encrypted: true }).await?;
        shell.relay(&connection, link).await
    }
    .await;
    connection.close().await;
    result
}

/// Returns at most `max_chars` of a device's text, without control characters other than line feeds.
fn sanitize(text: &str, max_chars: usize) -> String {
    let spaced = text.chars().map(|character| if character == '\t' { ' ' } else { character });
    spaced.filter(|&character| character == '\n' || !character.is_control()).take(max_chars).collect()
}

/// Like [`sanitize`], but returns a single trimmed line.
fn sanitize_line(text: &str, max_chars: usize) -> String {
    sanitize(text, max_chars).replace('\n', " ").trim().to_owned()
}
