//! Logic for browsing devices that the API and the page share. As with a test run, the console contacts the device itself.

use super::offers::{self, Offer};
use crate::checks::service::{insert_in_group, resolve_agent};
use crate::checks::test_run::acquire_permit;
use crate::sites::vantage;
use elpis_api::snmp::{AddedOfferedChecks, BrowsedDevice, SnmpDevice};
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_i18n::Language;
use elpis_monitor::check::definition::{self, parse_host_port};
use elpis_monitor::setting::{Invalid, apply_changes, module_settings};
use elpis_monitor::site::qualify;
use elpis_monitor::{Check, Module, SettingValues};
use elpis_probe::ProbeRequest;
use elpis_store::credentials::referenced_names;
use elpis_store::{AddChecks, NewCheck, ScopedStore};
use std::collections::HashSet;
use std::time::Duration;

/// Timeout for all walks of a device.
const BROWSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of offered checks. A form with all of them selected must fit the limit for forms.
const MAX_OFFERS: usize = 5_000;
/// Maximum number of failed walks that are reported. After a timeout, all remaining ones fail.
const MAX_WARNINGS: usize = 3;

/// A device that has been browsed.
pub(super) struct Device {
    /// A check with the device's address and credentials.
    pub(super) template: Module,
    pub(super) name: String,
    pub(super) description: String,
    pub(super) offers: Vec<Offer>,
    pub(super) warnings: Vec<String>,
}

impl Device {
    pub(super) fn describe(&self) -> BrowsedDevice {
        BrowsedDevice {
            name: self.name.clone(),
            description: self.description.clone(),
            checks: self.offers.iter().map(Offer::describe).collect(),
            warnings: self.warnings.clone(),
        }
    }

    pub(super) fn host(&self) -> &str {
        self.template.check.as_ref().map_or("", |check| &check.target)
    }
}

/// Returns a check with a device's address and credentials.
pub(super) fn parse_device(device: &SnmpDevice) -> Result<Module, Invalid> {
    let (host, port) = parse_host_port(device.target.trim()).map_err(|why| Invalid::field("target", why))?;
    let mut module = definition::parse("snmp host 1.3.6", None, 0)?;
    module.check = module.check.map(|check| Check { target: host, port: port.unwrap_or(0), ..check });
    let has_only_user = device.snmp_version.is_empty() && !device.snmp_user.is_empty();
    let values = [
        ("snmp_version", if has_only_user { "3" } else { device.snmp_version.as_str() }),
        ("community", device.community.0.as_str()),
        ("snmp_user", device.snmp_user.as_str()),
        ("auth_protocol", device.auth_protocol.as_str()),
        ("auth_password", device.auth_password.0.as_str()),
        ("priv_protocol", device.priv_protocol.as_str()),
        ("priv_password", device.priv_password.0.as_str()),
        ("context", device.context.as_str()),
        ("timeout", device.timeout.as_str()),
    ];
    let given = values.into_iter().filter(|(_, value)| !value.is_empty());
    let values: SettingValues = given.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    apply_changes(module_settings(), &mut module, &values)?;
    module.validate_check()?;
    Ok(module)
}

/// Reads a device from a site; empty = from this node.
pub(super) async fn browse(caller: &Caller, template: Module, site: &str) -> Result<Device, ApiError> {
    let check = template.check.as_ref().ok_or_else(|| ApiError::internal("the device has no address"))?;
    let _permit = acquire_permit(caller.app())?;
    let port = if check.port == 0 { String::new() } else { format!(" port {}", check.port) };
    let mut description =
        format!("browsed the SNMP device {}{port}{}", check.target, vantage::describe(site));
    description.extend(referenced_names(check).iter().map(|name| format!(" with the credential {name}")));
    let resolved = caller.store()?.credentials_of(check).await?.resolve_in(check, &check.target, site);
    caller.audit_local_change(&description).await?;

    let (vantage, roots) = (vantage::of(caller, site), offers::roots());
    let request = ProbeRequest { check: &resolved, kind: template.module_type, target: &check.target };
    let walk =
        Box::pin(vantage.walk_snmp(request, &roots, BROWSE_TIMEOUT)).await.map_err(ApiError::bad_request)?;
    // An offer's name and description are stored in its module.
    let mut offers = Language::ENGLISH.with(|| offers::offer_checks(&walk));
    let (name, description) = offers::identify(&walk);
    let mut warnings = [walk.errors, walk.warnings].concat();
    if warnings.len() > MAX_WARNINGS {
        let others = warnings.split_off(MAX_WARNINGS).len();
        warnings.push(format!("further columns that could not be read completely: {others}"));
    }
    if offers.len() > MAX_OFFERS {
        warnings.push(format!("only the first {MAX_OFFERS} of {} checks are listed", offers.len()));
        offers.truncate(MAX_OFFERS);
    }
    Ok(Device { template, name, description, offers, warnings })
}

/// Returns the device's own name, unless an agent is named after its host, or another device's agent has that name.
pub(super) async fn propose_agent(
    store: &ScopedStore,
    device: &Device,
    site: &str,
) -> Result<String, ApiError> {
    let host = qualify(device.host(), site);
    let Some(name) = elpis_discovery::agent_name(&device.name).map(|name| qualify(&name, site)) else {
        return Ok(host);
    };
    let agents = store.agents_with_names(&[name.clone(), host.clone()]).await?;
    Ok(match agents.iter().find(|agent| agent.name == name) {
        Some(agent) if agent.address == device.host() => name,
        None if agents.is_empty() => name,
        _ => host,
    })
}

/// Returns for each offer whether the agent has a check of the device with its name or its object, as a template's may be.
pub(super) async fn monitored(
    store: &ScopedStore,
    device: &Device,
    agent: &str,
) -> Result<Vec<bool>, ApiError> {
    let stored = store.checks_of_agents(&[agent.to_owned()]).await?;
    let port = |check: &Check| if check.port == 0 { 161 } else { check.port };
    let (mut names, mut objects) = (HashSet::new(), HashSet::new());
    for (_, module) in stored.iter().filter(|(_, module)| !module.disabled) {
        if let (Some(check), Some(own)) = (&module.check, &device.template.check)
            && check.target == own.target
            && port(check) == port(own)
        {
            names.insert(&module.name);
            objects.insert([check.oid.clone(), check.parameter("row").to_owned()]);
        }
    }
    let exists = |offer: &Offer| {
        names.contains(&offer.name) || objects.contains(&[offer.setting("oid"), offer.setting("row")])
    };
    Ok(device.offers.iter().map(exists).collect())
}

/// Adds the offered checks for which `is_selected` is true, in one transaction.
pub(super) async fn add(
    caller: &Caller,
    device: &Device,
    is_selected: &[bool],
    (agent, place): (Option<String>, (&str, &str)),
    interval_s: u32,
) -> Result<AddedOfferedChecks, ApiError> {
    let selected: Vec<&Offer> = device
        .offers
        .iter()
        .zip(is_selected)
        .filter_map(|(offer, is_selected)| is_selected.then_some(offer))
        .collect();
    if !(1..=AddChecks::MAX_CHECKS).contains(&selected.len()) {
        let text = format!(
            "{} checks are selected; select 1 to {} at a time",
            selected.len(),
            AddChecks::MAX_CHECKS
        );
        return Err(ApiError::bad_request(text));
    }
    let (agent, notice) = resolve_agent(&caller.store()?, agent, &device.template).await?;
    let mut checks = Vec::with_capacity(selected.len());
    for offer in selected {
        let module = offer
            .to_module(&device.template)
            .map_err(|why| ApiError::bad_request(format!("{}: {why}", offer.name)))?;
        checks.push(NewCheck { agent: Some(agent.clone()), module: Module { interval_s, ..module } });
    }
    let stored = insert_in_group(caller, &checks, place).await?;
    let created: Vec<String> =
        stored.into_iter().filter_map(|(module, is_new)| is_new.then_some(module.name)).collect();
    let unchanged = checks.len() - created.len();
    Ok(AddedOfferedChecks { agent, created, unchanged, notice, warnings: device.warnings.clone() })
}
