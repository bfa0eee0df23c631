//! Compares a scan's devices with the stored hosts, and proposes an agent for each. Performs no I/O.

use elpis_discovery::{
    Device, KnownAgent, ParentTarget, PreviousResult, ScanOptions, ScanResult, match_devices,
};
use elpis_monitor::AgentId;
use elpis_monitor::site::qualify;
use elpis_store::discovery::scans::{Completion, FoundHost};
use elpis_store::discovery::{AgentProposal, Host, HostState, HostSummary, Task, TemplateProposal};
use std::collections::{HashMap, HashSet};

pub(super) struct Context<'a> {
    pub(super) task: &'a Task,
    pub(super) options: &'a ScanOptions,
    /// The names of the templates that belong to the task's group.
    pub(super) group_templates: &'a HashSet<String>,
}

/// Decodes `devices`, which holds the scanner's record of each stored host.
pub(super) fn decode_previous(
    stored: &[Host],
    devices: &HashMap<u32, String>,
) -> Result<Vec<PreviousResult>, serde_json::Error> {
    let mut previous = Vec::new();
    for (host, device) in stored.iter().filter_map(|host| Some((host, devices.get(&host.id)?))) {
        let agent = created_agent(host).map(|id| id.0.into());
        previous.push(PreviousResult { id: host.id.into(), device: serde_json::from_str(device)?, agent });
    }
    Ok(previous)
}

/// Returns the hosts to store, and the scan's outcome.
pub(super) fn compare(
    context: &Context<'_>,
    scan: &ScanResult,
    stored: &[Host],
    previous: &[PreviousResult],
    agents: &[KnownAgent],
) -> Result<(Vec<FoundHost>, Completion), serde_json::Error> {
    let matches = match_devices(scan, &context.options.targets, previous, agents);
    let by_id: HashMap<u64, &Host> = stored.iter().map(|host| (host.id.into(), host)).collect();
    let hosts = |ids: &[u64]| ids.iter().filter_map(|id| by_id.get(id).copied()).collect::<Vec<&Host>>();
    let gone = hosts(&matches.gone);
    let mut completion = Completion {
        found: u32::try_from(scan.devices.len()).unwrap_or(u32::MAX),
        gone_count: gone.iter().filter(|host| !host.is_gone && host.state != HostState::Ignored).count(),
        gone: gone.iter().map(|host| host.id).collect(),
        obsolete: hosts(&[matches.superseded, matches.out_of_range].concat())
            .iter()
            .map(|host| host.id)
            .collect(),
        ..Completion::default()
    };
    let (number, mut found) = (context.task.scan, Vec::new());
    for (device, matched) in scan.devices.iter().zip(matches.devices) {
        let before = matched.previous.and_then(|id| by_id.get(&id).copied());
        // An interrupted attempt of this scan may have stored and accepted the host.
        let is_first = before.is_none_or(|host| host.scans.0 == number);
        completion.new_count +=
            usize::from(is_first && (matched.agent.is_none() || before.and_then(created_agent).is_some()));
        // Only a host without an agent needs a name that no agent has.
        let name = if matched.agent.is_some() { &device.name } else { &matched.name };
        // Other sites have the same addresses and names.
        let mut summary = summarize(device, qualify(name, context.task.settings.scanned_site()));
        summary.changes = match before {
            Some(host) if host.scans.1 == number => host.summary.changes.clone(),
            Some(host) => describe_changes(&host.summary, &summary, host.is_gone),
            None if stored.is_empty() => Vec::new(),
            None => vec!["first seen".to_owned()],
        };
        let parent_agent = match device.parent.as_ref().map(|parent| &parent.target) {
            Some(ParentTarget::Agent(id)) => agent_id(*id),
            _ => None,
        };
        found.push(FoundHost {
            id: before.map(|host| host.id),
            summary,
            device: serde_json::to_string(device)?,
            proposal: propose(context, device),
            agent: matched.agent.and_then(agent_id),
            parent_agent,
        });
    }
    Ok((found, completion))
}

fn agent_id(id: u64) -> Option<AgentId> {
    u32::try_from(id).ok().map(AgentId)
}

/// Returns the agent that was created for a host, if it still exists.
fn created_agent(host: &Host) -> Option<AgentId> {
    host.created_agent.filter(|id| host.agent.as_ref().is_some_and(|(current, _)| current == id))
}

fn summarize(device: &Device, name: String) -> HostSummary {
    HostSummary {
        name,
        addresses: device.addresses.clone(),
        device_type: device.device_type.as_str().to_owned(),
        ports: device.ports.clone(),
        templates: device.templates.iter().map(|template| template.name.clone()).collect(),
        parent_address: match device.parent.as_ref().map(|parent| &parent.target) {
            Some(ParentTarget::Device(address)) => Some(*address),
            _ => None,
        },
        changes: Vec::new(),
    }
}

/// Returns the items of `list` that `other` lacks.
fn only_in<'a, T: PartialEq>(list: &'a [T], other: &'a [T]) -> impl Iterator<Item = &'a T> {
    list.iter().filter(|item| !other.contains(item))
}

fn describe_changes(before: &HostSummary, after: &HostSummary, was_gone: bool) -> Vec<String> {
    let mut changes = Vec::new();
    changes.extend(was_gone.then(|| "responds again".to_owned()));
    changes.extend(
        (before.device_type != after.device_type).then(|| format!("type was {}", before.device_type)),
    );
    changes.extend(
        only_in(&after.addresses, &before.addresses).map(|address| format!("address {address} added")),
    );
    changes.extend(
        only_in(&before.addresses, &after.addresses).map(|address| format!("address {address} removed")),
    );
    changes.extend(only_in(&after.ports, &before.ports).map(|port| format!("port {port} opened")));
    changes.extend(only_in(&before.ports, &after.ports).map(|port| format!("port {port} closed")));
    changes.extend(
        only_in(&after.templates, &before.templates).map(|template| format!("template {template} suggested")),
    );
    changes.extend(
        only_in(&before.templates, &after.templates)
            .map(|template| format!("template {template} no longer suggested")),
    );
    changes.extend((before.parent_address != after.parent_address).then(|| "parent changed".to_owned()));
    changes
}

fn propose(Context { task, options, group_templates }: &Context<'_>, device: &Device) -> AgentProposal {
    let mut proposal = AgentProposal {
        os: device.device_type.operating_system(),
        description: format!(
            "{}, found by the discovery task {}",
            device.device_type.label(),
            task.settings.name
        ),
        port_checks: device.port_checks.clone(),
        ..AgentProposal::default()
    };
    if let Some(snmp) = &device.snmp {
        proposal.os_version.clone_from(&snmp.sys_descr);
        if !snmp.sys_location.is_empty() {
            proposal.description += &format!(". Location: {}", snmp.sys_location);
        }
        proposal.variables =
            options.snmp.get(snmp.credential_index).map(|one| one.variables.clone()).unwrap_or_default();
        let access = task.settings.snmp.iter().find(|access| access.to_string() == snmp.credential);
        proposal.credentials =
            access.map(|access| access.credentials().cloned().collect()).unwrap_or_default();
    }
    for template in &device.templates {
        proposal.templates.push(TemplateProposal {
            name: template.name.clone(),
            is_group_owned: group_templates.contains(&template.name),
            excluded: template.excluded.iter().map(|check| check.name.clone()).collect(),
        });
    }
    proposal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_what_changed_since_the_previous_scan() {
        let before =
            HostSummary { device_type: "host".into(), ports: vec![22, 80], ..HostSummary::default() };
        assert!(describe_changes(&before, &before, false).is_empty());
        let after =
            HostSummary { device_type: "linux".into(), ports: vec![80, 443], ..HostSummary::default() };
        assert_eq!(
            describe_changes(&before, &after, true),
            ["responds again", "type was host", "port 443 opened", "port 22 closed"]
        );
    }
}
