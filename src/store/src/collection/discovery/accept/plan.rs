//! Decides which accepted hosts need an agent, and which agents get a parent. Performs no I/O.

use crate::collection::discovery::{Host, HostState, KnownAgent};
use elpis_monitor::AgentId;
use elpis_monitor::self_monitoring::is_built_in;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

/// The number of ancestors that the cycle check follows. A deeper hierarchy counts as a cycle.
const MAX_DEPTH: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    /// The hosts that need an agent, each with an unused name.
    pub(super) named: Vec<(&'a Host, String)>,
    /// The IDs of the hosts that have got an agent since the scan, with that agent.
    pub(super) existing: Vec<(u32, AgentId)>,
}

/// Plans the acceptance of the `selected` ones among a task's hosts. `reserved` are names that no new agent may have.
pub(super) fn match_hosts<'a>(
    hosts: &'a [Host],
    selected: &[u32],
    agents: &[KnownAgent],
    reserved: &[String],
) -> Plan<'a> {
    let mut used: HashSet<AgentId> = hosts.iter().filter_map(|host| Some(host.agent.as_ref()?.0)).collect();
    let (mut by_address, mut by_name) = (HashMap::<IpAddr, AgentId>::new(), HashMap::new());
    for agent in agents.iter().filter(|agent| !used.contains(&agent.id) && !is_built_in(&agent.name)) {
        by_address.extend(agent.addresses.iter().map(|address| (*address, agent.id)));
        // An agent with the same name but another address is a different device.
        by_name.extend(agent.addresses.is_empty().then(|| (agent.name.to_lowercase(), agent.id)));
    }
    let names = agents.iter().map(|agent| &agent.name).chain(reserved);
    let mut taken: HashSet<String> = names.map(|name| name.to_lowercase()).collect();
    let selected: HashSet<u32> = selected.iter().copied().collect();
    let mut plan = Plan::default();
    for host in hosts.iter().filter(|host| selected.contains(&host.id)) {
        if host.is_gone || !matches!(host.state, HostState::New | HostState::Ignored) {
            continue;
        }
        let (name, address) = (&host.summary.name, host.summary.address());
        let by_any_address = host.summary.addresses.iter().filter_map(|address| by_address.get(address));
        if let Some(agent) =
            by_any_address.chain(by_name.get(&name.to_lowercase())).find(|id| used.insert(**id))
        {
            plan.existing.push((host.id, *agent));
            continue;
        }
        let numbered = (2..=taken.len() + 2).map(|number| format!("{name}-{address}-{number}"));
        let mut candidates = [name.clone(), format!("{name}-{address}")].into_iter().chain(numbered);
        let unused = candidates.find(|name| !is_built_in(name) && taken.insert(name.to_lowercase()));
        plan.named.extend(unused.map(|name| (host, name)));
    }
    plan
}

/// Returns pairs of child and parent, of which at least one has just been `created`. Only agents that the task created and
/// that have no parent get one.
pub(super) fn parent_links<'a>(
    hosts: &[Host],
    agents: &'a [KnownAgent],
    created: &BTreeSet<AgentId>,
) -> Vec<(&'a KnownAgent, &'a KnownAgent)> {
    let by_id: HashMap<AgentId, &KnownAgent> = agents.iter().map(|agent| (agent.id, agent)).collect();
    let mut parents: HashMap<AgentId, AgentId> =
        agents.iter().filter(|agent| agent.parent.0 != 0).map(|agent| (agent.id, agent.parent)).collect();
    let (by_address, mut links) = (Host::by_address(hosts), Vec::new());
    for host in hosts.iter().filter(|host| host.state == HostState::Accepted) {
        let discovered =
            host.summary.parent_address.and_then(|address| by_address.get(&address)?.agent.as_ref());
        let known = |agent: Option<&(AgentId, String)>| by_id.get(&agent?.0).copied();
        let Some((child, parent)) =
            known(host.agent.as_ref()).zip(known(discovered.or(host.parent_agent.as_ref())))
        else {
            continue;
        };
        let ancestors = std::iter::successors(Some(parent.id), |id| parents.get(id).copied());
        let is_cycle = ancestors.enumerate().any(|(depth, id)| id == child.id || depth >= MAX_DEPTH);
        let is_new = created.contains(&child.id) || created.contains(&parent.id);
        if is_new && !is_cycle && !parents.contains_key(&child.id) {
            parents.insert(child.id, parent.id);
            links.push((child, parent));
        }
    }
    links
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::discovery::HostSummary;

    fn address(number: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, number])
    }

    fn host(number: u8, name: &str) -> Host {
        Host {
            id: number.into(),
            summary: HostSummary {
                name: name.into(),
                addresses: vec![address(number)],
                ..HostSummary::default()
            },
            state: HostState::New,
            is_gone: false,
            agent: None,
            created_agent: None,
            parent_agent: None,
            scans: (1, 1),
            first_seen: 0,
            last_seen: 0,
        }
    }

    fn agent(id: u32, name: &str, addresses: &[u8], parent: u32) -> KnownAgent {
        let addresses = addresses.iter().copied().map(address).collect();
        KnownAgent { id: AgentId(id), name: name.into(), addresses, group: 10, parent: AgentId(parent) }
    }

    #[test]
    fn agents_that_appeared_after_the_scan_are_not_duplicated() {
        let gone = Host { is_gone: true, state: HostState::Ignored, ..host(5, "old") };
        let hosts =
            [host(1, "a"), host(2, "web"), host(3, "db"), host(4, "pending"), gone, host(6, "unselected")];
        let agents = [agent(11, "other", &[9, 1], 0), agent(12, "WEB", &[], 0), agent(13, "DB", &[8], 0)];
        let plan = match_hosts(&hosts, &[1, 2, 3, 4, 5], &agents, &["pending".to_owned()]);
        assert_eq!(plan.existing, [(1, AgentId(11)), (2, AgentId(12))]);
        let names: Vec<&str> = plan.named.iter().map(|(_, name)| name.as_str()).collect();
        assert_eq!(names, ["db-10.0.0.3", "pending-10.0.0.4"]);
    }

    #[test]
    fn parents_are_never_replaced_and_form_no_cycle() {
        let accepted = |number: u8, parent: u8| {
            let mut host = host(number, "");
            host.summary.parent_address = Some(address(parent));
            Host { state: HostState::Accepted, agent: Some((AgentId(number.into()), String::new())), ..host }
        };
        let monitored = Host { state: HostState::Monitored, ..accepted(5, 1) };
        // Agent 3 has the manual parent 4, and agent 1 is new.
        let hosts =
            [accepted(1, 3), accepted(2, 1), accepted(3, 1), accepted(4, 1), monitored, accepted(6, 2)];
        let agents = [1, 2, 3, 4, 5, 6].map(|id| agent(id, "", &[], if id == 3 { 4 } else { 0 }));
        let links = parent_links(&hosts, &agents, &BTreeSet::from([AgentId(1)]));
        let ids: Vec<(u32, u32)> = links.iter().map(|(child, parent)| (child.id.0, parent.id.0)).collect();
        assert_eq!(ids, [(1, 3), (2, 1)]);
    }
}
