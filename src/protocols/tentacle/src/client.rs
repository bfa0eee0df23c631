//! Tentacle client: sends and fetches files. Any rejection by the server is an error.

mod connection;
mod transport;

pub use connection::{Connection, Download};
pub use transport::Proxy;

use crate::protocol::{Verb, is_valid_name, zip};
use crate::tls::ClientTls;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum size of a fetched file, in bytes.
const MAX_FETCH_BYTES: u64 = 1 << 30;

/// Client settings.
#[derive(Clone)]
pub struct ClientConfig {
    /// Server address as `host:port`.
    pub address: String,
    /// TLS settings; `None` = plaintext.
    pub tls: Option<ClientTls>,
    /// Server password, if the server requires one.
    pub password: Option<String>,
    /// Maximum time to wait for a connection or for data from the server.
    pub idle_timeout: Duration,
    /// The proxy to connect through.
    pub proxy: Option<Proxy>,
    /// The local address to connect from.
    pub local_address: Option<IpAddr>,
}

impl ClientConfig {
    /// Returns the settings for a direct plaintext connection without a password.
    pub fn new(address: String, idle_timeout: Duration) -> ClientConfig {
        ClientConfig { address, tls: None, password: None, idle_timeout, proxy: None, local_address: None }
    }
}

impl std::fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientConfig").field("address", &self.address).finish_non_exhaustive()
    }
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
    /// No TCP connection could be opened.
    #[error("connection to {0} failed; check the address, the port and the firewall")]
    Connect(String, #[source] io::Error),
    /// The proxy did not open a tunnel.
    #[error(
        "the proxy {0} did not connect to the server; check its credentials and that it allows this port"
    )]
    Proxy(String, #[source] io::Error),
    /// The TLS handshake failed.
    #[error("the TLS handshake with {0} failed; check that the server uses TLS, and the certificates")]
    Handshake(String, #[source] io::Error),
    /// The server closed the connection instead of accepting the password.
    #[error(
        "{0} rejected the password; check it, and that the server expects one and uses the same TLS settings"
    )]
    Password(String),
    /// The server closed the connection without a response.
    #[error("{0} closed the connection; check whether it requires a password, TLS or a client certificate")]
    Closed(String),
    /// An open connection failed or timed out.
    #[error("connection to {0} failed; check the network and the TLS settings")]
    Transfer(String, #[source] io::Error),
    /// The server rejected a file.
    #[error("the server rejected {what}: {reply}")]
    Rejected {
        /// The file name.
        what: String,
        /// The server's response.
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
    /// A fetched file is too large or cannot be extracted.
    #[error("cannot fetch {0}")]
    Content(String, #[source] zip::ZipError),
}

/// Returns an error's message with its cause, which is explained if it concerns a certificate.
pub fn describe_error(error: &dyn std::error::Error) -> String {
    use rustls::AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown, DecryptError, UnknownCA,
    };
    use rustls::CertificateError::{BadSignature, Expired, ExpiredContext, NotValidForName, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate};
    let Some(cause) = error.source() else { return error.to_string() };
    let explanation = match cause.downcast_ref::<io::Error>().and_then(crate::tls::tls_error) {
        Some(InvalidCertificate(UnknownIssuer | BadSignature)) => {
            "the configured CA did not issue the server's certificate, or has expired"
        }
        Some(InvalidCertificate(NotValidForName)) => {
            "the server's certificate is issued to another name or address"
        }
        Some(InvalidCertificate(Expired | ExpiredContext { .. })) => "the server's certificate has expired",
        Some(AlertReceived(CertificateRequired)) => "the server requires a client certificate",
        Some(AlertReceived(
            BadCertificate | CertificateExpired | CertificateUnknown | DecryptError | UnknownCA,
        )) => "the server rejected the client certificate",
        _ => &cause.to_string(),
    };
    format!("{error} ({explanation})")
}

/// Sends files in order. A rejected file does not prevent the remaining ones from being sent.
pub async fn send(config: &ClientConfig, files: &[PathBuf]) -> Result<(), ClientError> {
    let mut contents = Vec::new();
    for path in files {
        let name = path.file_name().and_then(|name| name.to_str()).filter(|name| is_valid_name(name));
        let name = name.ok_or_else(|| ClientError::Name(path.clone()))?;
        let content = tokio::fs::read(path).await.map_err(|e| ClientError::File(path.clone(), e))?;
        contents.push((name.to_owned(), content));
    }
    send_contents(config, &contents).await
}

/// Sends in-memory contents under the given names, in order. A rejected file does not prevent the remaining
/// ones from being sent.
pub async fn send_contents(config: &ClientConfig, files: &[(String, Vec<u8>)]) -> Result<(), ClientError> {
    let mut connection = Connection::open(config).await?;
    let mut rejected = Vec::new();
    for (name, content) in files {
        if let Some(reply) = connection.upload(name.as_bytes(), content, false).await? {
            rejected.push((name, reply));
        }
    }
    connection.quit().await;
    match (rejected.as_slice(), files.len()) {
        ([], _) => Ok(()),
        ([(name, reply)], 1) => Err(ClientError::Rejected { what: (*name).clone(), reply: reply.clone() }),
        (failures, total) => {
            let list: Vec<String> = failures.iter().map(|(name, reply)| format!("{name}: {reply}")).collect();
            Err(ClientError::PartiallyRejected { rejected: failures.len(), total, list: list.join("; ") })
        }
    }
}

/// Fetches files by name into a directory, in ZIP archives if `compress` is set. Stops at the first failure.
pub async fn fetch(
    config: &ClientConfig,
    names: &[String],
    into: &Path,
    compress: bool,
) -> Result<(), ClientError> {
    let mut connection = Connection::open(config).await?;
    for name in names {
        if !is_valid_name(name) {
            return Err(ClientError::Name(name.into()));
        }
        if !connection.is_reusable() {
            connection = Connection::open(config).await?;
        }
        let verb = if compress { Verb::ZRecv } else { Verb::Recv };
        let content = match connection.download(verb, name.as_bytes(), |size| size <= MAX_FETCH_BYTES).await?
        {
            Download::Content(archive) if compress => zip::extract(archive, MAX_FETCH_BYTES),
            Download::Content(content) => Ok(content),
            Download::Declined(_) => Err(zip::ZipError::TooLarge),
            Download::Rejected(reply) => return Err(ClientError::Rejected { what: name.clone(), reply }),
        };
        let (content, path) =
            (content.map_err(|error| ClientError::Content(name.clone(), error))?, into.join(name));
        tokio::fs::write(&path, content).await.map_err(|e| ClientError::File(path, e))?;
    }
    connection.quit().await;
    Ok(())
}
