//! This machine's Ethernet interfaces, and a raw socket for ARP.

use crate::arp::{self, Mac};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, MsgFlags, recv, sendto};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{Error, Result};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

/// The EtherType of ARP.
const ETHERTYPE: u16 = 0x0806;
/// Maximum number of packets read at a time, in case of a broadcast storm.
const MAX_PACKETS_PER_READ: usize = 4_096;

/// An interface whose subnet contains a virtual IP.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interface {
    pub(crate) index: u32,
    mac: Mac,
    link: LinkAddr,
}

/// Finds the interface whose subnet contains this address.
pub(crate) fn find_interface(address: Ipv4Addr) -> Result<Interface> {
    let all: Vec<_> =
        getifaddrs()?.filter(|entry| !entry.flags.contains(InterfaceFlags::IFF_LOOPBACK)).collect();
    let ipv4 = |part: &Option<nix::sys::socket::SockaddrStorage>| {
        part.as_ref().and_then(|part| part.as_sockaddr_in()).map(|part| part.ip())
    };
    let matching = all.iter().find(|entry| match (ipv4(&entry.address), ipv4(&entry.netmask)) {
        // A /32 address, such as a virtual IP, does not define a subnet.
        (Some(own_address), Some(mask)) if mask != Ipv4Addr::BROADCAST => {
            own_address & mask == address & mask
        }
        _ => false,
    });
    let not_found = || Error::other("no interface of this machine is in the address's subnet");
    let name = &matching.ok_or_else(not_found)?.interface_name;
    let entries = all.iter().filter(|entry| entry.interface_name == *name);
    let link = entries.filter_map(|entry| entry.address.as_ref()?.as_link_addr().copied()).next();
    let not_ethernet = || Error::other(format!("{name} is not an Ethernet interface"));
    let link = link.ok_or_else(not_ethernet)?;
    let mac = link.addr().ok_or_else(not_ethernet)?;
    let index = u32::try_from(link.ifindex()).map_err(Error::other)?;
    Ok(Interface { index, mac, link })
}

/// A raw socket for ARP on all interfaces.
pub(crate) struct ArpSocket {
    socket: Socket,
}

impl ArpSocket {
    pub(crate) fn open() -> Result<ArpSocket> {
        // The protocol is given in network byte order.
        let protocol = Protocol::from(i32::from(ETHERTYPE.to_be()));
        let socket = Socket::new(Domain::PACKET, Type::RAW, Some(protocol))?;
        socket.set_nonblocking(true)?;
        Ok(ArpSocket { socket })
    }

    /// Reads the pending ARP packets and returns the claims of other machines.
    pub(crate) fn received_claims(&self) -> Vec<(Ipv4Addr, Mac)> {
        let own_macs: Vec<Mac> = match getifaddrs() {
            Ok(all) => all.filter_map(|entry| entry.address?.as_link_addr()?.addr()).collect(),
            Err(_) => return Vec::new(),
        };
        let mut received_claims = Vec::new();
        let mut frame = [0; 64];
        for _ in 0..MAX_PACKETS_PER_READ {
            let length = match recv(self.socket.as_raw_fd(), &mut frame, MsgFlags::empty()) {
                Ok(length) => length,
                Err(nix::Error::EAGAIN) => break,
                // An interface went down, which is not fatal.
                Err(_) => continue,
            };
            received_claims.extend(
                frame.get(..length).and_then(arp::parse_claim).filter(|(_, mac)| !own_macs.contains(mac)),
            );
        }
        received_claims
    }

    /// Sends an ARP probe for the address.
    pub(crate) fn probe(&self, address: Ipv4Addr) -> Result<()> {
        let interface = find_interface(address)?;
        self.send(&interface, &arp::probe(interface.mac, address))
    }

    /// Sends gratuitous ARP for the address.
    pub(crate) fn announce(&self, address: Ipv4Addr) -> Result<()> {
        let interface = find_interface(address)?;
        for frame in arp::announcements(interface.mac, address) {
            self.send(&interface, &frame)?;
        }
        Ok(())
    }

    fn send(&self, interface: &Interface, frame: &[u8]) -> Result<()> {
        sendto(self.socket.as_raw_fd(), frame, &interface.link, MsgFlags::empty())?;
        Ok(())
    }
}
