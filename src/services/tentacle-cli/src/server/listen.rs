//! Opens the listening sockets.

use crate::getopt::Options;
use crate::values;
use anyhow::{Result, ensure};
use socket2::{Domain, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use tokio::net::TcpListener;

/// The host value that selects all IPv4 and IPv6 addresses.
const ALL_ADDRESSES: &str = "0";
const BACKLOG: i32 = 4096;

/// Listens on the configured addresses. Skips those that are unavailable, unless all are.
pub(super) fn bind(options: &Options) -> Result<Vec<TcpListener>> {
    let port =
        values::number("-p (port)", options.get("port"), 0..=u16::MAX)?.unwrap_or(values::DEFAULT_PORT);
    let hosts: Vec<&str> =
        options.get("addresses").unwrap_or(ALL_ADDRESSES).split(',').map(str::trim).collect();
    let mut attempts = Vec::new();
    if hosts.contains(&ALL_ADDRESSES) {
        attempts.push((format!("port {port}"), listen_on_all(port)));
    } else {
        let mut addresses = Vec::new();
        for name in hosts.iter().map(|host| values::host_and_port(host, port)) {
            match name.to_socket_addrs() {
                Ok(resolved) => addresses.extend(resolved),
                Err(error) => attempts.push((name, Err(error))),
            }
        }
        addresses.sort();
        addresses.dedup();
        let has_ipv4 = addresses.iter().any(SocketAddr::is_ipv4);
        attempts.extend(addresses.iter().map(|address| (address.to_string(), listen(*address, !has_ipv4))));
    }
    let (mut listeners, mut failures) = (Vec::new(), Vec::new());
    for (name, attempt) in attempts {
        match attempt {
            Ok(listener) => listeners.push(listener),
            Err(error) => failures.push(format!("cannot listen on {name}: {error}")),
        }
    }
    ensure!(
        !listeners.is_empty(),
        "{}; check -a and -p, and that no other server uses the port",
        failures.join("; ")
    );
    failures.iter().for_each(|failure| tracing::warn!("{failure}"));
    Ok(listeners)
}

fn listen_on_all(port: u16) -> io::Result<TcpListener> {
    match listen((Ipv6Addr::UNSPECIFIED, port).into(), true) {
        // IPv6 may be disabled.
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            listen((Ipv4Addr::UNSPECIFIED, port).into(), false)
        }
        result => result,
    }
}

fn listen(address: SocketAddr, is_dual_stack: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(!is_dual_stack)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}
