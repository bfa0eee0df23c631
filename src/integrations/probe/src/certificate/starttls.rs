//! Asks a server to switch a plain connection to TLS.

use crate::{Failure, LeaseGuard};
use std::net::IpAddr;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Take};
use tokio::net::TcpStream;

/// Maximum total number of bytes to read before the handshake.
const MAX_RESPONSE_BYTES: u64 = 16 * 1024;
/// Maximum number of characters of a response in an error message.
const MAX_EXCERPT_CHARS: usize = 100;
/// PostgreSQL's `SSLRequest` message: its length and its code.
const POSTGRES_SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// Runs the exchange of `protocol` that precedes the handshake. The caller applies the timeout.
pub(super) async fn negotiate(
    stream: &mut TcpStream,
    protocol: &str,
    guard: &LeaseGuard,
) -> Result<(), Failure> {
    if protocol.is_empty() {
        return Ok(());
    }
    let hello = match stream.local_addr().map_err(|error| connection_failure(&error))?.ip() {
        IpAddr::V4(address) => format!("EHLO [{address}]\r\n"),
        IpAddr::V6(address) => format!("EHLO [IPv6:{address}]\r\n"),
    };
    let mut session = Session { stream: BufReader::new(stream.take(MAX_RESPONSE_BYTES)), guard };
    match protocol {
        "smtp" => {
            session.expect("220", is_final_reply).await?;
            session.send(hello.as_bytes()).await?;
            session.expect("250", is_final_reply).await?;
            session.send(b"STARTTLS\r\n").await?;
            session.expect("220", is_final_reply).await
        }
        "ftp" => {
            session.expect("220", is_final_reply).await?;
            session.send(b"AUTH TLS\r\n").await?;
            session.expect("234", is_final_reply).await
        }
        "imap" => {
            session.expect("* OK", |_| true).await?;
            session.send(b"A STARTTLS\r\n").await?;
            session.expect("A OK", |line| !line.starts_with('*')).await
        }
        "pop3" => {
            session.expect("+OK", |_| true).await?;
            session.send(b"STLS\r\n").await?;
            session.expect("+OK", |_| true).await
        }
        "postgres" => {
            session.send(&POSTGRES_SSL_REQUEST).await?;
            match session.stream.read_u8().await.map_err(|error| connection_failure(&error))? {
                b'S' => Ok(()),
                b'N' => Err(Failure::failed("TLS is disabled on the PostgreSQL server")),
                _ => Err(Failure::failed("the server is not PostgreSQL; check the port")),
            }
        }
        _ => Err(Failure::failed(format!("this node does not support the protocol {protocol:?}; update it"))),
    }
}

struct Session<'a> {
    stream: BufReader<Take<&'a mut TcpStream>>,
    guard: &'a LeaseGuard,
}

impl Session<'_> {
    async fn send(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.guard.ensure_valid()?;
        self.stream.get_mut().get_mut().write_all(bytes).await.map_err(|error| connection_failure(&error))
    }

    /// Reads a response up to its final line, which must start with `prefix`.
    async fn expect(&mut self, prefix: &str, is_final: fn(&str) -> bool) -> Result<(), Failure> {
        loop {
            let mut bytes = Vec::new();
            self.stream.read_until(b'\n', &mut bytes).await.map_err(|error| connection_failure(&error))?;
            if !bytes.ends_with(b"\n") {
                return Err(Failure::failed(match self.stream.get_ref().limit() {
                    0 => "the server's response is too long; check the port and the starttls setting",
                    _ => "the server closed the connection; check the port and the starttls setting",
                }));
            }
            let line: String =
                String::from_utf8_lossy(&bytes).trim_end().chars().take(MAX_EXCERPT_CHARS).collect();
            if !is_final(&line) {
                continue;
            }
            if line.to_ascii_uppercase().starts_with(prefix) {
                return Ok(());
            }
            return Err(Failure::failed(format!(
                "the server responded {line:?} instead of {prefix}; check that it offers TLS on this port"
            )));
        }
    }
}

/// Returns whether a line ends an SMTP or FTP reply: it has a code that no hyphen follows.
fn is_final_reply(line: &str) -> bool {
    line.split(' ')
        .next()
        .is_some_and(|code| code.len() == 3 && code.bytes().all(|byte| byte.is_ascii_digit()))
}

fn connection_failure(error: &std::io::Error) -> Failure {
    Failure::failed(format!("the connection was lost: {error}"))
}
