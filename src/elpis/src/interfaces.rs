//! This machine's network interfaces and their IP addresses.

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use std::net::{IpAddr, Ipv4Addr};

/// Returns the interface name and IP address of each non-loopback interface that is up and has a link.
pub(crate) fn all() -> std::io::Result<Vec<(String, IpAddr)>> {
    Ok(with_names()?.into_iter().map(|(card, ip)| (card, ip.into())).collect())
}

/// Returns the IPv4 addresses of those interfaces, without their names.
pub(crate) fn addresses() -> Vec<Ipv4Addr> {
    with_names().unwrap_or_default().into_iter().map(|(_, ip)| ip).collect()
}

/// Returns the name of the first wired interface in alphabetical order.
pub(crate) fn first_wired() -> Option<String> {
    let cards = getifaddrs().ok()?.map(|card| card.interface_name);
    cards.filter(|name| is_wired(name)).min()
}

/// Returns the first address of the first wired interface that has one, falling back to any other interface.
pub(crate) fn main_address() -> Option<Ipv4Addr> {
    let mut all = with_names().unwrap_or_default();
    all.sort_by_key(|(card, _)| (!is_wired(card), card.clone()));
    all.first().map(|(_, ip)| *ip)
}

fn is_wired(card: &str) -> bool {
    card.starts_with("en") || card.starts_with("eth")
}

fn with_names() -> std::io::Result<Vec<(String, Ipv4Addr)>> {
    let up = InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING;
    let cards = getifaddrs()?;
    let of = |card: InterfaceAddress| Some((card.interface_name, card.address?.as_sockaddr_in()?.ip()));
    let open = cards
        .filter(|card| card.flags.contains(up) && !card.flags.contains(InterfaceFlags::IFF_LOOPBACK))
        .filter_map(of);
    Ok(open.collect())
}
