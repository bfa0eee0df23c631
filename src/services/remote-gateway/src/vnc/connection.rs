//! A connection to a VNC server or repeater, with the primitives of the RFB handshake.

use elpis_remote_protocol::{Failure, FailureKind};
use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time for one step of the handshake, in which the server may ask its local user to accept the viewer.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const REASON_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REASON_BYTES: u32 = 500;

/// A TCP or TLS stream.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    /// The address that the gateway connected to, which may be a repeater's.
    pub(super) address: SocketAddr,
    /// The server's name in messages.
    pub(super) peer: String,
    pub(super) is_encrypted: bool,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, address: SocketAddr) -> Connection {
        Connection { stream: Box::new(stream), address, peer: address.to_string(), is_encrypted: false }
    }

    /// Creates a failure whose message is the server's name followed by `what`.
    pub(super) fn failure(&self, kind: FailureKind, what: impl std::fmt::Display) -> Failure {
        Failure::new(kind, format!("{} {what}", self.peer))
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let write = async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await
        };
        write.await.map_err(|error| self.lost(&error))
    }

    pub(super) async fn read_into(&mut self, buffer: &mut [u8]) -> Result<(), Failure> {
        match timeout(STEP_TIMEOUT, self.stream.read_exact(buffer)).await {
            Ok(result) => result.map(drop).map_err(|error| self.lost(&error)),
            Err(_) => {
                let what = format!("did not continue the VNC handshake within {} s", STEP_TIMEOUT.as_secs());
                Err(self.failure(FailureKind::ConnectionLost, what))
            }
        }
    }

    pub(super) async fn read<const N: usize>(&mut self) -> Result<[u8; N], Failure> {
        let mut bytes = [0; N];
        self.read_into(&mut bytes).await?;
        Ok(bytes)
    }

    pub(super) async fn read_u32(&mut self) -> Result<u32, Failure> {
        self.read().await.map(u32::from_be_bytes)
    }

    /// Reads the server's reason for a refusal. It is empty if the server omits it, as several do.
    pub(super) async fn read_reason(&mut self) -> String {
        let read = async {
            let mut reason = vec![0; self.read_u32().await.ok()?.min(MAX_REASON_BYTES) as usize];
            self.read_into(&mut reason).await.ok()?;
            Some(printable(&reason))
        };
        timeout(REASON_TIMEOUT, read).await.ok().flatten().unwrap_or_default()
    }

    fn lost(&self, error: &Error) -> Failure {
        let what = match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                "closed the connection during the VNC handshake".to_owned()
            }
            _ => format!("failed during the VNC handshake: {error}"),
        };
        self.failure(FailureKind::ConnectionLost, what)
    }
}

/// Converts text from a server to one line without control characters.
pub(super) fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).replace(char::is_control, " ");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Appends the server's reason to a message, if it gave one.
pub(super) fn with_reason(message: &str, reason: &str) -> String {
    if reason.is_empty() { message.to_owned() } else { format!("{message}: {reason}") }
}
