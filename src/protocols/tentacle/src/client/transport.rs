//! Opens the byte stream to a server: TCP, then optionally an HTTP proxy tunnel, then optionally TLS.

use super::{ClientConfig, ClientError};
use base64::Engine as _;
use rustls::pki_types::ServerName;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// Maximum size of a proxy's response header.
const MAX_PROXY_RESPONSE_BYTES: usize = 16 << 10;

/// A plaintext or TLS stream.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for S {}

/// An HTTP proxy that supports `CONNECT`.
#[derive(Clone, PartialEq, Eq)]
pub struct Proxy {
    /// The proxy's `host:port`.
    pub address: String,
    /// `user:password` for basic authentication.
    pub credentials: Option<String>,
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxy").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Returns the stream and the IP address that it is connected to.
pub(crate) async fn open(config: &ClientConfig) -> Result<(Box<dyn Stream>, IpAddr), ClientError> {
    let address = config.proxy.as_ref().map_or(&config.address, |proxy| &proxy.address);
    let (mut tcp, ip) =
        connect(config, address).await.map_err(|error| ClientError::Connect(address.clone(), error))?;
    let host = config
        .address
        .rsplit_once(':')
        .map_or(config.address.as_str(), |(host, _)| host)
        .trim_matches(['[', ']']);
    let mut names = vec![host.to_owned()];
    match &config.proxy {
        Some(proxy) => {
            let tunnel = timeout(config.idle_timeout, open_tunnel(&mut tcp, proxy, &config.address)).await;
            tunnel
                .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
                .map_err(|error| ClientError::Proxy(address.clone(), error))?;
        }
        // Pandora FMS's client requires certificates to name the server's IP address, so existing ones do.
        None => names.push(ip.to_string()),
    }
    let Some(tls) = &config.tls else { return Ok((Box::new(tcp), ip)) };
    let handshake = async {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(tls.config(names).map_err(io::Error::other)?);
        timeout(config.idle_timeout, connector.connect(name, tcp)).await.map_err(|_| ErrorKind::TimedOut)?
    };
    let stream =
        Box::pin(handshake).await.map_err(|error| ClientError::Handshake(config.address.clone(), error))?;
    Ok((Box::new(stream), ip))
}

/// Tries each of the host's addresses in turn.
async fn connect(config: &ClientConfig, address: &str) -> io::Result<(TcpStream, IpAddr)> {
    let addresses =
        timeout(config.idle_timeout, lookup_host(address)).await.map_err(|_| ErrorKind::TimedOut)??;
    let mut result = Err(io::Error::other("the host has no address of the local address's IP version"));
    for address in addresses
        .filter(|address| config.local_address.is_none_or(|local| local.is_ipv4() == address.is_ipv4()))
    {
        let attempt = timeout(config.idle_timeout, connect_to(address, config.local_address)).await;
        result = attempt.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())).map(|tcp| (tcp, address.ip()));
        if result.is_ok() {
            break;
        }
    }
    result
}

async fn connect_to(address: SocketAddr, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(local) = local {
        socket.bind((local, 0).into())?;
    }
    socket.set_nodelay(true)?;
    socket.connect(address).await
}

async fn open_tunnel(tcp: &mut TcpStream, proxy: &Proxy, target: &str) -> io::Result<()> {
    let authorization = proxy.credentials.as_ref().map_or_else(String::new, |credentials| {
        format!("Proxy-Authorization: Basic {}\r\n", base64::prelude::BASE64_STANDARD.encode(credentials))
    });
    tcp.write_all(format!("CONNECT {target} HTTP/1.0\r\n{authorization}\r\n").as_bytes()).await?;
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") && !response.ends_with(b"\n\n") {
        if response.len() == MAX_PROXY_RESPONSE_BYTES {
            return Err(io::Error::other("its response is too long"));
        }
        response.push(tcp.read_u8().await?);
    }
    let response = String::from_utf8_lossy(&response);
    let status_line = response.lines().next().unwrap_or_default();
    match status_line.split_whitespace().collect::<Vec<_>>()[..] {
        [version, status, ..] if version.starts_with("HTTP/") && status.starts_with('2') => Ok(()),
        _ => Err(io::Error::other(format!(
            "it responded {:?}",
            status_line.chars().take(200).collect::<String>()
        ))),
    }
}
