//! The list of clients that may call the API.

use elpis_monitor::alert::name_list::matches_wildcard;
use elpis_monitor::setting::check_length;
use std::net::IpAddr;

const MAX_LIST_CHARS: usize = 8_000;

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c: char| c == ',' || c == ';' || c.is_whitespace()).filter(|entry| !entry.is_empty())
}

/// Returns an address as a number, and its length in bits.
fn bits(address: IpAddr) -> (u128, u32) {
    match address.to_canonical() {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

/// Returns whether an entry includes a client, or `None` if it is invalid.
fn includes(entry: &str, client: IpAddr) -> Option<bool> {
    if entry.contains('*') {
        let is_valid = entry.chars().all(|c| c.is_ascii_digit() || c == '.' || c == '*');
        return is_valid.then(|| matches_wildcard(entry, &client.to_canonical().to_string()));
    }
    let (address, prefix) =
        entry.split_once('/').map_or((entry, None), |(address, prefix)| (address, Some(prefix)));
    let ((network, length), (client, client_length)) = (bits(address.parse().ok()?), bits(client));
    let host_bits = length.checked_sub(prefix.map_or(Ok(length), str::parse).ok()?)?;
    Some(length == client_length && (network ^ client).checked_shr(host_bits).unwrap_or(0) == 0)
}

/// Validates a list, and returns it with commas as separators.
pub(super) fn parse(list: &str) -> Result<String, String> {
    match entries(list).find(|entry| includes(entry, IpAddr::from([0_u8; 4])).is_none()) {
        Some(entry) => Err(format!(
            "{entry:?} is not an IP address or network; write it like 10.0.0.5, 10.1.0.0/16 or 10.1.*"
        )),
        None => check_length(&entries(list).collect::<Vec<_>>().join(", "), MAX_LIST_CHARS),
    }
}

pub(super) fn contains(list: &str, client: IpAddr) -> bool {
    entries(list).any(|entry| includes(entry, client) == Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_addresses_networks_and_wildcards() {
        let list = parse("10.0.0.5;10.1.*\r\n10.2.0.0/16 2001:db8::/32").unwrap();
        assert_eq!(list, "10.0.0.5, 10.1.*, 10.2.0.0/16, 2001:db8::/32");
        for client in ["10.0.0.5", "::ffff:10.1.2.3", "10.2.255.1", "2001:db8::1"] {
            assert!(contains(&list, client.parse().unwrap()), "{client}");
        }
        for client in ["10.0.0.50", "10.10.2.3", "110.1.2.3", "10.3.0.1", "::a00:5"] {
            assert!(!contains(&list, client.parse().unwrap()), "{client}");
        }
        for entry in ["host", "*.example.org", "10.0.0.0/33", "10.0.0.0/"] {
            assert!(parse(entry).is_err(), "{entry}");
        }
    }
}
