//! This machine's network interfaces and their IP addresses.

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use std::net::{IpAddr, Ipv4Addr};

/// Returns the interface name and IP address of each non-loopback interface that is up and has a link.
pub(crate) fn all() -> std::io::Result<Vec<(String, IpAddr)>> {
    Ok(active_interfaces()?.into_iter().map(|(interface, ip)| (interface, ip.into())).collect())
}

/// Returns the IPv4 addresses of those interfaces, without their names.
pub(crate) fn addresses() -> Vec<Ipv4Addr> {
    active_interfaces().unwrap_or_default().into_iter().map(|(_, ip)| ip).collect()
}

/// Returns the name of the first wired interface in alphabetical order.
pub(crate) fn first_wired() -> Option<String> {
    let interfaces = getifaddrs().ok()?.map(|interface| interface.interface_name);
    interfaces.filter(|name| is_wired(name)).min()
}

/// Returns the first address of the first wired interface that has one, falling back to any other interface.
pub(crate) fn main_address() -> Option<Ipv4Addr> {
    let mut all = active_interfaces().unwrap_or_default();
    all.sort_by_key(|(interface, _)| (!is_wired(interface), interface.clone()));
    all.first().map(|(_, ip)| *ip)
}

fn is_wired(interface: &str) -> bool {
    interface.starts_with("en") || interface.starts_with("eth")
}

fn active_interfaces() -> std::io::Result<Vec<(String, Ipv4Addr)>> {
    let up = InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING;
    let interfaces = getifaddrs()?;
    let name_and_ip = |interface: InterfaceAddress| {
        Some((interface.interface_name, interface.address?.as_sockaddr_in()?.ip()))
    };
    let active = interfaces
        .filter(|interface| {
            interface.flags.contains(up) && !interface.flags.contains(InterfaceFlags::IFF_LOOPBACK)
        })
        .filter_map(name_and_ip);
    Ok(active.collect())
}
