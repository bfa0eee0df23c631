//! Lists the SNMP objects that a scan reads, and decodes them. Performs no I/O.

use crate::SnmpInfo;
use crate::host::{MibData, Neighbour};
use elpis_probe::SnmpColumn;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The `system` group.
pub(crate) const SYSTEM: &str = "1.3.6.1.2.1.1";
const IP_FORWARDING: &str = "1.3.6.1.2.1.4.1";
/// `ipAdEntIfIndex`, indexed by an IPv4 address.
const IPV4_ADDRESSES: &str = "1.3.6.1.2.1.4.20.1.2";
/// `ipAddressType`, indexed by a typed address.
const IP_ADDRESSES: &str = "1.3.6.1.2.1.4.34.1.4";
/// `ipRouteNextHop`, of which the default route is the first row.
const ROUTE_NEXT_HOP: &str = "1.3.6.1.2.1.4.21.1.7";
/// `ipCidrRouteNextHop` for 0.0.0.0/0.
const CIDR_DEFAULT_ROUTES: &str = "1.3.6.1.2.1.4.24.4.1.4.0.0.0.0.0.0.0.0";
/// `inetCidrRouteIfIndex` for 0.0.0.0/0 and for ::/0. The index continues with the policy and the next hop.
const INET_DEFAULT_ROUTES: [&str; 2] =
    ["1.3.6.1.2.1.4.24.7.1.7.1.4.0.0.0.0.0", "1.3.6.1.2.1.4.24.7.1.7.2.16.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0"];
/// `dot1dBaseBridgeAddress`.
const BRIDGE_ADDRESS: &str = "1.3.6.1.2.1.17.1.1";
const UPS_MIB: &str = "1.3.6.1.2.1.33.1";
const PRINTER_MIB: &str = "1.3.6.1.2.1.43";
/// `vrrpAssoIpAddrRowStatus`, indexed by the interface, the virtual router and its address.
const VRRP_ADDRESSES: &str = "1.3.6.1.2.1.68.1.4.1.2";
/// `cHsrpGrpVirtualIpAddr`.
const HSRP_ADDRESSES: &str = "1.3.6.1.4.1.9.9.106.1.2.1.1.11";
const LLDP_LOCAL_CHASSIS: &str = "1.0.8802.1.1.2.1.3.2";
const LLDP_REMOTE_CHASSIS: &str = "1.0.8802.1.1.2.1.4.1.1.5";
const LLDP_REMOTE_NAME: &str = "1.0.8802.1.1.2.1.4.1.1.9";
/// `lldpRemManAddrIfSubtype`, indexed by the three numbers of the neighbour's row and a typed address.
const LLDP_REMOTE_ADDRESSES: &str = "1.0.8802.1.1.2.1.4.2.1.3";

/// Maximum number of rows to read from a table.
const MAX_ROWS: u32 = 1024;

/// The OIDs to walk, most important first, each with the maximum number of objects.
pub(crate) const WALKS: [(&str, u32); 17] = [
    (SYSTEM, 7),
    (IPV4_ADDRESSES, MAX_ROWS),
    (LLDP_LOCAL_CHASSIS, 1),
    (BRIDGE_ADDRESS, 1),
    (IP_FORWARDING, 1),
    (UPS_MIB, 1),
    (PRINTER_MIB, 1),
    (IP_ADDRESSES, MAX_ROWS),
    (VRRP_ADDRESSES, MAX_ROWS),
    (HSRP_ADDRESSES, MAX_ROWS),
    (ROUTE_NEXT_HOP, 1),
    (CIDR_DEFAULT_ROUTES, 4),
    (INET_DEFAULT_ROUTES[0], 4),
    (INET_DEFAULT_ROUTES[1], 4),
    (LLDP_REMOTE_CHASSIS, MAX_ROWS),
    (LLDP_REMOTE_NAME, MAX_ROWS),
    (LLDP_REMOTE_ADDRESSES, MAX_ROWS),
];

/// The results of [`WALKS`], by OID.
#[derive(Default)]
pub(crate) struct Columns(pub(crate) BTreeMap<&'static str, SnmpColumn>);

impl Columns {
    fn rows(&self, root: &str) -> impl Iterator<Item = (&[u32], &str)> + use<'_> {
        self.0.get(root).into_iter().flatten().map(|(index, value)| (index.as_slice(), value.as_str()))
    }

    fn value(&self, root: &str, index: &[u32]) -> &str {
        self.0.get(root).and_then(|column| column.get(index)).map_or("", String::as_str)
    }

    /// Fills in the `system` group, and returns the other objects.
    pub(crate) fn decode(&self, info: &mut SnmpInfo) -> MibData {
        let system = |object: u32| self.value(SYSTEM, &[object, 0]).to_owned();
        (info.sys_descr, info.sys_object_id) = (system(1), system(2));
        (info.sys_name, info.sys_location) = (system(5), system(6));
        let is_unicast = |(_, kind): &(&[u32], &str)| *kind == "1";
        let ipv4 = self.rows(IPV4_ADDRESSES).filter_map(|(index, _)| decode_address(index));
        let typed =
            self.rows(IP_ADDRESSES).filter(is_unicast).filter_map(|(index, _)| decode_typed_address(index));
        let vrrp = self.rows(VRRP_ADDRESSES).filter_map(|(index, _)| decode_address(index.get(2..)?));
        let hsrp = self.rows(HSRP_ADDRESSES).filter_map(|(_, value)| value.parse().ok());
        let chassis_id = |root| normalize_chassis_id(self.value(root, &[0]));
        MibData {
            services: system(7).parse().unwrap_or(0),
            forwards_ip: self.value(IP_FORWARDING, &[0]) == "1",
            has_bridge_mib: chassis_id(BRIDGE_ADDRESS).is_some(),
            has_ups_mib: self.rows(UPS_MIB).next().is_some(),
            has_printer_mib: self.rows(PRINTER_MIB).next().is_some(),
            chassis_id: chassis_id(LLDP_LOCAL_CHASSIS).or_else(|| chassis_id(BRIDGE_ADDRESS)),
            addresses: ipv4.chain(typed).collect(),
            virtual_addresses: vrrp.chain(hsrp).collect(),
            gateways: self.gateways(),
            neighbours: self.neighbours(),
        }
    }

    fn gateways(&self) -> Vec<IpAddr> {
        let values = self
            .rows(CIDR_DEFAULT_ROUTES)
            .map(|(_, value)| value)
            .chain([self.value(ROUTE_NEXT_HOP, &[0; 4])]);
        let indexes = INET_DEFAULT_ROUTES.iter().flat_map(|root| self.rows(root)).filter_map(|(index, _)| {
            let (policy_length, rest) = index.split_first()?;
            decode_typed_address(rest.get(*policy_length as usize..)?)
        });
        let all = values.filter_map(|value| value.parse().ok()).chain(indexes);
        all.filter(|gateway: &IpAddr| !gateway.is_unspecified()).collect()
    }

    fn neighbours(&self) -> Vec<Neighbour> {
        // The first number of an index is a time, which may change between two walks.
        let mut rows: BTreeMap<Option<&[u32]>, Neighbour> = BTreeMap::new();
        for (index, value) in self.rows(LLDP_REMOTE_CHASSIS) {
            rows.entry(index.get(1..3)).or_default().chassis_id = normalize_chassis_id(value);
        }
        for (index, value) in self.rows(LLDP_REMOTE_NAME) {
            value.clone_into(&mut rows.entry(index.get(1..3)).or_default().name);
        }
        for (index, _) in self.rows(LLDP_REMOTE_ADDRESSES) {
            rows.entry(index.get(1..3))
                .or_default()
                .addresses
                .extend(index.get(3..).and_then(decode_typed_address));
        }
        rows.remove(&None);
        rows.into_values().collect()
    }
}

fn decode_address(arcs: &[u32]) -> Option<IpAddr> {
    let bytes: Vec<u8> = arcs.iter().map(|arc| u8::try_from(*arc).ok()).collect::<Option<_>>()?;
    let ipv4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    ipv4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()
}

/// Decodes an address that follows its family and its length. Some agents omit the length.
fn decode_typed_address(arcs: &[u32]) -> Option<IpAddr> {
    match arcs {
        [1, 4, rest @ ..] | [1, rest @ ..] if rest.len() == 4 => decode_address(rest),
        [2, 16, rest @ ..] | [2, rest @ ..] if rest.len() == 16 => decode_address(rest),
        _ => None,
    }
}

/// Formats the notations of a MAC address alike. Returns `None` for a placeholder.
fn normalize_chassis_id(text: &str) -> Option<String> {
    let digits: String = text.to_lowercase().chars().filter(|c| !" :-.".contains(*c)).collect();
    if digits.chars().all(|c| c == '0') || digits.chars().all(|c| c == 'f') {
        return None;
    }
    if digits.len() == 12 && digits.chars().all(|c| c.is_ascii_hexdigit()) {
        return Some((0..12).step_by(2).map(|at| &digits[at..at + 2]).collect::<Vec<_>>().join(":"));
    }
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fixtures::ip;

    #[test]
    fn decodes_addresses_in_indexes_and_skips_malformed_rows() {
        let mut columns = Columns::default();
        for (root, index, value) in [
            (IPV4_ADDRESSES, "10.0.0.1", "1"),
            (IPV4_ADDRESSES, "10.0.0.999", "1"),
            (IP_ADDRESSES, "1.4.10.0.0.2", "1"),
            (IP_ADDRESSES, "1.10.0.0.3", "1"),
            (IP_ADDRESSES, "1.4.10.0.0.255", "3"),
            (IP_ADDRESSES, "2.16.253.0.0.0.0.0.0.0.0.0.0.0.0.0.0.1", "1"),
            (VRRP_ADDRESSES, "7.1.10.0.0.3", "1"),
            (VRRP_ADDRESSES, "7", "1"),
            (ROUTE_NEXT_HOP, "10.9.0.0", "10.0.0.7"),
            (CIDR_DEFAULT_ROUTES, "0.0.0.0.0", "0.0.0.0"),
            (INET_DEFAULT_ROUTES[0], "2.0.0.1.4.10.0.0.8", "1"),
            (INET_DEFAULT_ROUTES[0], "4294967295.1", "1"),
            (LLDP_LOCAL_CHASSIS, "0", "00 00 00 00 00 00"),
            (BRIDGE_ADDRESS, "0", "00 1A 2B 3C 4D 5E"),
            (LLDP_REMOTE_CHASSIS, "100.5.1", "001a.2b3c.4d5f"),
            (LLDP_REMOTE_NAME, "200.5.1", "core"),
            (LLDP_REMOTE_NAME, "3", "truncated"),
            (LLDP_REMOTE_ADDRESSES, "200.5.1.1.4.10.0.0.9", "2"),
        ] {
            let index = index.split('.').map(|arc| arc.parse().unwrap()).collect();
            columns.0.entry(root).or_default().insert(index, value.to_owned());
        }
        let mib = columns.decode(&mut SnmpInfo::default());
        assert_eq!(mib.addresses, [ip(1), ip(2), ip(3), "fd00::1".parse().unwrap()].into());
        assert_eq!((mib.virtual_addresses, mib.gateways), ([ip(3)].into(), vec![ip(8)]));
        assert_eq!(mib.chassis_id.unwrap(), "00:1a:2b:3c:4d:5e");
        let chassis_id = Some("00:1a:2b:3c:4d:5f".to_owned());
        assert_eq!(mib.neighbours, [Neighbour { chassis_id, name: "core".into(), addresses: vec![ip(9)] }]);
    }
}
