//! The UDP socket. It replies from the address that a datagram was sent to, which may be a virtual IP.

use bytes::Bytes;
use nix::libc::{in_addr, in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use socket2::{Domain, Socket, Type};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::time::Duration;

/// Requested size of the kernel's receive buffer. `net.core.rmem_max` limits it.
const RECEIVE_BUFFER_BYTES: usize = 16 << 20;
/// Time after which [`TrapSocket::receive`] returns without a datagram.
const RECEIVE_TIMEOUT: Duration = Duration::from_millis(100);
/// Size of a buffer that holds any datagram.
pub(crate) const MAX_DATAGRAM_BYTES: usize = 65_535;

#[derive(Clone, Copy)]
enum LocalAddress {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

/// Both ends of a datagram.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    peer: SocketAddr,
    local: Option<LocalAddress>,
}

impl Route {
    /// Returns the sender's address. An IPv4 sender has its IPv4 address on an IPv6 socket too.
    pub(crate) fn source(&self) -> IpAddr {
        self.peer.ip().to_canonical()
    }
}

pub(crate) struct Datagram {
    pub(crate) data: Bytes,
    pub(crate) route: Route,
    /// Datagrams that the kernel had dropped on this socket before this one arrived.
    pub(crate) kernel_drops: u32,
}

pub(crate) struct TrapSocket(Socket);

impl TrapSocket {
    /// Binds to `address`. `[::]` accepts IPv4 too, and falls back to `0.0.0.0` on a machine without IPv6.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<TrapSocket> {
        let socket = match Socket::new(Domain::for_address(address), Type::DGRAM, None) {
            Err(error) if address.is_ipv6() && address.ip().is_unspecified() => {
                tracing::info!(%error, "IPv6 is not available; listening on IPv4 only");
                return TrapSocket::bind((Ipv4Addr::UNSPECIFIED, address.port()).into());
            }
            result => result?,
        };
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        } else {
            setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
        }
        setsockopt(&socket, sockopt::RxqOvfl, &1)?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        socket.set_read_timeout(Some(RECEIVE_TIMEOUT))?;
        socket.bind(&address.into())?;
        // The kernel reports twice the usable size.
        let bytes = socket.recv_buffer_size()? / 2;
        if bytes < RECEIVE_BUFFER_BYTES {
            tracing::info!(
                bytes,
                "for large bursts of traps, set net.core.rmem_max to {RECEIVE_BUFFER_BYTES}"
            );
        }
        Ok(TrapSocket(socket))
    }

    /// Waits briefly for a datagram.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<Option<Datagram>> {
        let mut control = nix::cmsg_space!(in6_pktinfo, u32);
        let mut parts = [IoSliceMut::new(buffer)];
        let received =
            recvmsg::<SockaddrStorage>(self.0.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty());
        let message = match received {
            Err(nix::Error::EAGAIN | nix::Error::EINTR) => return Ok(None),
            result => result?,
        };
        let (mut local, mut kernel_drops) = (None, 0);
        for item in message.cmsgs()? {
            // Interface 0 lets the routing table choose the interface of a reply.
            match item {
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    let info = in_pktinfo { ipi_ifindex: 0, ipi_addr: in_addr { s_addr: 0 }, ..info };
                    local = Some(LocalAddress::V4(info));
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => {
                    let is_link_local =
                        std::net::Ipv6Addr::from(info.ipi6_addr.s6_addr).is_unicast_link_local();
                    let ipi6_ifindex = if is_link_local { info.ipi6_ifindex } else { 0 };
                    local = Some(LocalAddress::V6(in6_pktinfo { ipi6_ifindex, ..info }));
                }
                ControlMessageOwned::RxqOvfl(count) => kernel_drops = count,
                _ => {}
            }
        }
        let peer = message.address.and_then(|address| {
            let v4 = address.as_sockaddr_in().map(|address| SocketAddr::from(*address));
            v4.or_else(|| address.as_sockaddr_in6().map(|address| SocketAddr::from(*address)))
        });
        let peer = peer.ok_or_else(|| io::Error::other("a datagram has no sender address"))?;
        let length = message.bytes;
        let data = Bytes::copy_from_slice(&buffer[..length]);
        Ok(Some(Datagram { data, route: Route { peer, local }, kernel_drops }))
    }

    /// Sends a reply without blocking. A failure is only logged, because the sender repeats its request.
    pub(crate) fn reply(&self, route: &Route, data: &[u8]) {
        let control = route.local.as_ref().map(|local| match local {
            LocalAddress::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            LocalAddress::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        });
        let (parts, peer) = ([IoSlice::new(data)], SockaddrStorage::from(route.peer));
        let sent =
            sendmsg(self.0.as_raw_fd(), &parts, control.as_slice(), MsgFlags::MSG_DONTWAIT, Some(&peer));
        if let Err(error) = sent {
            tracing::debug!(%error, peer = %route.peer, "cannot send a reply");
        }
    }
}
