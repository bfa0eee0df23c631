//! The client side of a Tentacle session, with one method for each command.

use super::transport::{self, Stream};
use super::{ClientConfig, ClientError};
use crate::files::MAX_LISTING_BYTES;
use crate::protocol::{Verb, digest, zip};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

const MAX_LINE_BYTES: usize = 1024;
const CHUNK_BYTES: usize = 64 << 10;
/// The slowest accepted transfer, in bytes per second, so that a peer cannot prolong one indefinitely.
const MIN_BYTES_PER_S: u64 = 512;

/// The outcome of a download.
#[derive(Debug, PartialEq, Eq)]
pub enum Download {
    /// The content.
    Content(Vec<u8>),
    /// The server announced this size, which the caller did not accept.
    Declined(u64),
    /// The server rejected the request with this response.
    Rejected(String),
}

/// An open, authenticated session.
pub struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    address: String,
    peer_address: IpAddr,
    idle_timeout: Duration,
    is_reusable: bool,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Connection {
    /// Connects and authenticates.
    pub async fn open(config: &ClientConfig) -> Result<Connection, ClientError> {
        let (stream, peer_address) = transport::open(config).await?;
        let (stream, address) = (BufReader::new(stream), config.address.clone());
        let mut connection = Connection {
            stream,
            address,
            peer_address,
            idle_timeout: config.idle_timeout,
            is_reusable: true,
        };
        if let Some(password) = &config.password {
            match connection.request(format!("PASS {}\n", digest(password)).as_bytes()).await {
                Ok(response) if response == "PASS OK" => {}
                Ok(_) | Err(ClientError::Closed(_)) => {
                    return Err(ClientError::Password(config.address.clone()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(connection)
    }

    /// Returns the IP address of the server, or of the proxy.
    pub fn peer_address(&self) -> IpAddr {
        self.peer_address
    }

    /// Returns whether another command may follow. After a message that gets no response, it could arrive in the same
    /// read, and the server would take both for one.
    pub fn is_reusable(&self) -> bool {
        self.is_reusable
    }

    /// Returns the underlying stream, on which no response is outstanding.
    pub(crate) fn into_stream(self) -> Box<dyn Stream> {
        self.stream.into_inner()
    }

    /// Uploads a file, in a ZIP archive if `compress` is set. Returns the server's response if it rejects the file.
    pub async fn upload(
        &mut self,
        name: &[u8],
        content: &[u8],
        compress: bool,
    ) -> Result<Option<String>, ClientError> {
        let archive = compress.then(|| zip::compress(&String::from_utf8_lossy(name), content)).transpose();
        let archive = archive.map_err(|error| self.error(error))?;
        let (verb, payload) =
            archive.as_deref().map_or((Verb::Send, content), |archive| (Verb::ZSend, archive));
        let command =
            [format!("{verb} <").as_bytes(), name, format!("> SIZE {}\n", payload.len()).as_bytes()].concat();
        for part in [&command, payload] {
            let response = self.request(part).await?;
            if response != format!("{verb} OK") {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    /// Performs `RECV`, `ZRECV`, `LS` or `MV`, if `accepts` the announced size. The content of `ZRECV` is an archive.
    /// Of a very long listing, only the start is read.
    pub async fn download(
        &mut self,
        verb: Verb,
        name: &[u8],
        accepts: impl FnOnce(u64) -> bool,
    ) -> Result<Download, ClientError> {
        let response = self.request(&[format!("{verb} <").as_bytes(), name, b">\n"].concat()).await?;
        let Some(size) = response.strip_prefix(&format!("{verb} SIZE ")).and_then(|size| size.parse().ok())
        else {
            return Ok(Download::Rejected(response));
        };
        let is_accepted = accepts(size);
        let wanted = if verb == Verb::Ls { size.min(MAX_LISTING_BYTES as u64) } else { size };
        self.is_reusable = is_accepted && size > 0 && wanted == size;
        // Pandora FMS's server aborts the session if it has to send an empty file, except with `MV`.
        let confirms = is_accepted && (size > 0 || verb == Verb::Mv);
        self.write(format!("{verb} {}\n", if confirms { "OK" } else { "ERR" }).as_bytes()).await?;
        Ok(if is_accepted {
            Download::Content(self.read_payload(wanted).await?)
        } else {
            Download::Declined(size)
        })
    }

    /// Ends the session. Everything has been acknowledged, so a failure no longer matters.
    pub async fn quit(mut self) {
        if self.is_reusable {
            let _ = self.write(b"QUIT\n").await;
        }
    }

    fn error(&self, error: io::Error) -> ClientError {
        match error.kind() {
            // Servers reject a command or a peer by closing the connection, without a TLS `close_notify`.
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                ClientError::Closed(self.address.clone())
            }
            // With TLS 1.3, a client learns only after the handshake that its certificate was rejected.
            _ if crate::tls::tls_error(&error).is_some() => {
                ClientError::Handshake(self.address.clone(), error)
            }
            _ => ClientError::Transfer(self.address.clone(), error),
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            let write = async {
                self.stream.write_all(chunk).await?;
                self.stream.flush().await
            };
            let written = timeout(self.idle_timeout * 4, write).await;
            written.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())).map_err(|error| self.error(error))?;
        }
        Ok(())
    }

    /// Sends a message and returns the response line, with control characters replaced.
    async fn request(&mut self, message: &[u8]) -> Result<String, ClientError> {
        self.write(message).await?;
        let read = async {
            let mut line = Vec::new();
            while line.len() < MAX_LINE_BYTES {
                match self.stream.read_u8().await? {
                    b'\n' => return Ok(String::from_utf8_lossy(&line).replace(char::is_control, "\u{fffd}")),
                    byte => line.push(byte),
                }
            }
            Err(io::Error::other("the response is not from a Tentacle server"))
        };
        // On a slow link, the end of a large message may still be in the kernel's buffer.
        let sending = Duration::from_secs(message.len() as u64 / CHUNK_BYTES as u64);
        let line = timeout(self.idle_timeout + sending, read).await;
        line.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())).map_err(|error| self.error(error))
    }

    async fn read_payload(&mut self, size: u64) -> Result<Vec<u8>, ClientError> {
        let idle_timeout = self.idle_timeout;
        let read = async {
            let (mut content, mut payload) = (Vec::new(), (&mut self.stream).take(size));
            while payload.limit() > 0 {
                content.reserve(CHUNK_BYTES.min(usize::try_from(payload.limit()).unwrap_or(usize::MAX)));
                if timeout(idle_timeout, payload.read_buf(&mut content))
                    .await
                    .map_err(|_| ErrorKind::TimedOut)??
                    == 0
                {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
            }
            Ok(content)
        };
        let content = timeout(idle_timeout * 2 + Duration::from_secs(size / MIN_BYTES_PER_S), read).await;
        content.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())).map_err(|error| self.error(error))
    }
}
