//! The TCP port probe.

use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use super::ProbeError;

const MAX_ADDRESSES: usize = 8;

/// `module_tcpcheck`: whether any address of `host` accepts a connection. The addresses share `timeout`;
/// name resolution has the system resolver's own limit.
pub fn tcp_port_open(host: &str, port: u16, timeout: Duration) -> Result<bool, ProbeError> {
    let unresolved =
        |why: String| ProbeError::Failed(format!("cannot resolve {host}: {why}; check the name and DNS"));
    let addresses: Vec<_> = (host.trim_matches(['[', ']']), port)
        .to_socket_addrs()
        .map_err(|error| unresolved(error.to_string()))?
        .take(MAX_ADDRESSES)
        .collect();
    let share =
        timeout.checked_div(addresses.len() as u32).ok_or_else(|| unresolved("it has no address".into()))?;
    let mut closed = false;
    let mut local_error = None;
    for address in addresses {
        match TcpStream::connect_timeout(&address, share) {
            Ok(_) => return Ok(true),
            Err(error) => match error.kind() {
                ErrorKind::ConnectionRefused
                | ErrorKind::ConnectionReset
                | ErrorKind::TimedOut
                | ErrorKind::HostUnreachable
                | ErrorKind::NetworkUnreachable => closed = true,
                _ => local_error = Some(ProbeError::io("connect to", address.to_string(), &error)),
            },
        }
    }
    // A local problem, such as disabled IPv6, matters only if no address could be tried.
    local_error.filter(|_| !closed).map_or(Ok(false), Err)
}

#[cfg(all(test, unix))]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn tells_an_open_port_from_a_closed_one() {
        let timeout = Duration::from_secs(30);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(tcp_port_open("127.0.0.1", address.port(), timeout), Ok(true));
        // The local port of a connection is in use by this test, but nothing listens on it.
        let client = TcpStream::connect(address).unwrap();
        assert_eq!(tcp_port_open("127.0.0.1", client.local_addr().unwrap().port(), timeout), Ok(false));
    }
}
