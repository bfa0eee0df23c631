//! Traces the route to a device without privileges. Every packet is addressed to the device; routers only report that one
//! has expired, and the kernel puts those reports in the socket's error queue.

use super::scanner::Scanner;
use crate::ScanError;
use crate::topology::Trace;
use nix::libc::sock_extended_err;
use nix::sys::socket::{
    ControlMessageOwned, MsgFlags, SockaddrIn, SockaddrIn6, SockaddrStorage, recvmsg, setsockopt, sockopt,
};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::time::timeout;

const MAX_HOPS: u32 = 24;
/// Number of consecutive hops without a response at which a trace ends.
const MAX_SILENT_HOPS: usize = 4;
/// The port that is reserved for traceroute.
const UDP_PORT: u16 = 33434;
/// The ICMP and ICMPv6 types of "time exceeded".
const TIME_EXCEEDED: (u8, u8) = (11, 3);

/// The response to one packet.
enum Response {
    FromDevice,
    /// The packet expired at this router.
    Expired(IpAddr),
    /// This router or firewall does not forward the packet.
    Rejected(IpAddr),
    None,
}

pub(super) async fn trace(
    scanner: &Scanner<'_>,
    address: IpAddr,
    responds_to_ping: bool,
) -> Result<Trace, ScanError> {
    let mut trace = Trace::default();
    if !scanner.options.traceroute || address.is_loopback() {
        return Ok(trace);
    }
    for ttl in 1..=MAX_HOPS {
        let _permit = scanner.reserve_socket().await;
        scanner.wait_to_send().await?;
        let response = timeout(scanner.options.timeout, probe(address, ttl, responds_to_ping)).await;
        match response.unwrap_or(Ok(Response::None)) {
            Ok(Response::FromDevice) => return Ok(Trace { is_complete: true, ..trace }),
            Ok(Response::Expired(router)) => trace.hops.push(Some(router)),
            Ok(Response::Rejected(router)) => {
                trace.hops.push(Some(router));
                break;
            }
            Ok(Response::None) => trace.hops.push(None),
            Err(error) => {
                scanner.warnings.add(
                    address,
                    &format!("traceroute failed on this node: {error}; parents may be missing"),
                );
                break;
            }
        }
        if trace.hops.ends_with(&[None; MAX_SILENT_HOPS]) {
            break;
        }
    }
    Ok(trace)
}

/// Sends one packet, and waits for its response. Each packet has its own socket, so a late response cannot be mistaken
/// for that of the next hop.
async fn probe(address: IpAddr, ttl: u32, prefer_ping: bool) -> io::Result<Response> {
    let destination = SocketAddr::new(address, UDP_PORT);
    let domain = Domain::for_address(destination);
    let (protocol, echo_type) =
        if address.is_ipv4() { (Protocol::ICMPV4, 8) } else { (Protocol::ICMPV6, 128) };
    // Firewalls often drop UDP. A process that pings through a raw socket may not be allowed to open a ping socket.
    let socket = match prefer_ping.then(|| Socket::new(domain, Type::DGRAM, Some(protocol))) {
        Some(Ok(socket)) => socket,
        _ => Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?,
    };
    if address.is_ipv4() {
        setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?;
        socket.set_ttl_v4(ttl)?;
    } else {
        setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?;
        socket.set_unicast_hops_v6(ttl)?;
    }
    socket.set_nonblocking(true)?;
    socket.connect(&destination.into())?;
    let socket = UdpSocket::from_std(socket.into())?;
    // An echo request, whose ID and checksum the kernel fills in. Over UDP, the content does not matter.
    socket.send(&[echo_type, 0, 0, 0, 0, 0, 0, 1]).await?;
    let ready = socket.ready(Interest::READABLE | Interest::ERROR).await?;
    if !ready.is_error() {
        return Ok(Response::FromDevice);
    }
    let own_address = socket.local_addr()?.ip();
    let time_exceeded = if address.is_ipv4() { TIME_EXCEEDED.0 } else { TIME_EXCEEDED.1 };
    Ok(match read_error(&socket)? {
        Some((icmp_type, sender)) if icmp_type == time_exceeded => Response::Expired(sender),
        Some((_, sender)) if sender == address => Response::FromDevice,
        Some((_, sender)) if sender != own_address => Response::Rejected(sender),
        _ => Response::None,
    })
}

/// Returns the type and the sender of the ICMP message in a socket's error queue.
fn read_error(socket: &UdpSocket) -> io::Result<Option<(u8, IpAddr)>> {
    let (mut data, mut control) = ([0; 8], nix::cmsg_space!(sock_extended_err, SockaddrStorage));
    let (mut buffers, flags) =
        ([IoSliceMut::new(&mut data)], MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT);
    let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut buffers, Some(&mut control), flags)?;
    let report = message.cmsgs()?.find_map(|control| match control {
        ControlMessageOwned::Ipv4RecvErr(error, sender) => {
            Some((error.ee_type, SockaddrIn::from(sender?).ip().into()))
        }
        ControlMessageOwned::Ipv6RecvErr(error, sender) => {
            Some((error.ee_type, SockaddrIn6::from(sender?).ip().into()))
        }
        _ => None,
    });
    Ok(report.filter(|(_, sender): &(u8, IpAddr)| !sender.is_unspecified()))
}
