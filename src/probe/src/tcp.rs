//! TCP checks: connects, sends the configured text and evaluates the response.

use crate::pattern::{self, Exchange};
use crate::{Ask, Failure, Found};
use elpis_monitor::{Check, Kind, Pattern};
use elpis_regex::Budget;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::{
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, sleep, timeout_at},
};

/// Maximum number of bytes to read from a response.
const MOST: usize = 64 * 1024;
/// Delay before the host's next address is tried in parallel with a pending connection attempt.
const HEAD_START: Duration = Duration::from_millis(300);
/// Delay before a failed connection is retried.
const AGAIN: Duration = Duration::from_millis(500);

pub(crate) async fn run(
    check: &Check,
    kind: Kind,
    addresses: &[IpAddr],
    timeout: Duration,
    tries: u32,
    ask: &Ask,
) -> Result<Found, Failure> {
    if check.port == 0 {
        return Err(Failure::failed("a TCP check needs a port from 1 to 65535; set it in the module"));
    }
    let exchanges = pattern::exchanges(check)?;
    let mut why = String::new();
    for n in 0..tries {
        if n > 0 {
            sleep(AGAIN).await;
        }
        let deadline = Instant::now() + timeout;
        match connect(addresses, check.port, deadline, timeout, ask).await? {
            Ok(stream) => return talk(stream, kind, &exchanges, deadline, ask).await,
            Err(text) => why = text,
        }
    }
    match kind {
        Kind::Boolean => Ok(Found::down(why)),
        _ => Err(Failure::Failed(why)),
    }
}

/// Connects to the first address that accepts the connection. The inner error describes why none did.
async fn connect(
    addresses: &[IpAddr],
    port: u16,
    deadline: Instant,
    timeout: Duration,
    ask: &Ask,
) -> Result<Result<TcpStream, String>, Failure> {
    let mut rest = addresses.iter();
    let mut under_way = FuturesUnordered::new();
    let mut why = Vec::new();
    // Only an attempt that actually left this node says anything about the target.
    let mut tried = false;
    loop {
        if let Some(address) = rest.next() {
            ask.may_send()?;
            let peer = SocketAddr::new(*address, port);
            under_way.push(async move { (peer, TcpStream::connect(peer).await) });
        }
        let until = if rest.len() > 0 { deadline.min(Instant::now() + HEAD_START) } else { deadline };
        match timeout_at(until, under_way.next()).await {
            Ok(Some((_, Ok(stream)))) => return Ok(Ok(stream)),
            Ok(Some((peer, Err(error)))) if local_trouble(&error) => {
                why.push(format!("did not try to connect to {peer}: {error} on this node"));
            }
            Ok(Some((peer, Err(error)))) => {
                tried = true;
                why.push(format!("cannot connect to {peer}: {error}"));
            }
            Ok(None) if tried => return Ok(Err(why.join("; "))),
            // All errors were local, so returning 0 would raise a false alert.
            Ok(None) => return Err(Failure::Failed(why.join("; "))),
            Err(_) if Instant::now() >= deadline => {
                let names: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
                let seconds = timeout.as_secs_f32();
                why.push(format!(
                    "connection to port {port} of {} timed out after {seconds} s",
                    names.join(", ")
                ));
                return Ok(Err(why.join("; ")));
            }
            Err(_) => {}
        }
    }
}

/// Returns whether the error is local to this node: it has run out of file descriptors, memory or ports, or
/// permission was denied.
pub(crate) fn local_trouble(error: &std::io::Error) -> bool {
    use nix::errno::Errno;
    let local = [Errno::EMFILE, Errno::ENFILE, Errno::ENOMEM, Errno::ENOBUFS, Errno::EADDRNOTAVAIL];
    error.raw_os_error().is_some_and(|code| local.iter().any(|e| *e as i32 == code))
        || error.kind() == ErrorKind::PermissionDenied
}

async fn talk(
    mut stream: TcpStream,
    kind: Kind,
    exchanges: &[Exchange],
    deadline: Instant,
    ask: &Ask,
) -> Result<Found, Failure> {
    if kind == Kind::Boolean {
        for (i, exchange) in exchanges.iter().enumerate() {
            let which = match exchanges.len() {
                1 => String::new(),
                all => format!("exchange {} of {all}: ", i + 1),
            };
            if !send(&mut stream, &exchange.send, deadline, ask).await? {
                return Ok(Found::down(format!("{which}the connection was closed before all data was sent")));
            }
            let Some(expect) = &exchange.expect else { break };
            let (answer, is_expected) = read(&mut stream, Some(expect), deadline).await?;
            if !is_expected {
                let said = match answer.is_empty() {
                    true => "there was no response".to_owned(),
                    false => format!("the response was {}", pattern::short(&answer)),
                };
                return Ok(Found::down(format!("{which}{said}, expected {:?}", expect.as_str())));
            }
            if !exchanges[i + 1..].iter().any(|e| !e.send.is_empty()) {
                break;
            }
        }
        return Ok("1".to_owned().into());
    }
    let Some(exchange) = exchanges.first() else {
        return Err(Failure::failed("the check has no exchange to run"));
    };
    if !send(&mut stream, &exchange.send, deadline, ask).await? {
        return Err(Failure::failed("the connection was closed before all data was sent"));
    }
    let (answer, _) = read(&mut stream, exchange.expect.as_ref(), deadline).await?;
    if answer.is_empty() {
        let what = if Instant::now() < deadline {
            "closed it without a response"
        } else {
            "sent nothing before the timeout"
        };
        return Err(Failure::failed(format!("the server accepted the connection but {what}")));
    }
    pattern::value(&answer, kind).map(Found::from)
}

/// Sends `bytes`. Returns `false` if the write fails or times out.
async fn send(stream: &mut TcpStream, bytes: &[u8], deadline: Instant, ask: &Ask) -> Result<bool, Failure> {
    if bytes.is_empty() {
        return Ok(true);
    }
    ask.may_send()?;
    Ok(matches!(timeout_at(deadline, stream.write_all(bytes)).await, Ok(Ok(()))))
}

/// Reads until the expected text arrives, the peer closes the connection, or the size limit or deadline is
/// reached. Returns the response and whether it contains the expected text.
async fn read(
    stream: &mut TcpStream,
    expect: Option<&Pattern>,
    deadline: Instant,
) -> Result<(Vec<u8>, bool), Failure> {
    let mut budget = Budget::default();
    let mut answer = Vec::with_capacity(512);
    let (mut reads, mut searched) = (0_usize, 0_usize);
    while answer.len() < MOST {
        let room = (MOST - answer.len()) as u64;
        match timeout_at(deadline, (&mut *stream).take(room).read_buf(&mut answer)).await {
            Ok(Ok(n)) if n > 0 => {}
            _ => break,
        }
        reads += 1;
        // If the peer trickles single bytes, avoid searching the whole response again after each one.
        if reads <= 64 || answer.len() >= searched + searched / 8 {
            searched = answer.len();
            if let Some(expect) = expect
                && pattern::is_expected(expect, &answer, &mut budget).await?
            {
                return Ok((answer, true));
            }
        }
    }
    let is_expected = match expect.filter(|_| answer.is_empty() || searched < answer.len()) {
        Some(expect) => pattern::is_expected(expect, &answer, &mut budget).await?,
        None => false,
    };
    Ok((answer, is_expected))
}
