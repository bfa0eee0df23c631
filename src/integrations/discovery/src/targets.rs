//! Parses the address ranges of a scan. Performs no I/O.

use elpis_monitor::format::ellipsize;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Maximum number of addresses in the ranges of one scan, before exclusions.
pub const MAX_ADDRESSES: usize = 65_536;
/// Maximum length of a list of ranges or ports.
const MAX_LIST_BYTES: usize = 60_000;

/// The reason why a list of ranges or ports was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InputError(pub(crate) String);

/// The addresses that a scan may contact: its ranges minus its exclusions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Targets(Vec<IpAddr>);

impl Targets {
    /// Parses two lists of networks (`10.0.0.0/24`), addresses and ranges (`10.0.0.5-10.0.0.20` or `10.0.0.5-20`).
    /// A network's own address and its broadcast address are left out.
    ///
    /// # Errors
    /// If an entry is invalid or cannot be scanned, if there are more than [`MAX_ADDRESSES`] addresses, or none.
    pub fn parse(networks: &str, exclusions: &str) -> Result<Targets, InputError> {
        let included = merge_overlapping(parse_list(networks, true)?);
        if included.is_empty() {
            return Err(InputError("there is no network to scan; enter one such as 192.168.1.0/24".into()));
        }
        let count = included.iter().fold(0_u128, |sum, range| sum.saturating_add(range.len()));
        if count > MAX_ADDRESSES as u128 {
            return Err(InputError(format!(
                "the networks have {count} addresses, and the limit is {MAX_ADDRESSES} (an IPv4 /16 or an IPv6 \
                 /112); enter smaller networks, or split them across several tasks"
            )));
        }
        let excluded = merge_overlapping(parse_list(exclusions, false)?);
        let is_excluded = |address: &IpAddr| {
            let index = excluded.partition_point(|range| range.last < *address);
            excluded.get(index).is_some_and(|range| range.first <= *address)
        };
        let addresses: Vec<IpAddr> =
            included.iter().flat_map(Range::addresses).filter(|address| !is_excluded(address)).collect();
        if let Some((address, kind)) = addresses.iter().find_map(|one| Some((one, unscannable_kind(*one)?))) {
            return Err(InputError(format!(
                "{address} is {kind} and cannot be scanned; remove or exclude it"
            )));
        }
        if addresses.is_empty() {
            return Err(InputError("the exclusions cover every address; remove some of them".into()));
        }
        Ok(Targets(addresses))
    }

    /// Returns the addresses in ascending order. There is at least one.
    pub fn addresses(&self) -> &[IpAddr] {
        &self.0
    }

    /// Returns those that meet a condition, as inclusive ranges.
    pub(crate) fn ranges(&self, mut is_selected: impl FnMut(IpAddr) -> bool) -> Vec<(IpAddr, IpAddr)> {
        let selected = Vec::from_iter(self.0.iter().copied().filter(|address| is_selected(*address)));
        let is_next =
            |a: &IpAddr, b: &IpAddr| a.is_ipv4() == b.is_ipv4() && to_number(*b) - to_number(*a) == 1;
        selected.chunk_by(is_next).map(|run| (run[0], run[run.len() - 1])).collect()
    }

    /// Undoes [`Targets::ranges`].
    pub(crate) fn from_ranges(ranges: &[(IpAddr, IpAddr)]) -> Targets {
        let addresses = ranges.iter().flat_map(|&(first, last)| {
            (to_number(first)..=to_number(last)).map(move |number| from_number(number, first))
        });
        Targets(addresses.take(MAX_ADDRESSES).collect())
    }

    /// Returns whether the address may be contacted.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.binary_search(&address).is_ok()
    }
}

/// An inclusive range within one address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Range {
    first: IpAddr,
    last: IpAddr,
}

impl Range {
    fn len(&self) -> u128 {
        (to_number(self.last) - to_number(self.first)).saturating_add(1)
    }

    fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        (to_number(self.first)..=to_number(self.last)).map(|number| from_number(number, self.first))
    }
}

fn to_number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

fn from_number(number: u128, family: IpAddr) -> IpAddr {
    match u32::try_from(number) {
        Ok(bits) if family.is_ipv4() => Ipv4Addr::from_bits(bits).into(),
        _ => Ipv6Addr::from_bits(number).into(),
    }
}

fn unscannable_kind(address: IpAddr) -> Option<&'static str> {
    match address {
        _ if address.is_multicast() => Some("a multicast address"),
        _ if address.is_unspecified() => Some("not a host address"),
        IpAddr::V4(v4) if v4.octets()[0] == 0 => Some("not a host address"),
        IpAddr::V4(v4) if v4.is_broadcast() => Some("the broadcast address"),
        IpAddr::V6(v6) if v6.is_unicast_link_local() => Some("a link-local address"),
        IpAddr::V6(v6) if v6.to_ipv4_mapped().is_some() => Some("an IPv4-mapped address"),
        _ => None,
    }
}

/// Splits a list at commas, semicolons and white space. White space around a dash belongs to its range.
pub(crate) fn split_list(text: &str) -> Result<Vec<String>, InputError> {
    if text.len() > MAX_LIST_BYTES {
        return Err(InputError(format!(
            "the list is longer than {MAX_LIST_BYTES} bytes; use ranges to shorten it"
        )));
    }
    let joined = text.split(['-', '–']).map(str::trim).collect::<Vec<_>>().join("-");
    let entries = joined.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';'));
    Ok(entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect())
}

fn parse_list(text: &str, hosts_only: bool) -> Result<Vec<Range>, InputError> {
    let parse = |entry: &String| {
        let (shown, refuse) = (ellipsize(entry, 100), |why| Err(InputError(why)));
        match parse_entry(entry, hosts_only).map(|(first, last)| (first.to_canonical(), last.to_canonical()))
        {
            None => refuse(format!(
                "{shown:?} is not a network, address or range; write it like 10.0.0.0/24, 10.0.0.5 or 10.0.0.5-10.0.0.20"
            )),
            Some((first, last)) if first.is_ipv4() != last.is_ipv4() => {
                refuse(format!("{shown:?} mixes IPv4 and IPv6; enter a separate range for each"))
            }
            Some((first, last)) if first > last => {
                refuse(format!("{shown:?} ends before it starts; put the lower address first"))
            }
            Some((first, last)) => Ok(Range { first, last }),
        }
    };
    split_list(text)?.iter().map(parse).collect()
}

/// Returns the first and last address of an entry.
fn parse_entry(entry: &str, hosts_only: bool) -> Option<(IpAddr, IpAddr)> {
    if let Some((address, prefix)) = entry.split_once('/') {
        let address: IpAddr = address.parse().ok()?;
        let network = match prefix.parse::<Ipv4Addr>() {
            Ok(mask) if address.is_ipv4() => IpNet::with_netmask(address, mask.into()).ok()?,
            _ => IpNet::new(address, prefix.parse().ok()?).ok()?,
        };
        // IPv6 has no broadcast address, and the first address of a subnet reaches its routers.
        let margin = u128::from(hosts_only && network.max_prefix_len() - network.prefix_len() > 1);
        let first = to_number(network.network()) + margin;
        let last = to_number(network.broadcast()) - if address.is_ipv4() { margin } else { 0 };
        return Some((from_number(first, address), from_number(last, address)));
    }
    let (first, last) = entry.split_once('-').unwrap_or((entry, entry));
    match (first.parse().ok()?, last.parse::<u8>()) {
        (IpAddr::V4(first), Ok(octet)) => {
            let [a, b, c, _] = first.octets();
            Some((first.into(), [a, b, c, octet].into()))
        }
        (first, _) => Some((first, last.parse().ok()?)),
    }
}

fn merge_overlapping(mut ranges: Vec<Range>) -> Vec<Range> {
    ranges.sort_unstable();
    ranges.dedup_by(|next, merged| {
        let overlaps = next.first <= merged.last;
        if overlaps {
            merged.last = merged.last.max(next.last);
        }
        overlaps
    });
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn accepts_the_usual_notations() {
        for (networks, exclusions, count, first, last) in [
            ("10.0.0.77/24", "", 254, "10.0.0.1", "10.0.0.254"),
            ("10.0.0.0/255.255.255.252", "", 2, "10.0.0.1", "10.0.0.2"),
            ("10.0.0.0/31;10.0.0.255/32", "", 3, "10.0.0.0", "10.0.0.255"),
            (" 10.0.0.5 - 10.0.0.9,\r\n10.0.0.8–12 ", "", 8, "10.0.0.5", "10.0.0.12"),
            ("10.0.0.0/16 10.0.0.0/17 10.0.0.0 10.0.255.255", "", 65_536, "10.0.0.0", "10.0.255.255"),
            ("10.0.0.0/24", "10.0.0.128/25 ::ffff:10.0.0.1 11.0.0.0/8", 126, "10.0.0.2", "10.0.0.127"),
            ("fd00::/126 ::1 10.0.0.1", "fd00::2", 4, "10.0.0.1", "fd00::3"),
        ] {
            let Targets(all) = Targets::parse(networks, exclusions).unwrap();
            let ends = [all[0].to_string(), all[all.len() - 1].to_string()];
            assert_eq!((all.len(), ends), (count, [first, last].map(String::from)), "{networks}");
        }
    }

    #[test]
    fn refuses_with_the_reason() {
        for (networks, exclusions, reason) in [
            (" ,", "", "no network"),
            ("10.0.0.0/15", "10.1.0.0/16", "131070 addresses, and the limit is 65536"),
            ("0.0.0.0/0", "", "limit is 65536"),
            ("::/0 10.0.0.0/8", "", "limit is 65536"),
            ("223.255.255.250-224.0.0.3", "", "224.0.0.0 is a multicast"),
            ("0.0.0.0", "", "not a host address"),
            ("255.255.255.255", "", "broadcast"),
            ("fe80::1", "", "link-local"),
            ("10.0.0.9-5", "", "ends before it starts"),
            ("10.0.0.1-fd00::1", "", "mixes"),
            ("10.0.0.0/33", "", "not a network"),
            ("010.0.0.1", "", "not a network"),
            ("10.0.0.0/24", "printer", "\"printer\" is not a network"),
            ("10.0.0.0/24", "10.0.0.0/8", "cover every address"),
        ] {
            let error = Targets::parse(networks, exclusions).unwrap_err().to_string();
            assert!(error.contains(reason), "{networks}: {error}");
        }
    }

    proptest! {
        #[test]
        fn contains_exactly_the_ranges_minus_the_exclusions(
            included in prop::collection::vec(any::<(u8, u8)>(), 1..4),
            excluded in prop::collection::vec(any::<(u8, u8)>(), 0..4),
        ) {
            let text = |ranges: &[(u8, u8)]| {
                ranges.iter().map(|(a, b)| format!("10.0.0.{}-{}", a.min(b), a.max(b))).collect::<Vec<_>>().join(",")
            };
            let covers = |ranges: &[(u8, u8)], n: &u8| ranges.iter().any(|(a, b)| a.min(b) <= n && n <= a.max(b));
            let octets = (0..=255).filter(|n| covers(&included, n) && !covers(&excluded, n));
            let expected: Vec<IpAddr> = octets.map(|n| [10, 0, 0, n].into()).collect();
            let actual = Targets::parse(&text(&included), &text(&excluded)).map(|targets| targets.0);
            prop_assert_eq!(actual.unwrap_or_default(), expected);
        }
    }
}
