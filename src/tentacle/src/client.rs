//! Tentacle client: sends and fetches files like Pandora FMS's `tentacle_client`. Any rejection by the server
//! is an error.

use crate::protocol::{digest, file_name};
use crate::tls;
use elpis_tls::TlsError;
use rustls::pki_types::ServerName;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// TLS mode of the connection.
#[derive(Clone, Debug)]
pub enum Tls {
    /// Plaintext.
    Off,
    /// TLS without verification of the server's certificate.
    Unverified,
    /// TLS, with the server's certificate chain and name verified against this CA file (PEM).
    Verified(PathBuf),
}

/// Client settings.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Server address as `host:port`.
    pub address: String,
    /// TLS mode.
    pub tls: Tls,
    /// Server password, if the server requires one.
    pub password: Option<String>,
    /// Maximum time to wait for data from the server.
    pub idle_timeout: Duration,
    /// Maximum size of a fetched file, in bytes.
    pub max_file_size: u64,
}

/// Error of a file transfer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A local file could not be read or written.
    #[error("cannot access the file {0}")]
    File(PathBuf, #[source] io::Error),
    /// The protocol does not allow this file name.
    #[error("the Tentacle protocol does not allow the file name of {0}; rename the file")]
    Name(PathBuf),
    /// The connection failed or timed out.
    #[error("connection to {0} failed; check the address, port and TLS settings")]
    Connection(String, #[source] io::Error),
    /// The server rejected a request.
    #[error("the server rejected {what}: {reply}")]
    Rejected {
        /// The rejected item: a file name or the password.
        what: String,
        /// The server's reply; empty if the server closed the connection.
        reply: String,
    },
    /// The server rejected some files; the others were sent.
    #[error("{rejected} of {total} files were rejected and the others were sent: {list}")]
    PartiallyRejected {
        /// Number of rejected files.
        rejected: usize,
        /// Total number of files.
        total: usize,
        /// Names of the rejected files, each with the server's reply.
        list: String,
    },
    /// The TLS files could not be loaded.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// Sends files in order. A rejected file does not prevent the remaining ones from being sent.
pub async fn send(config: &ClientConfig, files: &[PathBuf]) -> Result<(), ClientError> {
    let mut contents = Vec::new();
    for path in files {
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .filter(|name| file_name(name.as_bytes()).is_some());
        let name = name.ok_or_else(|| ClientError::Name(path.clone()))?;
        let content = tokio::fs::read(path).await.map_err(|e| ClientError::File(path.clone(), e))?;
        contents.push((name.to_owned(), content));
    }
    send_contents(config, &contents).await
}

/// Sends in-memory contents under the given names, in order. A rejected file does not prevent the remaining
/// ones from being sent.
pub async fn send_contents(config: &ClientConfig, files: &[(String, Vec<u8>)]) -> Result<(), ClientError> {
    let mut peer = connect(config).await?;
    let mut rejected = Vec::new();
    for (name, content) in files {
        if let Some(reply) = peer.send(name, content).await? {
            rejected.push((name, reply));
        }
    }
    peer.write(b"QUIT\n").await?;
    match (rejected.as_slice(), files.len()) {
        ([], _) => Ok(()),
        ([(name, reply)], 1) => Err(ClientError::Rejected { what: (*name).clone(), reply: reply.clone() }),
        (failures, total) => {
            let list: Vec<String> = failures.iter().map(|(name, reply)| format!("{name}: {reply}")).collect();
            Err(ClientError::PartiallyRejected { rejected: failures.len(), total, list: list.join("; ") })
        }
    }
}

/// Fetches files by name into a directory. Stops at the first failure.
pub async fn fetch(
    config: &ClientConfig,
    names: &[String],
    into: &std::path::Path,
) -> Result<(), ClientError> {
    let mut peer = connect(config).await?;
    for name in names {
        file_name(name.as_bytes()).ok_or_else(|| ClientError::Name(name.into()))?;
        peer.write(format!("RECV <{name}>\n").as_bytes()).await?;
        let reply = peer.read_line().await?;
        let size = reply.strip_prefix("RECV SIZE ").and_then(|size| size.parse().ok());
        let rejected = || ClientError::Rejected { what: name.clone(), reply: reply.clone() };
        let size: u64 = size.filter(|size| *size <= config.max_file_size).ok_or_else(rejected)?;
        // Pandora FMS's server aborts the session when it has nothing to write, so create an empty file
        // without requesting its content.
        peer.write(if size == 0 { b"RECV ERR\n" } else { b"RECV OK\n" }).await?;
        let content = peer.read_bytes(size).await?;
        let path = into.join(name);
        tokio::fs::write(&path, content).await.map_err(|e| ClientError::File(path, e))?;
    }
    peer.write(b"QUIT\n").await
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

struct Connection<'a> {
    config: &'a ClientConfig,
    stream: Box<dyn Stream>,
}

async fn connect(config: &ClientConfig) -> Result<Connection<'_>, ClientError> {
    let failed = |e| ClientError::Connection(config.address.clone(), e);
    let opened = timeout(config.idle_timeout, TcpStream::connect(&config.address)).await;
    let tcp = opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(failed)?;
    let _ = tcp.set_nodelay(true);
    let ca = match &config.tls {
        Tls::Off => return authenticate(Connection { config, stream: Box::new(tcp) }).await,
        Tls::Unverified => None,
        Tls::Verified(ca) => Some(ca.as_path()),
    };
    let host = config.address.rsplit_once(':').map_or(config.address.as_str(), |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|e| failed(io::Error::new(io::ErrorKind::InvalidInput, e)))?;
    let handshake =
        timeout(config.idle_timeout, TlsConnector::from(tls::tentacle_client_config(ca)?).connect(name, tcp))
            .await;
    let stream = handshake.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(failed)?;
    authenticate(Connection { config, stream: Box::new(stream) }).await
}

async fn authenticate(mut peer: Connection<'_>) -> Result<Connection<'_>, ClientError> {
    if let Some(password) = &peer.config.password {
        peer.write(format!("PASS {}\n", digest(password)).as_bytes()).await?;
        peer.expect("PASS OK", "the password").await?;
    }
    Ok(peer)
}

impl Connection<'_> {
    fn connection_error(&self, error: io::Error) -> ClientError {
        ClientError::Connection(self.config.address.clone(), error)
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        let limit = self.config.idle_timeout * 4;
        let write = timeout(limit, async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await
        });
        write
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|e| self.connection_error(e))
    }

    /// Sends one file and returns the server's reply if the file was rejected. A closed connection is an
    /// error, because no further file can be sent.
    async fn send(&mut self, name: &str, content: &[u8]) -> Result<Option<String>, ClientError> {
        for part in [format!("SEND <{name}> SIZE {}\n", content.len()).as_bytes(), content] {
            self.write(part).await?;
            let reply = self.read_line().await?;
            match reply.as_str() {
                "SEND OK" => {}
                "" => return Err(ClientError::Rejected { what: name.to_owned(), reply }),
                _ => return Ok(Some(reply)),
            }
        }
        Ok(None)
    }

    async fn expect(&mut self, reply: &str, what: &str) -> Result<(), ClientError> {
        let actual = self.read_line().await?;
        if actual == reply {
            return Ok(());
        }
        let _ = self.write(b"QUIT\n").await;
        Err(ClientError::Rejected { what: what.to_owned(), reply: actual })
    }

    async fn read_line(&mut self) -> Result<String, ClientError> {
        let mut line = Vec::new();
        while line.len() < 1024 {
            match timeout(self.config.idle_timeout, self.stream.read_u8()).await {
                Ok(Ok(b'\n')) => break,
                Ok(Ok(byte)) => line.push(byte),
                // Pandora FMS's server closes the connection without a reply and without a TLS
                // `close_notify`.
                Ok(Err(e)) if e.kind() == io::ErrorKind::UnexpectedEof => break,
                Ok(Err(e)) => return Err(self.connection_error(e)),
                Err(_) => return Err(self.connection_error(io::ErrorKind::TimedOut.into())),
            }
        }
        Ok(String::from_utf8_lossy(&line).into_owned())
    }

    async fn read_bytes(&mut self, size: u64) -> Result<Vec<u8>, ClientError> {
        let mut content = Vec::new();
        let mut chunk = vec![0; 64 * 1024];
        while (content.len() as u64) < size {
            let capacity = chunk.len().min((size - content.len() as u64) as usize);
            let read = timeout(self.config.idle_timeout, self.stream.read(&mut chunk[..capacity])).await;
            match read
                .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
                .map_err(|e| self.connection_error(e))?
            {
                0 => return Err(self.connection_error(io::ErrorKind::UnexpectedEof.into())),
                n => content.extend_from_slice(&chunk[..n]),
            }
        }
        Ok(content)
    }
}
