//! Opens TCP connections to devices, subject to the policy.

use elpis_remote_protocol::policy::{Policy, Relay};
use elpis_remote_protocol::{Failure, FailureKind};
use nix::sys::socket::{setsockopt, sockopt};
use std::io::{Error, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for all addresses of a host together, which is divided equally among them.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The console has a shorter limit.
const RELAY_TIMEOUT: Duration = Duration::from_secs(28);
const MAX_ADDRESSES: usize = 4;
const KEEPALIVE_IDLE_S: u32 = 30;
const KEEPALIVE_INTERVAL_S: u32 = 10;
const KEEPALIVE_PROBES: u32 = 3;

/// Connects to the first address of `host` that the policy allows and that accepts the connection.
///
/// The name is resolved once, so the address that was checked is the one that is connected to.
///
/// # Errors
/// If no address is allowed and reachable.
pub async fn dial(host: &str, port: u16, policy: &Policy) -> Result<(TcpStream, SocketAddr), Failure> {
    if let Some(relay) = &policy.relay {
        let result =
            timeout(RELAY_TIMEOUT, dial_relay(relay)).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        return result.map_err(|error| {
            Failure::new(
                FailureKind::SiteUnavailable,
                format!("the connection to the site has failed: {error}"),
            )
        })?;
    }
    let resolved = resolve(host, port).await?;
    let mut policy = policy.clone();
    // The machine's own addresses matter only for the cluster's ports.
    if policy.cluster_ports.contains(&port) {
        policy.cluster_addresses.extend(list_interface_addresses()?);
    }
    let addresses = select_addresses(&resolved, &policy)?;
    let limit = CONNECT_TIMEOUT / addresses.len().max(1) as u32;
    let mut failures = Vec::new();
    for address in addresses {
        match timeout(limit, connect(address)).await {
            Ok(Ok(stream)) => return Ok((stream, address)),
            Ok(Err(error)) => failures.push(describe_error(address, &error)),
            Err(_) => {
                let message = format!("{address} did not respond within {} s", limit.as_secs());
                failures.push(Failure::new(FailureKind::Timeout, message));
            }
        }
    }
    Err(combine(&failures))
}

async fn dial_relay(relay: &Relay) -> Result<Result<(TcpStream, SocketAddr), Failure>, Error> {
    let mut stream = connect(relay.address).await?;
    stream.write_all(relay.token.0.as_bytes()).await?;
    let mut reply = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut reply).await?;
    Ok(serde_json::from_slice::<Result<SocketAddr, Failure>>(&reply)?.map(|address| (stream, address)))
}

async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, Failure> {
    let reason = match timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((host, port))).await {
        Ok(Ok(addresses)) => return Ok(addresses.collect()),
        Ok(Err(error)) => error.to_string().replace("failed to lookup address information: ", ""),
        Err(_) => format!("no response within {} s", RESOLVE_TIMEOUT.as_secs()),
    };
    let host: String = host.chars().take(255).collect();
    Err(Failure::new(FailureKind::NameNotFound, format!("cannot resolve {host:?}: {reason}")))
}

fn list_interface_addresses() -> Result<Vec<IpAddr>, Failure> {
    let interfaces = nix::ifaddrs::getifaddrs().map_err(|error| {
        Failure::new(
            FailureKind::GatewayUnavailable,
            format!("cannot list the node's own addresses: {error}"),
        )
    })?;
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
    });
    Ok(addresses.collect())
}

/// Returns the addresses to try, or the reason why there are none.
fn select_addresses(resolved: &[SocketAddr], policy: &Policy) -> Result<Vec<SocketAddr>, Failure> {
    let (mut allowed, mut refusals) = (Vec::new(), Vec::new());
    for &address in resolved {
        match policy.check(address) {
            Ok(()) if allowed.contains(&address) => {}
            Ok(()) => allowed.push(address),
            Err(refusal) => refusals.push(refusal),
        }
    }
    if allowed.is_empty() {
        refusals.truncate(MAX_ADDRESSES);
        return Err(combine(&refusals));
    }
    // If the list must be shortened, the other address family still gets an attempt.
    let is_first_ipv4 = allowed.first().is_some_and(SocketAddr::is_ipv4);
    if let Some(index) = allowed.iter().position(|address| address.is_ipv4() != is_first_ipv4) {
        let other = allowed.remove(index);
        allowed.insert(1, other);
    }
    allowed.truncate(MAX_ADDRESSES);
    Ok(allowed)
}

async fn connect(address: SocketAddr) -> Result<TcpStream, Error> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    setsockopt(&stream, sockopt::KeepAlive, &true)?;
    setsockopt(&stream, sockopt::TcpKeepIdle, &KEEPALIVE_IDLE_S)?;
    setsockopt(&stream, sockopt::TcpKeepInterval, &KEEPALIVE_INTERVAL_S)?;
    setsockopt(&stream, sockopt::TcpKeepCount, &KEEPALIVE_PROBES)?;
    Ok(stream)
}

fn describe_error(address: SocketAddr, error: &Error) -> Failure {
    let (kind, message) = match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => {
            (FailureKind::Refused, format!("{address} refused the connection"))
        }
        ErrorKind::TimedOut => (FailureKind::Timeout, format!("{address} did not respond")),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            (FailureKind::Unreachable, format!("there is no route to {address}"))
        }
        _ => (FailureKind::Unreachable, format!("cannot connect to {address}: {error}")),
    };
    Failure::new(kind, message)
}

/// Merges the failures of a host's addresses. The attempt that got furthest determines the kind.
fn combine(failures: &[Failure]) -> Failure {
    let progress = |kind: &FailureKind| match kind {
        FailureKind::Refused => 2,
        FailureKind::Timeout => 1,
        _ => 0,
    };
    let Some(kind) = failures.iter().map(|failure| failure.kind).max_by_key(progress) else {
        return Failure::new(FailureKind::NameNotFound, "the host name has no address");
    };
    let messages: Vec<&str> = failures.iter().map(|failure| failure.message.as_str()).collect();
    Failure::new(kind, messages.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(addresses: &[&str]) -> Vec<SocketAddr> {
        addresses.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn forbidden_addresses_of_a_name_are_never_tried() {
        let resolved = parse(&["127.0.0.1:22", "192.0.2.1:22", "192.0.2.1:22"]);
        assert_eq!(select_addresses(&resolved, &Policy::default()), Ok(parse(&["192.0.2.1:22"])));

        let failure =
            select_addresses(&parse(&["127.0.0.1:22", "[::1]:22"]), &Policy::default()).unwrap_err();
        assert_eq!(failure.kind, FailureKind::Forbidden);
        assert_eq!(failure.message, "127.0.0.1:22 is a loopback address; [::1]:22 is a loopback address");
        assert_eq!(select_addresses(&[], &Policy::default()).unwrap_err().kind, FailureKind::NameNotFound);
    }

    #[test]
    fn a_long_list_is_shortened_but_includes_both_families() {
        let v6 = ["[2001:db8::1]:22", "[2001:db8::2]:22", "[2001:db8::3]:22", "[2001:db8::4]:22"];
        let resolved = [parse(&v6), parse(&["192.0.2.1:22"])].concat();
        let expected = parse(&[v6[0], "192.0.2.1:22", v6[1], v6[2]]);
        assert_eq!(select_addresses(&resolved, &Policy::default()), Ok(expected));
    }

    #[test]
    fn the_attempt_that_got_furthest_determines_the_kind() {
        let address = "192.0.2.1:22".parse().unwrap();
        let kind = |errors: &[ErrorKind]| {
            let failures: Vec<_> = errors.iter().map(|&kind| describe_error(address, &kind.into())).collect();
            combine(&failures).kind
        };
        assert_eq!(kind(&[ErrorKind::NetworkUnreachable]), FailureKind::Unreachable);
        assert_eq!(kind(&[ErrorKind::TimedOut, ErrorKind::HostUnreachable]), FailureKind::Timeout);
        assert_eq!(kind(&[ErrorKind::ConnectionRefused, ErrorKind::TimedOut]), FailureKind::Refused);
    }

    #[test]
    fn interface_addresses_include_loopback() {
        assert!(list_interface_addresses().unwrap().contains(&IpAddr::from([127, 0, 0, 1])));
    }
}
