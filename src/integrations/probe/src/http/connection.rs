//! Opens the connection for one request: name lookup, TCP, proxy tunnel and TLS.

use super::error::Error;
use super::request::{bracketed, host_name, is_https, normalize_host, proxy_authorization};
use super::timing::Timer;
use crate::{Failure, Prober, concurrency::TargetPermit, tcp, tls};
use elpis_monitor::check::http::{Phase, Proxy, Transaction};
use hyper::StatusCode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::{net::TcpStream, time::Instant};
use url::Url;

const MAX_TUNNEL_RESPONSE_BYTES: usize = 16 * 1024;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Connects to `destination`, the host that serves `url`. The permit must be held while the stream is in use.
pub(super) async fn open(
    prober: &Prober,
    transaction: &Transaction,
    url: &Url,
    destination: &str,
    timer: &mut Timer,
) -> Result<(Box<dyn Stream>, TargetPermit), Error> {
    if is_https(url) && transaction.verify_tls {
        // Unusable authorities are not a failure of the server.
        tls::verifier(&transaction.ca).map_err(Error::local)?;
    }
    let port = url.port_or_known_default().unwrap_or_default();
    let (mut stream, permit) = match &transaction.proxy {
        None => connect(prober, destination, port, ("DNS", "connect"), timer).await?,
        Some(proxy) => {
            connect(prober, &normalize_host(&proxy.host), proxy.port, ("proxy", "proxy"), timer).await?
        }
    };
    if !is_https(url) {
        return Ok((Box::new(stream), permit));
    }
    if let Some(proxy) = &transaction.proxy {
        prober.guard.ensure_valid()?;
        let authority = format!("{}:{port}", bracketed(destination));
        let tunnel = timer.measure(Phase::Connect, open_tunnel(&mut stream, proxy, &authority)).await?;
        tunnel.map_err(|why| Error::target("proxy", format!("no tunnel to {authority}: {why}")))?;
    }
    prober.guard.ensure_valid()?;
    let server_name = host_name(url);
    let handshake = Box::pin(tls::handshake(stream, &server_name, &transaction.ca, transaction.verify_tls));
    let stream = timer.measure(Phase::Tls, handshake).await?.map_err(|why| Error::target("TLS", why))?;
    Ok((Box::new(stream), permit))
}

async fn connect(
    prober: &Prober,
    host: &str,
    port: u16,
    (lookup_category, connect_category): (&str, &str),
    timer: &mut Timer,
) -> Result<(TcpStream, TargetPermit), Error> {
    prober.guard.ensure_valid()?;
    let timeout = timer.inner_timeout();
    let addresses = match timer.measure(Phase::Dns, prober.resolver.resolve(host, timeout)).await? {
        Ok(addresses) => addresses,
        Err(Failure::Unresolved(why)) => return Err(Error::target(lookup_category, why)),
        Err(failure) => return Err(failure.into()),
    };
    let first =
        addresses.first().ok_or_else(|| Error::target(lookup_category, format!("{host} has no address")))?;
    let permit = prober.target_limiter.acquire(*first, 1).await;
    let connecting = tcp::connect(&addresses, port, Instant::now() + timeout, timeout, &prober.guard);
    let stream = timer
        .measure(Phase::Connect, connecting)
        .await??
        .map_err(|why| Error::target(connect_category, why))?;
    // Otherwise the request could wait for the acknowledgement of the last handshake message, which distorts the times.
    stream
        .set_nodelay(true)
        .map_err(|why| Error::local(format!("cannot configure a socket on this node: {why}")))?;
    Ok((stream, permit))
}

/// Asks the proxy to relay the stream. A TLS server waits for the client, so nothing follows the proxy's response.
async fn open_tunnel(stream: &mut TcpStream, proxy: &Proxy, authority: &str) -> Result<(), String> {
    let authorization = proxy_authorization(proxy).map(|value| format!("Proxy-Authorization: {value}\r\n"));
    let request = format!(
        "CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{}\r\n",
        authorization.unwrap_or_default()
    );
    stream.write_all(request.as_bytes()).await.map_err(|why| why.to_string())?;
    let mut response = Vec::with_capacity(512);
    while !response.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
        if response.len() > MAX_TUNNEL_RESPONSE_BYTES {
            return Err("the proxy's response is too long".to_owned());
        }
        if stream.read_buf(&mut response).await.map_err(|why| why.to_string())? == 0 {
            return Err("the proxy closed the connection".to_owned());
        }
    }
    let code = response.strip_prefix(b"HTTP/1.").and_then(|rest| rest.get(2..5));
    match code.and_then(|code| StatusCode::from_bytes(code).ok()) {
        Some(status) if status.is_success() => Ok(()),
        Some(status) => Err(format!("the proxy responded with {}", super::exchange::describe_status(status))),
        None => Err("the proxy's response is not HTTP".to_owned()),
    }
}
