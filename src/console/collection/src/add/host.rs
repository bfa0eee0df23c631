//! Proposes how to monitor a probed host, and adds it.

use super::placement;
use super::probe::{ProbedHost, ProbedTemplate};
use crate::checks::community::store_community;
use crate::policies::membership::Policies;
use elpis_console_admin::credentials;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_discovery::DeviceType;
use elpis_monitor::check::definition;
use elpis_monitor::setting::Invalid;
use elpis_monitor::{Module, SettingValues, normalize_name};
use elpis_store::discovery::AddHost;
use elpis_store::policies::Member;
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

/// Returns the proposal, and the names of the agents that already have the host's address.
pub(super) async fn propose<'a>(
    caller: &Caller,
    app: &App,
    host: &'a ProbedHost,
) -> Result<(Choice<'a>, Vec<String>), ApiError> {
    let (store, ProbedHost { device, address, .. }) = (caller.store(app)?, host);
    let (groups, agents) =
        (placement::writable_groups(caller, &store).await?, store.agents(app.now()).await?);
    let has_name = |text: &str| text.parse::<IpAddr>().is_err();
    let is_own_name_better = !has_name(address) || (device.snmp.is_some() && has_name(&device.name));
    let mut agent = if is_own_name_better { &device.name } else { address }.clone();
    if agents.iter().any(|row| row.agent.name == agent && row.agent.address != *address) {
        agent = format!("{agent}-{}", device.address);
    }
    let usual = match device.device_type {
        DeviceType::Router | DeviceType::Switch | DeviceType::AccessPoint => "Network",
        DeviceType::Firewall => "Firewalls",
        DeviceType::Linux | DeviceType::Windows => "Servers",
        DeviceType::Ups | DeviceType::Printer | DeviceType::Host => placement::UNGROUPED,
    };
    let group = match agents.iter().find(|row| row.agent.name == agent) {
        Some(row) => row.group.clone(),
        None => placement::propose(&groups, &agents, address, usual),
    };
    let known =
        agents.into_iter().filter(|row| row.agent.address == *address).map(|row| row.agent.name).collect();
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
    app: &App,
    host: &ProbedHost,
    choice: &Choice<'_>,
) -> Result<CommandResult<Vec<(Module, bool)>>, ApiError> {
    if choice.templates.is_empty() && choice.ports.is_empty() {
        return Err(ApiError::bad_request(
            "nothing would be monitored; select at least one template or port",
        ));
    }
    let (store, name) = (caller.store(app)?, &choice.agent);
    let existing = store.agents_with_names(std::slice::from_ref(name)).await?.pop();
    if existing.as_ref().is_some_and(|agent| agent.address != host.address) {
        return Err(Invalid::field(
            "agent",
            "an agent with another address has this name; choose another name",
        )
        .into());
    }
    let groups = placement::writable_groups(caller, &store).await?;
    let group = groups.iter().find(|group| match &existing {
        Some(agent) => group.id == agent.group,
        None => normalize_name(&group.name) == normalize_name(&choice.group),
    });
    let group = group
        .ok_or_else(|| Invalid::field("group", "choose an existing group in which you may edit checks"))?;
    let (policies, templates) = (Policies::load(caller, &store).await?, store.templates().await?);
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
        credentials::ensure_supported(app)?;
        let (stored, command) = store_community(&store, community, (name, &group.name)).await?;
        variables.insert("snmp_community".to_owned(), stored);
        credential = command;
    }
    let mut memberships = Vec::new();
    for (probed, row, template) in selected {
        let variables = if template.uses_snmp() { variables.clone() } else { SettingValues::new() };
        let excluded = probed.excluded.iter().map(|(check, _)| check.clone()).collect();
        memberships.push(policies.join(
            row,
            "",
            group.id,
            vec![Member { agent: name.clone(), variables, excluded }],
        )?);
    }
    let checks: Vec<NewCheck> = choice
        .port_checks()?
        .into_iter()
        .map(|module| NewCheck { agent: Some(name.clone()), module })
        .collect();
    let version = host.device.snmp.as_ref().map(|snmp| snmp.sys_descr.clone()).unwrap_or_default();
    let command = AddHost {
        name: name.clone(),
        address: host.address.clone(),
        group: group.name.clone(),
        system: Some((host.device.device_type.operating_system(), version)),
        credential,
        checks: &checks,
        policies: memberships,
    };
    Box::pin(caller.execute(app, &command)).await
}
