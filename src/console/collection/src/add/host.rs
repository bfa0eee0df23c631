//! Proposes how to monitor a probed host, and adds it.

use super::probe::{ProbedHost, ProbedTemplate};
use crate::checks::community::store_community;
use crate::placement::{self, is_same_host};
use crate::policies::membership::{Grant, Policies};
use elpis_console_admin::credentials;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_discovery::DeviceType;
use elpis_monitor::check::definition;
use elpis_monitor::format::group_name_for;
use elpis_monitor::setting::Invalid;
use elpis_monitor::site::qualify;
use elpis_monitor::{Agent, Module, SettingValues, normalize_name};
use elpis_store::discovery::AddHost;
use elpis_store::{CommandResult, NewCheck};
use std::net::IpAddr;

/// What to add for a host.
pub(super) struct Choice<'a> {
    pub(super) agent: String,
    pub(super) group: String,
    pub(super) templates: Vec<&'a ProbedTemplate>,
    pub(super) ports: Vec<u16>,
}

impl Choice<'_> {
    /// Returns the checks of the ports. They follow the agent's address and interval.
    pub(super) fn port_checks(&self) -> Result<Vec<Module>, ApiError> {
        let check =
            |port: &u16| definition::parse(&format!("tcp auto:{port}"), Some(&format!("Port {port}")), 0);
        self.ports.iter().map(check).collect::<Result<_, _>>().map_err(ApiError::internal)
    }
}

/// Returns whether an agent stands for the host. Devices behind NAT share an address, and differ in their SNMP port.
fn is_agent_of(agent: &Agent, host: &ProbedHost, policies: &Policies) -> bool {
    is_same_host(&agent.address, &host.address)
        && host
            .variables
            .get("snmp_port")
            .zip(policies.own_value(&agent.name, "snmp_port"))
            .is_none_or(|(new, old)| new == old)
}

/// Returns the group of the host's site, or else the built-in one for this kind of host.
pub(super) fn usual_group(host: &ProbedHost) -> &str {
    match host.device.device_type {
        _ if !host.site_group.is_empty() => &host.site_group,
        DeviceType::Router | DeviceType::Switch | DeviceType::AccessPoint => "Network",
        DeviceType::Firewall => "Firewalls",
        DeviceType::Linux | DeviceType::Windows => "Servers",
        DeviceType::Ups | DeviceType::Printer | DeviceType::Host => placement::UNGROUPED,
    }
}

/// Returns the proposal, and the names of the agents that already have the host's address.
pub(super) async fn propose<'a>(
    caller: &Caller,
    host: &'a ProbedHost,
) -> Result<(Choice<'a>, Vec<String>), ApiError> {
    let (store, ProbedHost { device, address, .. }) = (caller.store()?, host);
    let (groups, agents) =
        (placement::writable_groups(caller, &store).await?, store.agents(caller.now()).await?);
    let has_name = |text: &str| text.parse::<IpAddr>().is_err();
    let is_own_name_better = !has_name(address) || (device.snmp.is_some() && has_name(&device.name));
    let mut agent = qualify(if is_own_name_better { &device.name } else { address }, &host.site);
    let policies = Policies::load(caller, &store).await?;
    let same = Vec::from_iter(
        agents.iter().map(|row| &row.agent).filter(|agent| is_agent_of(agent, host, &policies)),
    );
    let sites =
        store.sites_of_agents(&Vec::from_iter(same.iter().map(|agent| (agent.id, agent.group)))).await?;
    let known = Vec::from_iter(
        same.iter().zip(sites).filter(|(_, site)| *site == host.site).map(|(agent, _)| agent.name.clone()),
    );
    let port = host.variables.get("snmp_port").filter(|port| *port != "161");
    match &known[..] {
        _ if known.contains(&agent) => {}
        // Another port may be forwarded to another device.
        [only] if port.is_none() || policies.own_value(only, "snmp_port") == port => agent.clone_from(only),
        _ if agents.iter().any(|row| row.agent.name == agent) => {
            agent = format!(
                "{agent}-{}{}",
                device.address,
                port.map(|port| format!("-{port}")).unwrap_or_default()
            );
        }
        _ => {}
    }
    let group = match agents.iter().find(|row| row.agent.name == agent) {
        Some(row) => row.group.clone(),
        // The neighbours of an address in a site are not those in the cluster's network.
        None if !host.site.is_empty() => placement::propose(&groups, &[], address, usual_group(host)),
        None => placement::propose(&groups, &agents, address, usual_group(host)),
    };
    Ok((
        Choice {
            agent,
            group,
            templates: host.templates.iter().collect(),
            ports: device.port_checks.clone(),
        },
        known,
    ))
}

pub(super) async fn add(
    caller: &Caller,
    host: &ProbedHost,
    choice: &Choice<'_>,
) -> Result<CommandResult<Vec<(Module, bool)>>, ApiError> {
    if choice.templates.is_empty() && choice.ports.is_empty() {
        return Err(ApiError::bad_request(
            "nothing would be monitored; select at least one template or port",
        ));
    }
    let (store, name) = (caller.store()?, &choice.agent);
    let existing = store.agents_with_names(std::slice::from_ref(name)).await?.pop();
    let (policies, templates) = (Policies::load(caller, &store).await?, store.templates().await?);
    if existing.as_ref().is_some_and(|agent| !is_agent_of(agent, host, &policies)) {
        return Err(Invalid::field(
            "agent",
            "an agent with another address or SNMP port has this name; choose another name",
        )
        .into());
    }
    let groups = placement::writable_groups(caller, &store).await?;
    let chosen = group_name_for(&choice.group, groups.iter().map(|group| &group.name));
    let group = groups.iter().find(|group| match &existing {
        Some(agent) => group.id == agent.group,
        None => normalize_name(&group.name) == normalize_name(chosen),
    });
    let group = group
        .ok_or_else(|| Invalid::field("group", "choose an existing group in which you may edit checks"))?;
    let mut selected = Vec::new();
    for probed in &choice.templates {
        let row = templates.iter().find(|row| row.name == probed.name);
        let found = row.and_then(|row| Some((*probed, row, row.template.as_ref().ok()?)));
        selected.push(found.ok_or_else(|| {
            ApiError::bad_request(format!("the template {} no longer exists; deselect it", probed.name))
        })?);
    }
    let (mut variables, mut credential) = (host.variables.clone(), None);
    let uses_snmp = selected.iter().any(|(.., template)| template.uses_snmp());
    if uses_snmp && let Some(community) = &host.community {
        credentials::ensure_supported(caller.app())?;
        let (stored, command) = store_community(&store, community, (name, &group.name)).await?;
        variables.insert("snmp_community".to_owned(), stored);
        credential = command;
    }
    let agent = existing.unwrap_or_else(|| Agent {
        name: name.clone(),
        alias: name.clone(),
        group: group.id,
        ..Agent::default()
    });
    let mut grants = Vec::new();
    for (probed, row, template) in selected {
        let replaces_snmp = template.uses_snmp() && !variables.is_empty();
        let variables = if replaces_snmp { variables.clone() } else { SettingValues::new() };
        let excluded = probed.excluded.iter().map(|(check, _)| check.clone()).collect();
        grants.push(Grant { template: row, agent: &agent, variables, replaces_snmp, excluded });
    }
    let stored = store.checks_of_agents(std::slice::from_ref(name)).await?;
    let checks: Vec<NewCheck> = choice
        .port_checks()?
        .into_iter()
        .filter(|module| stored.iter().all(|(_, old)| old.name != module.name))
        .map(|module| NewCheck { agent: Some(name.clone()), module })
        .collect();
    let version = host.device.snmp.as_ref().map(|snmp| snmp.sys_descr.clone()).unwrap_or_default();
    let command = AddHost {
        name: name.clone(),
        address: host.address.clone(),
        group: group.name.clone(),
        site: Some(host.site.clone()),
        system: Some((host.device.device_type.operating_system(), version)),
        credential,
        checks: &checks,
        policies: policies.join(&grants, "")?,
    };
    Box::pin(caller.execute(&command)).await
}
