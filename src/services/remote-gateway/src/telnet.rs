//! Telnet sessions. The user logs in within the terminal, so the gateway handles no credentials.

mod client;
mod options;
mod parser;
mod pump;

use crate::console_link::ConsoleLink;
use crate::dial::dial;
use crate::server::SessionRequest;
use client::{Client, Output};
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, Failure, FailureKind, GatewayMessage, Protocol, TerminalSize};
use nix::sys::socket::{setsockopt, sockopt};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// How long a connection test waits for text. A serial console may stay silent until a key is pressed.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connection test waits for the rest of a line, which a login prompt never completes.
const LINE_TIMEOUT: Duration = Duration::from_millis(300);
const MAX_TEST_BYTES: usize = 16 * 1024;
const MAX_GREETING_CHARS: usize = 200;

/// Connects, negotiates, and returns the first line of text, which is empty if the device sends none.
pub(crate) async fn test(
    destination: &Destination,
    policy: &Policy,
) -> Result<(SocketAddr, String), Failure> {
    let size = TerminalSize { columns: 80, rows: 24 };
    let (mut stream, address, mut client, mut output) = connect(destination, policy, size).await?;
    let mut deadline = Instant::now() + GREETING_TIMEOUT;
    let (mut buffer, mut received, mut greeting) = ([0; 1024], 0, String::new());
    while received < MAX_TEST_BYTES {
        let exchange = async {
            stream.write_all_buf(&mut output.to_device).await?;
            read(&stream, &mut buffer).await
        };
        let length = match timeout_at(deadline, exchange).await {
            Ok(Ok(length)) if length > 0 => length,
            Ok(Ok(_)) if greeting.is_empty() => {
                let message = format!("{address} accepted the connection, but closed it without any text");
                return Err(Failure::new(FailureKind::ConnectionLost, message));
            }
            Ok(Err(error)) if greeting.is_empty() => return Err(device_lost(address, &error)),
            _ => break,
        };
        received += length;
        client.receive(&buffer[..length], &mut output);
        let (line, is_complete) = first_line(&output.to_terminal);
        greeting = line;
        if is_complete {
            break;
        } else if !greeting.is_empty() {
            deadline = deadline.min(Instant::now() + LINE_TIMEOUT);
        }
    }
    match identify_other_protocol(&greeting).filter(|_| !client.has_server_negotiated()) {
        Some(protocol) => {
            let message = format!("{address} speaks {protocol}, not Telnet: it sent {greeting:?}");
            Err(Failure::new(FailureKind::WrongProtocol, message))
        }
        None => Ok((address, greeting)),
    }
}

/// Runs a session until either side ends it.
pub(crate) async fn run(request: SessionRequest, link: &mut ConsoleLink) -> Result<String, Failure> {
    let (stream, address, client, output) =
        connect(&request.destination, &request.policy, request.size).await?;
    link.send(GatewayMessage::Connected { address: address.to_string(), is_encrypted: false }).await?;
    pump::run(&stream, address, client, output, link).await
}

async fn connect(
    destination: &Destination,
    policy: &Policy,
    size: TerminalSize,
) -> Result<(TcpStream, SocketAddr, Client, Output), Failure> {
    let (stream, address) = dial(&destination.host, destination.port, policy).await?;
    // Servers send one byte of the command Data Mark as urgent data, which would otherwise be missing from the stream.
    setsockopt(&stream, sockopt::OobInline, &true).map_err(|error| device_lost(address, &error.into()))?;
    let (mut client, mut output) = (Client::new(size), Output::default());
    // Another port may lead straight to a serial line, so there the server has to begin the negotiation.
    if destination.port == Protocol::Telnet.default_port() {
        client.request_options(&mut output);
    }
    Ok((stream, address, client, output))
}

/// Reads from the device. This function is cancel safe.
///
/// A read stops before urgent data. `AsyncRead` takes a short read to mean that the socket is empty, and would wait
/// although the rest has already arrived.
async fn read(stream: &TcpStream, buffer: &mut [u8]) -> std::io::Result<usize> {
    stream.async_io(tokio::io::Interest::READABLE, || stream.try_read(buffer)).await
}

fn device_lost(address: SocketAddr, error: &std::io::Error) -> Failure {
    let message = match error.kind() {
        ErrorKind::ConnectionReset => format!("{address} reset the connection"),
        _ => format!("the connection to {address} failed: {error}"),
    };
    Failure::new(FailureKind::ConnectionLost, message)
}

/// Returns the first line that has text, without control characters and sequences, and whether the line has ended.
fn first_line(output: &[u8]) -> (String, bool) {
    let output = String::from_utf8_lossy(output);
    let mut characters = output.chars();
    let (mut line, mut is_complete) = (String::new(), false);
    while !is_complete && let Some(character) = characters.next() {
        match character {
            '\r' | '\n' => is_complete = !line.trim().is_empty(),
            '\x1b' => {
                let last = match characters.next() {
                    Some('[') => '@'..='~',
                    Some(']') => '\x07'..='\x07',
                    Some(' '..='/') => '0'..='~',
                    _ => continue,
                };
                characters.find(|character| last.contains(character));
            }
            '\t' => line.push(' '),
            _ if character.is_control() => {}
            _ => line.push(character),
        }
    }
    (line.trim().chars().take(MAX_GREETING_CHARS).collect(), is_complete)
}

fn identify_other_protocol(greeting: &str) -> Option<&'static str> {
    let known = [("SSH-1.", "SSH"), ("SSH-2.", "SSH"), ("RFB 0", "VNC"), ("HTTP/1.", "HTTP")];
    known.into_iter().find(|(prefix, _)| greeting.starts_with(prefix)).map(|(_, protocol)| protocol)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_greeting_is_the_first_line_with_text() {
        let line = |text: &str, is_complete| (text.to_owned(), is_complete);
        assert_eq!(
            first_line(b"\r\n \r\nUser Access\tVerification\r\nlogin:"),
            line("User Access Verification", true)
        );
        assert_eq!(
            first_line(b"\x1b[2J\x1b[1;1H\x1b(B\x1b]0;title\x07\x1bc\x07login: "),
            line("login:", false)
        );
        assert_eq!(first_line(b"\r\n\x1b[1;"), line("", false));
        assert_eq!(first_line(&[b'x'; 999]).0.len(), MAX_GREETING_CHARS);
    }
}
