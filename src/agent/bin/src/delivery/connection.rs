//! Blocking TCP and TLS connections with deadlines, for Tentacle and HTTPS.

use super::tls::{TlsSettings, pin_of};
use anyhow::{Context, Result, anyhow, bail};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum time to connect to one address. It is short, so that a node without power delays the failover little.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ADDRESSES: usize = 8;
const MAX_LINE_BYTES: usize = 8192;
/// A transfer gets one more second for this many bytes, so that a large report passes a slow link eventually.
const MIN_BYTES_PER_S: u64 = 4096;

#[derive(Clone)]
pub(crate) struct TcpServer {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) tls: Option<Arc<TlsSettings>>,
    /// The Tentacle password.
    pub(crate) password: Option<String>,
    /// Timeout for the TLS handshake, and for each request with its response.
    pub(crate) timeout: Duration,
}

impl fmt::Display for TcpServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl fmt::Debug for TcpServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpServer")
            .field("host", &self.host)
            .field("port", &self.port)
            .finish_non_exhaustive()
    }
}

/// A socket with a deadline for a whole exchange, which a peer cannot extend by sending slowly.
struct Socket {
    stream: TcpStream,
    deadline: Instant,
}

impl Socket {
    fn remaining(&self) -> io::Result<Option<Duration>> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(Some(remaining)) }
    }
}

/// Reports an expired socket timeout as such. rustls would take `WouldBlock` for a non-blocking socket.
fn as_timeout(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(self.remaining()?)?;
        self.stream.read(buffer).map_err(as_timeout)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(self.remaining()?)?;
        self.stream.write(bytes).map_err(as_timeout)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

enum Stream {
    Plain(Socket),
    Tls(Box<StreamOwned<ClientConnection, Socket>>),
}

trait ReadWrite: Read + Write {}
impl<T: Read + Write> ReadWrite for T {}

/// A connection on which requests get responses in lines.
pub(crate) struct Connection {
    stream: Stream,
    pub(super) timeout: Duration,
}

impl TcpServer {
    /// Resolves the host. This is repeated for every connection, so that a change in DNS takes effect.
    pub(crate) fn resolve(&self) -> Result<Vec<SocketAddr>> {
        let addresses = (self.host.as_str(), self.port).to_socket_addrs();
        Ok(addresses
            .map_err(|error| {
                anyhow!("cannot resolve the name ({error}); check the server's address and DNS")
            })?
            .take(MAX_ADDRESSES)
            .collect())
    }

    /// Connects to the first address that accepts.
    pub(crate) fn connect(&self, addresses: &[SocketAddr]) -> Result<TcpStream> {
        let mut last_error = io::Error::from(ErrorKind::AddrNotAvailable);
        for address in addresses {
            match TcpStream::connect_timeout(address, self.timeout.min(CONNECT_TIMEOUT)) {
                Ok(stream) => return Ok(stream),
                Err(error) => last_error = error,
            }
        }
        bail!(
            "cannot connect ({last_error}); check that the server is running and that firewalls allow TCP port {}",
            self.port
        )
    }

    /// Performs the TLS handshake, if TLS is enabled.
    pub(crate) fn handshake(&self, stream: TcpStream) -> Result<Connection> {
        stream.set_nodelay(true)?;
        let mut socket = Socket { stream, deadline: Instant::now() + self.timeout };
        let Some(tls) = &self.tls else {
            return Ok(Connection { stream: Stream::Plain(socket), timeout: self.timeout });
        };
        let name = if tls.is_cluster { elpis_agent_protocol::SERVER_NAME } else { &self.host };
        let name =
            ServerName::try_from(name.to_owned()).context("the host is not a valid TLS server name")?;
        let mut session = ClientConnection::new(tls.config.clone(), name)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket).map_err(|error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(rustls::Error::General(reason)) => anyhow!("{reason}"),
                Some(rustls::Error::InvalidCertificate(rustls::CertificateError::Other(reason))) => anyhow!(
                    "the server's certificate is unsuitable ({reason}); it must be X.509 version 3, and one that is \
                     itself an authority needs server_pin instead of server_ca"
                ),
                Some(rustls::Error::InvalidCertificate(reason)) => {
                    anyhow!("the server's certificate is not valid ({reason}); check server_ca and this machine's clock")
                }
                _ if tls.is_cluster => anyhow!("the TLS handshake failed ({error}); check the address and the port"),
                _ => anyhow!("the TLS handshake failed ({error}); for a server without TLS, set server_ssl 0"),
            })?;
        }
        Ok(Connection {
            stream: Stream::Tls(Box::new(StreamOwned::new(session, socket))),
            timeout: self.timeout,
        })
    }

    /// Connects and performs the handshake. `on_connect` gets the socket before anything is read from it.
    pub(crate) fn open(&self, on_connect: impl FnOnce(&TcpStream) -> Result<()>) -> Result<Connection> {
        let socket = self.connect(&self.resolve()?)?;
        on_connect(&socket)?;
        self.handshake(socket)
    }
}

impl Connection {
    /// Returns the pin of the server's certificate, or `None` without TLS.
    pub(crate) fn server_pin(&self) -> Option<elpis_agent_protocol::Pin> {
        let Stream::Tls(stream) = &self.stream else { return None };
        pin_of(stream.conn.peer_certificates()?.first()?).ok()
    }

    pub(super) fn is_tls(&self) -> bool {
        matches!(self.stream, Stream::Tls(_))
    }

    fn socket(&mut self) -> &mut Socket {
        match &mut self.stream {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => &mut stream.sock,
        }
    }

    fn io(&mut self) -> &mut dyn ReadWrite {
        match &mut self.stream {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream,
        }
    }

    /// Sends a message, and sets the deadline for it and its response.
    pub(super) fn write(&mut self, message: &[u8]) -> io::Result<()> {
        self.socket().deadline =
            Instant::now() + self.timeout + Duration::from_secs(message.len() as u64 / MIN_BYTES_PER_S);
        self.io().write_all(message)?;
        self.io().flush()
    }

    /// Sends a message and returns the first line of the response.
    pub(crate) fn request(&mut self, message: &[u8]) -> io::Result<String> {
        self.write(message)?;
        self.read_line()
    }

    /// Copies `size` bytes of the current response. The caller must have limited the size, which extends the deadline.
    pub(super) fn read_into(&mut self, size: u64, target: &mut dyn Write) -> io::Result<()> {
        self.socket().deadline += Duration::from_secs(size / MIN_BYTES_PER_S);
        match io::copy(&mut self.io().take(size), target)? == size {
            true => Ok(()),
            false => Err(ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Reads a line of the current response, without its line break.
    pub(crate) fn read_line(&mut self) -> io::Result<String> {
        let (mut line, mut byte) = (Vec::new(), [0]);
        while line.len() < MAX_LINE_BYTES {
            self.io().read_exact(&mut byte)?;
            if byte == *b"\n" {
                return Ok(String::from_utf8_lossy(&line).trim_end().to_owned());
            }
            line.extend(byte);
        }
        Err(io::Error::other("a line of the response is too long"))
    }
}
