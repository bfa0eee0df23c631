//! Chooses each device's parent. Performs no I/O.
//!
//! LLDP has priority because it sees switches. Traceroute comes next because it follows the path that checks take, while a
//! default route may lead away from this node.

use crate::classify::classify;
use crate::host::{Neighbour, is_commonly_shared};
use crate::merge::MergedHost;
use crate::naming::sanitize;
use crate::unique::UniqueIndex;
use crate::{DeviceType, KnownAgent, Parent, ParentSource, ParentTarget};
use ipnet::IpNet;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::net::IpAddr;

/// The routers between this node and a device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trace {
    /// Nearest first; `None` for a router that did not respond.
    pub(crate) hops: Vec<Option<IpAddr>>,
    /// Whether the device responded, so that no hop is missing at the end.
    pub(crate) is_complete: bool,
}

impl Trace {
    fn distance(&self) -> Option<usize> {
        self.is_complete.then_some(self.hops.len())
    }
}

/// Returns the parent of each device. `traces` has one entry per device.
pub(crate) fn find_parents(
    devices: &[MergedHost],
    traces: &[Trace],
    agents: &[KnownAgent],
) -> Vec<Option<Parent>> {
    let nodes = Nodes::new(devices, agents);
    let mut forest = Forest(vec![None; devices.len()]);
    for (child, parent) in orient_lldp_links(&nodes, traces) {
        forest.attach(child, parent, ParentSource::Lldp);
    }
    for (child, hops) in fill_silent_hops(devices, traces).into_iter().enumerate() {
        for parent in hops.into_iter().rev().filter_map(|hop| nodes.by_address(hop?)) {
            forest.attach(child, parent, ParentSource::Traceroute);
        }
    }
    let distance = |node: usize| traces.get(node).and_then(Trace::distance);
    for child in 0..devices.len() {
        let is_farther = |node: &usize| distance(*node).zip(distance(child)).is_some_and(|(a, b)| a > b);
        for parent in nodes.gateways_of(child).filter(|node| !is_farther(node)) {
            forest.attach(child, parent, ParentSource::Route);
        }
    }
    let to_parent = |(node, source): (usize, ParentSource)| {
        let target = match devices.get(node) {
            Some(device) => ParentTarget::Device(device.host.address),
            None => ParentTarget::Agent(agents[node - devices.len()].id),
        };
        Parent { target, source }
    };
    forest.0.into_iter().map(|parent| parent.map(to_parent)).collect()
}

/// The possible parents, numbered: first the devices, then the agents.
struct Nodes<'a> {
    devices: &'a [MergedHost],
    count: usize,
    device_addresses: UniqueIndex<IpAddr>,
    agent_addresses: UniqueIndex<IpAddr>,
    chassis_ids: UniqueIndex<&'a str>,
    names: UniqueIndex<String>,
}

impl<'a> Nodes<'a> {
    fn new(devices: &'a [MergedHost], agents: &[KnownAgent]) -> Nodes<'a> {
        let numbered = || devices.iter().zip(0..);
        let device_addresses: UniqueIndex<IpAddr> = numbered()
            .flat_map(|(device, node)| device.addresses.iter().map(move |one| (*one, node)))
            .collect();
        let mut names: Vec<_> =
            numbered().filter_map(|(one, node)| Some((short_name(one.host.sys_name())?, node))).collect();
        let mut agent_addresses = Vec::new();
        for (agent, node) in agents.iter().zip(devices.len()..) {
            let addresses = || agent.addresses.iter().filter(|address| !is_commonly_shared(**address));
            // The agent of a scanned device is the same node.
            let node = addresses().find_map(|address| device_addresses.get(address)).unwrap_or(node);
            agent_addresses.extend(agent.addresses.iter().map(|address| (*address, node)));
            names.extend(short_name(&agent.name).map(|name| (name, node)));
        }
        Nodes {
            devices,
            count: devices.len() + agents.len(),
            device_addresses,
            agent_addresses: agent_addresses.into_iter().collect(),
            chassis_ids: numbered()
                .filter_map(|(one, node)| Some((one.host.mib.chassis_id.as_deref()?, node)))
                .collect(),
            names: names.into_iter().collect(),
        }
    }

    fn by_address(&self, address: IpAddr) -> Option<usize> {
        self.device_addresses.get(&address).or_else(|| self.agent_addresses.get(&address))
    }

    fn by_neighbour(&self, neighbour: &'a Neighbour) -> Option<usize> {
        let mut addresses = neighbour.addresses.iter().filter(|address| !is_commonly_shared(**address));
        let by_chassis = neighbour.chassis_id.as_deref().and_then(|id| self.chassis_ids.get(&id));
        by_chassis
            .or_else(|| addresses.find_map(|address| self.by_address(*address)))
            .or_else(|| self.names.get(&short_name(&neighbour.name)?))
    }

    fn gateways_of(&self, device: usize) -> impl Iterator<Item = usize> {
        self.devices[device].host.mib.gateways.iter().filter_map(|address| self.by_address(*address))
    }
}

/// Returns a name without its domain, in lower case.
fn short_name(name: &str) -> Option<String> {
    sanitize(name.split('.').next()?).map(|name| name.to_lowercase())
}

/// Returns the LLDP links as pairs of child and parent. Each connected part is traversed breadth first, starting at the
/// node that is nearest to the scanner or to the gateway.
fn orient_lldp_links(nodes: &Nodes<'_>, traces: &[Trace]) -> Vec<(usize, usize)> {
    let own_addresses: HashSet<IpAddr> = nodes.devices.iter().map(|device| device.host.source).collect();
    let own_nodes: HashSet<usize> = own_addresses.iter().filter_map(|one| nodes.by_address(*one)).collect();
    let (mut links, mut next_to_scanner) = (vec![BTreeSet::new(); nodes.count], HashSet::new());
    for (node, device) in nodes.devices.iter().enumerate() {
        for neighbour in &device.host.mib.neighbours {
            if let Some(other) = nodes.by_neighbour(neighbour).filter(|other| *other != node) {
                links[node].insert(other);
                links[other].insert(node);
            }
            if neighbour.addresses.iter().any(|address| own_addresses.contains(address)) {
                next_to_scanner.insert(node);
            }
        }
    }
    next_to_scanner.extend(own_nodes.iter().flat_map(|node| &links[*node]));
    let mut gateways: HashSet<usize> =
        (0..nodes.devices.len()).flat_map(|node| nodes.gateways_of(node)).collect();
    let mut distances: HashMap<usize, usize> =
        traces.iter().enumerate().filter_map(|(node, trace)| Some((node, trace.distance()?))).collect();
    for (distance, hop) in traces.iter().flat_map(|trace| trace.hops.iter().enumerate()) {
        if let Some(node) = hop.and_then(|address| nodes.by_address(address)) {
            gateways.insert(node);
            distances.entry(node).or_insert(distance);
        }
    }
    let types: Vec<DeviceType> = nodes.devices.iter().map(|device| classify(&device.host)).collect();
    let tier = |node: usize| match types.get(node) {
        _ if gateways.contains(&node) => Tier::Gateway,
        Some(DeviceType::Router | DeviceType::Firewall) => Tier::Router,
        Some(DeviceType::Switch) => Tier::Switch,
        None | Some(DeviceType::Host) if links[node].len() > 1 => Tier::Unidentified,
        _ => Tier::Endpoint,
    };
    let mut roots: Vec<usize> = (0..nodes.count).filter(|node| !links[*node].is_empty()).collect();
    roots.sort_by_cached_key(|node| {
        let distance = distances.get(node).copied().unwrap_or(usize::MAX);
        let is_remote = !next_to_scanner.contains(node);
        (tier(*node) == Tier::Endpoint, is_remote, distance, tier(*node), Reverse(links[*node].len()))
    });
    let (mut visited, mut pairs) = (vec![false; nodes.count], Vec::new());
    for root in roots {
        // A server that is connected to two switches is not the path between them, so endpoints are expanded last.
        let (mut forwarders, mut endpoints) = (VecDeque::from([root]), VecDeque::new());
        visited[root] = true;
        while let Some(parent) = forwarders.pop_front().or_else(|| endpoints.pop_front()) {
            for child in links[parent].iter().copied() {
                if !std::mem::replace(&mut visited[child], true) {
                    pairs.push((child, parent));
                    if tier(child) == Tier::Endpoint { &mut endpoints } else { &mut forwarders }
                        .push_back(child);
                }
            }
        }
    }
    pairs
}

/// How likely a node is to be the top of its part of the network, most likely first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Gateway,
    Router,
    Switch,
    Unidentified,
    Endpoint,
}

/// Returns the hops of each trace. Routers limit the rate of their responses, so a silent hop is taken from the traces of
/// the same length into the same /24 or /64, if they agree.
fn fill_silent_hops(devices: &[MergedHost], traces: &[Trace]) -> Vec<Vec<Option<IpAddr>>> {
    let key = |node: usize, position: usize| {
        let address = devices[node].host.address;
        let subnet = IpNet::new(address, if address.is_ipv4() { 24 } else { 64 }).ok()?.trunc();
        Some((subnet, traces[node].distance()?, position))
    };
    let mut seen: HashMap<_, Option<IpAddr>> = HashMap::new();
    for (node, trace) in traces.iter().enumerate() {
        for (key, hop) in trace.hops.iter().enumerate().filter_map(|(at, hop)| key(node, at).zip(*hop)) {
            let entry = seen.entry(key).or_insert(Some(hop));
            *entry = entry.filter(|other| *other == hop);
        }
    }
    let fill = |(node, trace): (usize, &Trace)| {
        trace.hops.iter().enumerate().map(|(at, hop)| hop.or_else(|| *seen.get(&key(node, at)?)?)).collect()
    };
    traces.iter().enumerate().map(fill).collect()
}

/// The parent of each device.
struct Forest(Vec<Option<(usize, ParentSource)>>);

impl Forest {
    /// Sets a parent, unless the child is an agent, already has one, or would become its own ancestor.
    fn attach(&mut self, child: usize, parent: usize, source: ParentSource) {
        let mut ancestors = std::iter::successors(Some(parent), |node| Some((*self.0.get(*node)?)?.0));
        if self.0.get(child) == Some(&None) && !ancestors.any(|node| node == child) {
            self.0[child] = Some((parent, source));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fixtures::{ip, snmp_host};
    use proptest::prelude::*;

    /// Returns a device with a `sysDescr`, LLDP neighbours and default gateways.
    fn device(octet: u8, description: &str, neighbours: &[u8], gateways: &[u8]) -> MergedHost {
        let mut host = snmp_host(octet, &format!("n{octet}.example"), &[]);
        description.clone_into(&mut host.snmp.as_mut().unwrap().sys_descr);
        let neighbour = |octet: &u8| Neighbour { addresses: vec![ip(*octet)], ..Neighbour::default() };
        host.mib.neighbours = neighbours.iter().map(neighbour).collect();
        host.mib.gateways = gateways.iter().copied().map(ip).collect();
        MergedHost { host, addresses: vec![ip(octet)] }
    }

    /// Returns a complete trace, in which 0 is a silent hop.
    fn trace(hops: &[u8]) -> Trace {
        Trace {
            hops: hops.iter().map(|octet| (*octet != 0).then(|| ip(*octet))).collect(),
            is_complete: true,
        }
    }

    fn parents(devices: &[MergedHost], traces: &[Trace], agents: &[KnownAgent]) -> Vec<String> {
        let text = |parent: Parent| match parent.target {
            ParentTarget::Device(address) => format!("{address} {:?}", parent.source).replace("10.0.0.", ""),
            ParentTarget::Agent(id) => format!("agent {id} {:?}", parent.source),
        };
        find_parents(devices, traces, agents)
            .into_iter()
            .map(|one| one.map(text).unwrap_or_default())
            .collect()
    }

    #[test]
    fn lldp_links_lead_away_from_the_scanner_or_else_the_gateway() {
        let mut devices = [
            device(1, "Linux", &[2, 5], &[]),
            device(2, "switch", &[3, 4], &[3]),
            device(3, "router", &[], &[]),
            device(4, "switch", &[], &[]),
            device(5, "switch", &[], &[]),
        ];
        devices[4].host.mib.neighbours.push(Neighbour { name: "N4".into(), ..Neighbour::default() });
        let traces = vec![trace(&[]); 5];
        assert_eq!(parents(&devices, &traces, &[]), ["2 Lldp", "3 Lldp", "", "2 Lldp", "4 Lldp"]);
        devices[3] = device(4, "switch", &[250], &[3]);
        assert_eq!(parents(&devices, &traces, &[]), ["2 Lldp", "4 Lldp", "2 Lldp", "", "4 Lldp"]);
    }

    #[test]
    fn uses_the_last_known_hop_and_then_a_gateway_that_is_not_farther_away() {
        let gateways: [&[u8]; 7] = [&[4], &[], &[], &[], &[1], &[100], &[107]];
        let devices: Vec<_> =
            (1..).zip(gateways).map(|(octet, gateways)| device(octet, "", &[], gateways)).collect();
        let traces = [&[][..], &[1, 99], &[0, 0], &[98], &[], &[], &[]].map(trace);
        let agent = |id, octets: &[u8]| KnownAgent {
            id,
            name: String::new(),
            addresses: octets.iter().copied().map(ip).collect(),
        };
        // The second agent is the last device itself.
        let agents = [agent(40, &[100]), agent(41, &[107, 7])];
        let expected = ["", "1 Traceroute", "1 Traceroute", "", "1 Route", "agent 40 Route", ""];
        assert_eq!(parents(&devices, &traces, &agents), expected);
    }

    proptest! {
        #[test]
        fn never_creates_a_cycle(
            reports in prop::collection::vec(prop::array::uniform3(prop::collection::vec(1_u8..8, 0..3)), 1..7),
        ) {
            let devices: Vec<_> = (1..).zip(&reports).map(|(octet, [lldp, routes, _])| device(octet, "", lldp, routes)).collect();
            let traces: Vec<_> = reports.iter().map(|[_, _, hops]| trace(hops)).collect();
            let parents = find_parents(&devices, &traces, &[]);
            let parent_of = |node: &usize| {
                let target = parents[*node]?.target;
                Some(devices.iter().position(|one| ParentTarget::Device(one.host.address) == target).unwrap())
            };
            for start in 0..devices.len() {
                prop_assert_eq!(std::iter::successors(Some(start), parent_of).nth(devices.len()), None);
            }
        }
    }
}
