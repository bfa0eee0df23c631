//! Chooses agent names for devices. Performs no I/O.

use crate::Device;
use elpis_monitor::normalize_name;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

const MAX_NAME_BYTES: usize = 100;
/// Placeholders and factory defaults.
const USELESS_NAMES: &[&str] = &[
    "localhost",
    "localhost6",
    "ip6-localhost",
    "none",
    "null",
    "unknown",
    "default",
    "noname",
    "not-set",
    "n-a",
    "sysname",
    "hostname",
    "uninitialized",
    "switch",
    "router",
    "printer",
    "gateway",
    "linux",
    "mikrotik",
    "ubnt",
];

/// Converts a name that a device or a name server supplied to an agent name, unless it is useless as one.
pub fn sanitize(text: &str) -> Option<String> {
    let words =
        text.split(|c: char| !c.is_alphanumeric() && !"._".contains(c)).filter(|word| !word.is_empty());
    let joined = words.collect::<Vec<_>>().join("-");
    let name = truncate(&joined, MAX_NAME_BYTES).trim_matches(['.', '-', '_']);
    let lower = name.to_lowercase();
    let is_useless = USELESS_NAMES.contains(&lower.as_str())
        || lower.starts_with("localhost.")
        // The prober puts this in place of a name that is the community.
        || text.contains("[redacted]")
        || !name.chars().any(char::is_alphabetic);
    (!is_useless).then(|| name.to_owned())
}

/// Returns the name that a device has for itself or in DNS.
pub(crate) fn own_name(device: &Device) -> Option<String> {
    let sys_name = device.snmp.as_ref().and_then(|snmp| sanitize(&snmp.sys_name));
    sys_name.or_else(|| sanitize(device.dns_name.as_deref()?))
}

/// Names the devices. All that share a name get their address appended, so that no name depends on their order.
pub(crate) fn assign_names(devices: &mut [Device]) {
    let names: Vec<String> =
        devices.iter().map(|device| own_name(device).unwrap_or_else(|| device.address.to_string())).collect();
    let mut counts: HashMap<String, usize> = HashMap::new();
    names.iter().for_each(|name| *counts.entry(normalize_name(name)).or_default() += 1);
    let mut taken: HashSet<String> = counts.keys().cloned().collect();
    for (device, name) in devices.iter_mut().zip(names) {
        let is_unique = counts.get(&normalize_name(&name)) == Some(&1);
        device.name = if is_unique { name } else { disambiguate(&name, device.address, &mut taken) };
    }
}

/// Returns a variation of a name that is not in `taken`, and adds it. `taken` holds normalised names.
pub(crate) fn disambiguate(name: &str, address: IpAddr, taken: &mut HashSet<String>) -> String {
    let address = address.to_string();
    let suffixes =
        (!name.ends_with(&address)).then_some(address).into_iter().chain((2_u64..).map(|n| n.to_string()));
    let mut candidates =
        suffixes.map(|suffix| format!("{}-{suffix}", truncate(name, MAX_NAME_BYTES - 1 - suffix.len())));
    candidates.find(|candidate| taken.insert(normalize_name(candidate))).unwrap_or_default()
}

fn truncate(text: &str, max_bytes: usize) -> &str {
    let end = (0..=max_bytes.min(text.len())).rfind(|at| text.is_char_boundary(*at));
    &text[..end.unwrap_or(0)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SnmpInfo;
    use crate::host::fixtures::ip;
    use proptest::prelude::*;

    fn names(reported: &[(&str, &str)]) -> Vec<String> {
        let device = |(octet, (sys_name, dns_name)): (u8, &(&str, &str))| Device {
            address: ip(octet),
            snmp: Some(SnmpInfo { sys_name: (*sys_name).to_owned(), ..SnmpInfo::default() }),
            dns_name: Some((*dns_name).to_owned()),
            ..Device::default()
        };
        let mut devices: Vec<Device> = (1..).zip(reported).map(device).collect();
        assign_names(&mut devices);
        devices.into_iter().map(|device| device.name).collect()
    }

    #[test]
    fn prefers_sys_name_then_dns_then_the_address() {
        let reported = [
            (" Küche <b>/2\n", "a.example"),
            ("localhost.localdomain", "b.example."),
            ("(none)", "localhost"),
            ("10.0.0.3", ""),
            ("[redacted]", ""),
            ("Twin", ""),
            ("twin", ""),
        ];
        let expected =
            ["Küche-b-2", "b.example", "10.0.0.3", "10.0.0.4", "10.0.0.5", "Twin-10.0.0.6", "twin-10.0.0.7"];
        assert_eq!(names(&reported), expected);
    }

    proptest! {
        #[test]
        fn names_are_unique_and_short(reported in prop::collection::vec("a|A|a-10\\.0\\.0\\.[12]|é{48,60}|\\PC{0,9}", 1..8)) {
            let names = names(&reported.iter().map(|name| (name.as_str(), "")).collect::<Vec<_>>());
            prop_assert!(names.iter().all(|name| (1..=MAX_NAME_BYTES).contains(&name.len())));
            prop_assert_eq!(names.iter().map(|name| normalize_name(name)).collect::<HashSet<_>>().len(), names.len());
        }
    }
}
