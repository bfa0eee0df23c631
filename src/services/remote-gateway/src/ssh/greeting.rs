//! The exchange of identification strings (RFC 4253, section 4.2).

use super::sanitize_line;
use bytes::Bytes;
use elpis_remote_protocol::{Failure, FailureKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The gateway's identification string, without the line break.
pub(super) const CLIENT_ID: &str = "SSH-2.0-Elpis";
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit for the identification string and the lines that may precede it.
const MAX_GREETING_BYTES: usize = 16 * 1024;
const MAX_LINE_CHARS: usize = 255;

#[derive(Debug, PartialEq, Eq)]
enum Greeting {
    Incomplete,
    /// An SSH 2 identification string begins at this offset.
    Ssh2(usize),
    Ssh1,
    OtherProtocol(&'static str),
}

/// Sends the gateway's identification string, and returns what the server has sent, beginning with its own.
pub(super) async fn exchange(stream: &mut TcpStream, address: SocketAddr) -> Result<Bytes, Failure> {
    let mut received = Vec::new();
    let read = async {
        // If the server has already closed the connection, what it sent first is the better explanation.
        let sent = stream.write_all(format!("{CLIENT_ID}\r\n").as_bytes()).await;
        while classify(&received) == Greeting::Incomplete && received.len() < MAX_GREETING_BYTES {
            received.reserve(1024);
            if stream.read_buf(&mut received).await? == 0 {
                break;
            }
        }
        sent
    };
    let outcome = timeout(GREETING_TIMEOUT, read).await;
    let (kind, problem) = match (classify(&received), outcome) {
        (Greeting::Ssh2(start), _) => return Ok(Bytes::from(received).slice(start..)),
        (Greeting::Ssh1, _) => (FailureKind::Unsupported, "supports only SSH version 1".to_owned()),
        (Greeting::OtherProtocol(name), _) => (FailureKind::WrongProtocol, format!("speaks {name}, not SSH")),
        (Greeting::Incomplete, _) if !received.is_empty() => (
            FailureKind::WrongProtocol,
            format!("sent \"{}\" instead of an SSH greeting", first_line(&received)),
        ),
        (Greeting::Incomplete, Ok(Ok(()))) => {
            (FailureKind::Refused, "closed the connection without an SSH greeting".to_owned())
        }
        (Greeting::Incomplete, Ok(Err(error))) => {
            (FailureKind::Refused, format!("closed the connection without an SSH greeting: {error}"))
        }
        (Greeting::Incomplete, Err(_)) => {
            let seconds = GREETING_TIMEOUT.as_secs();
            (
                FailureKind::Timeout,
                format!("accepted the connection, but sent no SSH greeting within {seconds} s"),
            )
        }
    };
    Err(Failure::new(kind, format!("{address} {problem}")))
}

/// Returns the first line as printable text.
pub(super) fn first_line(received: &[u8]) -> String {
    let text = String::from_utf8_lossy(received);
    sanitize_line(text.trim_start().lines().next().unwrap_or_default(), MAX_LINE_CHARS)
}

fn classify(received: &[u8]) -> Greeting {
    let mut offset = 0;
    for line in received.split_inclusive(|&byte| byte == b'\n').filter(|line| line.ends_with(b"\n")) {
        if line.starts_with(b"SSH-2.0-") || line.starts_with(b"SSH-1.99-") {
            return Greeting::Ssh2(offset);
        }
        if line.starts_with(b"SSH-1.") {
            return Greeting::Ssh1;
        }
        offset += line.len();
    }
    match received {
        [b'R', b'F', b'B', b' ', b'0', ..] => Greeting::OtherProtocol("VNC"),
        [b'H', b'T', b'T', b'P', b'/', ..] => Greeting::OtherProtocol("HTTP"),
        [0xff, 0xfb..=0xfe, ..] => Greeting::OtherProtocol("Telnet"),
        [0x15, 0x03, ..] => Greeting::OtherProtocol("TLS"),
        _ => Greeting::Incomplete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greetings_are_classified() {
        for (received, expected) in [
            (&b"SSH-2.0-OpenSSH_9.2\r\n\0\0"[..], Greeting::Ssh2(0)),
            (b"Welcome\r\nSSH-1.99-Cisco-1.25\n", Greeting::Ssh2(9)),
            (b"SSH-2.0-Open", Greeting::Incomplete),
            (b"Welcome\r\n", Greeting::Incomplete),
            (b"SSH-1.5-Cisco-1.25\n", Greeting::Ssh1),
            (b"RFB 003.008\n", Greeting::OtherProtocol("VNC")),
            (b"\xff\xfd\x18", Greeting::OtherProtocol("Telnet")),
        ] {
            assert_eq!(classify(received), expected, "{}", received.escape_ascii());
        }
    }
}
