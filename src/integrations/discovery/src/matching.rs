//! Matches scanned devices to the results of earlier scans and to existing agents. Performs no I/O.

use crate::host::is_commonly_shared;
use crate::naming::{disambiguate, own_name, sanitize};
use crate::unique::UniqueIndex;
use crate::{Device, KnownAgent, ScanResult, Targets};
use elpis_monitor::normalize_name;
use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::net::IpAddr;

/// A stored result of an earlier scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousResult {
    /// Its ID.
    pub id: u64,
    /// The device when it was last seen.
    pub device: Device,
    /// The agent that it was accepted as, if that still exists.
    pub agent: Option<u64>,
}

/// What is already known about a scanned device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceMatch {
    /// Its earlier result; `None` if it is new.
    pub previous: Option<u64>,
    /// Its agent.
    pub agent: Option<u64>,
    /// The name for a new agent, which no other agent or device has.
    pub name: String,
}

/// The differences between a scan and the earlier results. A result that appears nowhere could not be verified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    /// One entry per scanned device. No result or agent occurs twice.
    pub devices: Vec<DeviceMatch>,
    /// The results that no longer respond.
    pub gone: Vec<u64>,
    /// The results that turned out to be a further address of another device.
    pub superseded: Vec<u64>,
    /// The results whose address is no longer scanned.
    pub out_of_range: Vec<u64>,
}

/// Matches the devices of a scan of `targets` to earlier results and to agents.
pub fn match_devices(
    scan: &ScanResult,
    targets: &Targets,
    previous: &[PreviousResult],
    agents: &[KnownAgent],
) -> Matches {
    let devices = &scan.devices;
    let pairs = pair_with_previous(devices, previous);
    let mut agent_ids: Vec<Option<u64>> = pairs.iter().map(|at| previous[(*at)?].agent).collect();
    let paired: HashSet<usize> = pairs.iter().flatten().copied().collect();
    let owners = index_addresses(devices.iter());
    let unverified: HashSet<IpAddr> = scan.unverified.iter().copied().collect();
    let mut matches = Matches::default();
    for (_, result) in previous.iter().enumerate().filter(|(at, _)| !paired.contains(at)) {
        let old = &result.device;
        match owners.get(&old.address).filter(|at| !is_different_device(old, &devices[*at])) {
            Some(at) => {
                agent_ids[at] = agent_ids[at].or(result.agent);
                matches.superseded.push(result.id);
            }
            None if !targets.contains(old.address) => matches.out_of_range.push(result.id),
            None if addresses(old).any(|address| unverified.contains(&address)) => {}
            None => matches.gone.push(result.id),
        }
    }
    let mut used = HashSet::new();
    agent_ids.iter_mut().for_each(|id| *id = id.filter(|id| used.insert(*id)));
    find_agents(devices, agents, &mut agent_ids, used);

    let agent_names: HashSet<String> = agents.iter().map(|agent| normalize_name(&agent.name)).collect();
    let mut taken = agent_names.clone();
    taken.extend(devices.iter().map(|device| normalize_name(&device.name)));
    for ((device, at), agent) in devices.iter().zip(pairs).zip(agent_ids) {
        let name = match agent.is_none() && agent_names.contains(&normalize_name(&device.name)) {
            true => disambiguate(&device.name, device.address, &mut taken),
            false => device.name.clone(),
        };
        matches.devices.push(DeviceMatch { previous: at.map(|at| previous[at].id), agent, name });
    }
    matches
}

fn addresses(device: &Device) -> impl Iterator<Item = IpAddr> {
    std::iter::once(device.address).chain(device.addresses.iter().copied())
}

fn index_addresses<'a>(devices: impl Iterator<Item = &'a Device>) -> UniqueIndex<IpAddr> {
    devices.enumerate().flat_map(|(at, device)| addresses(device).map(move |address| (address, at))).collect()
}

/// Returns the position of each device's earlier result, using the strongest evidence first.
fn pair_with_previous(devices: &[Device], previous: &[PreviousResult]) -> Vec<Option<usize>> {
    let mut by_address: HashMap<IpAddr, Vec<usize>> = HashMap::new();
    for (at, result) in previous.iter().enumerate() {
        addresses(&result.device).for_each(|address| by_address.entry(address).or_default().push(at));
    }
    let same_chassis = pair_by_key(devices, previous, |device| device.chassis_id.clone());
    let same_name = pair_by_key(devices, previous, |device| {
        let model = device.snmp.as_ref().map(|snmp| snmp.sys_object_id.clone());
        Some((normalize_name(&own_name(device)?), model))
    });
    let mut candidates = Vec::new();
    for (position, new) in devices.iter().enumerate() {
        let overlapping: HashSet<usize> =
            addresses(new).filter_map(|address| by_address.get(&address)).flatten().copied().collect();
        for at in overlapping.iter().copied().chain(same_chassis[position]).chain(same_name[position]) {
            let old = &previous[at].device;
            let has_primary =
                addresses(new).any(|one| one == old.address) || addresses(old).any(|one| one == new.address);
            let is_different = is_different_device(old, new);
            let has_same_name = same_name[position] == Some(at) && !is_different;
            let evidence = [
                same_chassis[position] == Some(at),
                has_same_name && overlapping.contains(&at),
                old.address == new.address,
                has_primary && !is_different,
                has_same_name,
                overlapping.contains(&at) && !is_different && new.snmp.is_some() && old.snmp.is_some(),
            ];
            if let Some(rank) = evidence.iter().position(|holds| *holds) {
                candidates.push((rank, previous[at].agent.is_none(), position, at));
            }
        }
    }
    candidates.sort_unstable();
    let (mut pairs, mut used) = (vec![None; devices.len()], HashSet::new());
    for (_, _, position, at) in candidates {
        if pairs[position].is_none() && used.insert(at) {
            pairs[position] = Some(at);
        }
    }
    pairs
}

/// Returns, for each device, the position of the earlier result with the same key, if the key is unique on both sides.
fn pair_by_key<K: Eq + Hash>(
    devices: &[Device],
    previous: &[PreviousResult],
    key: impl Fn(&Device) -> Option<K>,
) -> Vec<Option<usize>> {
    let new: UniqueIndex<K> = devices.iter().zip(0..).filter_map(|(one, at)| Some((key(one)?, at))).collect();
    let old: UniqueIndex<K> =
        previous.iter().zip(0..).filter_map(|(one, at)| Some((key(&one.device)?, at))).collect();
    devices.iter().map(|device| key(device).and_then(|key| new.get(&key).and(old.get(&key)))).collect()
}

/// Returns whether the chassis IDs or, lacking those, both the names and the primary addresses tell two devices apart.
fn is_different_device(old: &Device, new: &Device) -> bool {
    if let Some((old_id, new_id)) = old.chassis_id.as_ref().zip(new.chassis_id.as_ref()) {
        return old_id != new_id;
    }
    let sys_name = |device: &Device| sanitize(&device.snmp.as_ref()?.sys_name);
    sys_name(old).zip(sys_name(new)).is_some_and(|(old_name, new_name)| old_name != new_name)
        && !addresses(new).any(|address| address == old.address)
        && !addresses(old).any(|address| address == new.address)
}

/// Finds agents for the devices that have none: by the primary address, by another address, and then by name. A name counts
/// only for an agent without an address, since unrelated hosts can have the same name.
fn find_agents(
    devices: &[Device],
    agents: &[KnownAgent],
    agent_ids: &mut [Option<u64>],
    mut used: HashSet<u64>,
) {
    let mut by_address: HashMap<IpAddr, Vec<&KnownAgent>> = HashMap::new();
    let mut by_name: HashMap<String, Vec<&KnownAgent>> = HashMap::new();
    for agent in agents {
        agent.addresses.iter().for_each(|address| by_address.entry(*address).or_default().push(agent));
        if agent.addresses.is_empty() {
            by_name.entry(normalize_name(&agent.name)).or_default().push(agent);
        }
    }
    for pass in 0..3 {
        for (device, agent_id) in devices.iter().zip(agent_ids.iter_mut()).filter(|(_, id)| id.is_none()) {
            let names: Vec<String> =
                [&device.name].into_iter().chain(&device.dns_name).map(|name| normalize_name(name)).collect();
            let others = addresses(device).filter(|address| !is_commonly_shared(*address));
            let lists: Vec<&Vec<&KnownAgent>> = match pass {
                0 => by_address.get(&device.address).into_iter().collect(),
                1 => others.filter_map(|address| by_address.get(&address)).collect(),
                _ => names.iter().filter_map(|name| by_name.get(name)).collect(),
            };
            // Every Docker host lists 172.17.0.1, so such an address counts only if the agent has no other.
            let is_identified = |agent: &KnownAgent| {
                pass > 0
                    || !is_commonly_shared(device.address)
                    || agent.addresses.iter().all(|one| is_commonly_shared(*one))
            };
            let free =
                lists.into_iter().flatten().filter(|agent| !used.contains(&agent.id) && is_identified(agent));
            *agent_id = free
                .min_by_key(|agent| (!names.contains(&normalize_name(&agent.name)), agent.id))
                .map(|agent| agent.id);
            used.extend(*agent_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SnmpInfo;
    use crate::host::fixtures::ip;
    use proptest::prelude::*;

    /// Returns a device with these addresses. Without a name, it has no SNMP.
    fn device(octets: &[u8], name: &str, chassis_id: &str) -> Device {
        Device {
            address: ip(octets[0]),
            addresses: octets.iter().copied().map(ip).collect(),
            name: if name.is_empty() { ip(octets[0]).to_string() } else { name.to_owned() },
            snmp: (!name.is_empty()).then(|| SnmpInfo { sys_name: name.to_owned(), ..SnmpInfo::default() }),
            chassis_id: (!chassis_id.is_empty()).then(|| chassis_id.to_owned()),
            ..Device::default()
        }
    }

    /// Matches a scan in which 10.0.0.99 is unverified. Result N was accepted as agent 100 + N.
    fn run(old: &[Device], new: &[Device], agents: &[KnownAgent]) -> Matches {
        let result = |(id, device): (u64, &Device)| PreviousResult {
            id,
            device: device.clone(),
            agent: Some(100 + id),
        };
        let scan = ScanResult { devices: new.to_vec(), unverified: vec![ip(99)], ..ScanResult::default() };
        let targets = Targets::parse("10.0.0.0-99", "").unwrap();
        match_devices(&scan, &targets, &(0..).zip(old).map(result).collect::<Vec<_>>(), agents)
    }

    #[test]
    fn follows_devices_through_changes() {
        let cases = [
            ("swapped addresses", device(&[1], "a", "A"), device(&[2], "x", "A"), true),
            ("swapped addresses", device(&[2], "b", "B"), device(&[1], "y", "B"), true),
            ("new name and primary address", device(&[3, 4], "c", ""), device(&[4], "z", ""), true),
            ("new address", device(&[5], "d", ""), device(&[6], "d", ""), true),
            ("SNMP failed", device(&[7, 8], "e", "E"), device(&[7], "", ""), true),
            ("replaced hardware", device(&[9], "f", "F"), device(&[9], "f", "G"), true),
            ("same name, other chassis", device(&[10], "g", "H"), device(&[11], "g", "I"), false),
            ("moved virtual address", device(&[12, 20], "h", ""), device(&[13, 20], "i", ""), false),
            ("ambiguous name", device(&[14], "twin", ""), device(&[15], "twin", ""), false),
            ("ambiguous name", device(&[16], "twin", ""), device(&[16], "twin", ""), true),
        ];
        let (old, new): (Vec<_>, Vec<_>) = cases.iter().map(|case| (case.1.clone(), case.2.clone())).unzip();
        let matches = run(&old, &new, &[]);
        for ((id, (case, .., is_same)), found) in (0..).zip(&cases).zip(&matches.devices) {
            assert_eq!(
                (found.previous, found.agent),
                (is_same.then_some(id), is_same.then_some(100 + id)),
                "{case}"
            );
        }
        assert_eq!(matches.gone, [6, 7, 8]);
    }

    #[test]
    fn only_a_verified_absence_is_gone() {
        let old = [1, 2, 3, 99, 200].map(|octet| device(&[octet], "", ""));
        let matches = run(&old, &[device(&[2, 1], "r", "")], &[]);
        assert_eq!(matches.devices[0].previous, Some(1));
        assert_eq!((matches.superseded, matches.gone, matches.out_of_range), (vec![0], vec![2], vec![4]));
    }

    #[test]
    fn finds_existing_agents_and_avoids_their_names() {
        let known = [("shop", &[1][..]), ("web", &[1]), ("far", &[200]), ("DB", &[]), ("mail", &[201])];
        let agent = |(id, (name, octets)): (u64, (&str, &[u8]))| KnownAgent {
            id,
            name: name.to_owned(),
            addresses: octets.iter().copied().map(ip).collect(),
        };
        let new = [
            device(&[1], "web", ""),
            device(&[2, 200], "r", ""),
            device(&[3], "db", ""),
            device(&[4], "Mail", ""),
        ];
        let found = run(&[], &new, &(0..).zip(known).map(agent).collect::<Vec<_>>()).devices;
        assert_eq!(found.iter().map(|one| one.agent).collect::<Vec<_>>(), [Some(1), Some(2), Some(3), None]);
        assert_eq!(found[3].name, "Mail-10.0.0.4");
    }

    proptest! {
        #[test]
        fn an_unchanged_network_has_nothing_new_or_gone(observed in prop::collection::vec(("[ab]?", "[AB]?"), 0..8)) {
            let devices: Vec<_> = (1..).zip(&observed).map(|(n, (name, chassis))| device(&[n, n + 50], name, chassis)).collect();
            let matches = run(&devices, &devices, &[]);
            prop_assert!((0..).zip(&matches.devices).all(|(id, found)| found.previous == Some(id)));
            prop_assert!(matches.gone.is_empty() && matches.superseded.is_empty());
        }
    }
}
