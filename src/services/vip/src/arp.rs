//! The subset of ARP for IPv4 over Ethernet that a virtual IP needs (RFC 826, RFC 5227). Performs no I/O.

use std::net::Ipv4Addr;

/// A MAC address.
pub(crate) type Mac = [u8; 6];

const FRAME_LEN: usize = 42;
const BROADCAST_MAC: Mac = [0xFF; 6];
const REQUEST: u8 = 1;
const REPLY: u8 = 2;

/// Builds an ARP probe for the address. Its sender IP address is 0.0.0.0, so it changes no ARP cache.
pub(crate) fn probe(mac: Mac, address: Ipv4Addr) -> [u8; FRAME_LEN] {
    frame(REQUEST, mac, Ipv4Addr::UNSPECIFIED, [0; 6], address)
}

/// Builds gratuitous ARP for the address, as both a request and a reply, because hosts learn from either.
pub(crate) fn announcements(mac: Mac, address: Ipv4Addr) -> [[u8; FRAME_LEN]; 2] {
    [frame(REQUEST, mac, address, [0; 6], address), frame(REPLY, mac, address, BROADCAST_MAC, address)]
}

fn frame(operation: u8, mac: Mac, sender: Ipv4Addr, target_mac: Mac, target: Ipv4Addr) -> [u8; FRAME_LEN] {
    let mut frame = [0; FRAME_LEN];
    frame[..6].copy_from_slice(&BROADCAST_MAC);
    frame[6..12].copy_from_slice(&mac);
    // EtherType ARP, then the hardware and protocol types (Ethernet, IPv4) and their address lengths.
    frame[12..21].copy_from_slice(&[0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0]);
    frame[21] = operation;
    frame[22..28].copy_from_slice(&mac);
    frame[28..32].copy_from_slice(&sender.octets());
    frame[32..38].copy_from_slice(&target_mac);
    frame[38..].copy_from_slice(&target.octets());
    frame
}

/// Returns the IP and MAC address that the sender of an ARP packet claims. Returns `None` for probes and
/// other frames.
pub(crate) fn parse_claim(frame: &[u8]) -> Option<(Ipv4Addr, Mac)> {
    let frame: &[u8; FRAME_LEN] = frame.get(..FRAME_LEN)?.try_into().ok()?;
    let (mac, [a, b, c, d]): (Mac, [u8; 4]) =
        (frame[22..28].try_into().ok()?, frame[28..32].try_into().ok()?);
    let is_arp = frame[12..21] == [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0];
    let address = Ipv4Addr::new(a, b, c, d);
    (is_arp && !address.is_unspecified()).then_some((address, mac))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: Mac = [2, 0, 0, 0, 0, 7];
    const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 50);

    #[test]
    fn announcements_claim_the_address_but_probes_do_not() {
        for frame in announcements(MAC, ADDRESS) {
            assert_eq!(parse_claim(&frame), Some((ADDRESS, MAC)));
        }
        let request = probe(MAC, ADDRESS);
        assert_eq!(parse_claim(&request), None);
        assert_eq!(request[38..], ADDRESS.octets());
        let mut other = announcements(MAC, ADDRESS)[0];
        other[13] = 0;
        assert_eq!(parse_claim(&other), None, "not an ARP frame");
        assert_eq!(parse_claim(&other[..41]), None, "truncated frame");
        assert_eq!(parse_claim(&[]), None);
    }
}
