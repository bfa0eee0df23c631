//! Encodes ICMP echo requests and decodes echo replies. Performs no I/O.

/// The fields of a request that its reply must echo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Echo {
    pub(super) id: u16,
    pub(super) sequence: u16,
    /// Distinguishes a reply to this request from a late reply to an earlier one with the same ID and
    /// sequence number.
    pub(super) token: u64,
}

/// Size of an echo request, in bytes.
pub(super) const PACKET_BYTES: usize = 8 + 8 + 40;

/// Encodes an echo request. The kernel computes the ICMPv6 checksum, because it covers the IP addresses.
pub(super) fn encode_request(echo: Echo, v6: bool) -> [u8; PACKET_BYTES] {
    let mut packet = [0x45_u8; PACKET_BYTES];
    packet[0] = if v6 { 128 } else { 8 };
    packet[1..4].fill(0);
    packet[4..6].copy_from_slice(&echo.id.to_be_bytes());
    packet[6..8].copy_from_slice(&echo.sequence.to_be_bytes());
    packet[8..16].copy_from_slice(&echo.token.to_be_bytes());
    if !v6 {
        let sum = checksum(&packet);
        packet[2..4].copy_from_slice(&sum.to_be_bytes());
    }
    packet
}

/// Decodes a received packet, or returns `None` if it is not an echo reply. Set `has_ip_header` for raw
/// sockets, which also deliver the IPv4 header.
pub(super) fn decode_reply(packet: &[u8], v6: bool, has_ip_header: bool) -> Option<Echo> {
    let packet = if has_ip_header && !v6 {
        let first = *packet.first()?;
        if first >> 4 != 4 {
            return None;
        }
        packet.get(usize::from(first & 0x0f) * 4..)?
    } else {
        packet
    };
    let head = packet.get(..16)?;
    let kind = if v6 { 129 } else { 0 };
    if head[0] != kind || head[1] != 0 {
        return None;
    }
    let read_u16 = |offset: usize| u16::from_be_bytes([head[offset], head[offset + 1]]);
    let mut token = [0; 8];
    token.copy_from_slice(&head[8..16]);
    Some(Echo { id: read_u16(4), sequence: read_u16(6), token: u64::from_be_bytes(token) })
}

fn checksum(bytes: &[u8]) -> u16 {
    let mut sum: u32 = 0;
    for pair in bytes.chunks(2) {
        sum += u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
    }
    while sum > 0xffff {
        sum = (sum >> 16) + (sum & 0xffff);
    }
    #[allow(clippy::cast_possible_truncation)] // folded to 16 bits above
    let sum = sum as u16;
    !sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ECHO: Echo = Echo { id: 0x1234, sequence: 7, token: 0xdead_beef };

    #[test]
    fn request_has_valid_checksum_and_is_not_a_reply() {
        let packet = encode_request(ECHO, false);
        assert_eq!(checksum(&packet), 0);
        assert_eq!(decode_reply(&packet, false, false), None);
    }

    #[test]
    fn decodes_reply_with_and_without_ip_header() {
        let mut packet = encode_request(ECHO, false).to_vec();
        packet[0] = 0;
        assert_eq!(decode_reply(&packet, false, false), Some(ECHO));
        let mut with_header = vec![0_u8; 24];
        with_header[0] = 0x46; // 24-byte header, whose options must be skipped
        with_header.extend_from_slice(&packet);
        assert_eq!(decode_reply(&with_header, false, true), Some(ECHO));
        packet[0] = 129;
        assert_eq!(decode_reply(&packet, true, true), Some(ECHO));
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64), v6: bool, has_ip_header: bool) {
            let _ = decode_reply(&bytes, v6, has_ip_header);
        }
    }
}
