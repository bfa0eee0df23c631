//! Writes a template with an agent's checks, and with the thresholds of the modules that it reports.

use crate::checks::line::Kind;
use crate::placement::is_same_host;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::check::snmp::V3_PARAMETERS;
use elpis_monitor::check::{definition, http};
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::setting::{FieldType, module_settings};
use elpis_monitor::{Agent, Module, ModuleId};
use elpis_store::{ModuleFilter, ScopedStore};
use serde_json::json;
use std::collections::BTreeSet;

/// Stands for `{{address}}` while a check must have a valid host.
const ADDRESS: &str = "address.invalid";

/// A module that a template can describe.
pub(super) struct Candidate {
    pub(super) id: ModuleId,
    pub(super) name: String,
    /// The item, or the reason why the module cannot become one.
    pub(super) item: Result<Item, String>,
}

#[derive(Default)]
pub(super) struct Item {
    is_check: bool,
    /// The host that the check contacts, if that is the same for every agent.
    pub(super) fixed_target: Option<String>,
    /// The keys and values, starting with the name.
    pub(super) entries: Vec<(&'static str, String)>,
    /// The credential variables that replace its secrets.
    variables: Vec<&'static str>,
}

pub(super) async fn candidates(store: &ScopedStore, agent: &Agent) -> Result<Vec<Candidate>, ApiError> {
    let checks = store.checks_of_agents(std::slice::from_ref(&agent.name)).await?;
    let rows = store.modules(&ModuleFilter { agent: Some(agent.id), ..ModuleFilter::default() }).await?;
    // A template would enable disabled and retired checks.
    let checks: Vec<&Module> =
        checks.iter().map(|(_, module)| module).filter(|module| !module.disabled).collect();
    let hosts = own_hosts(agent, &checks);
    let checks = checks.into_iter().map(|module| (module, check_item(module, &hosts)));
    let reported = rows
        .iter()
        .map(|row| &row.module)
        .filter(|one| one.is_reported() && (one.warning.is_enabled() || one.critical.is_enabled()));
    let items = checks.chain(reported.map(|module| {
        let entries = vec![
            ("name", module.name.clone()),
            ("warning", module.warning.format()),
            ("critical", module.critical.format()),
        ];
        (module, Ok(Item { entries, ..Item::default() }))
    }));
    Ok(items.map(|(module, item)| Candidate { id: module.id, name: module.name.clone(), item }).collect())
}

/// Returns those targets of an agent's checks that stand for the agent itself.
fn own_hosts<'a>(agent: &Agent, checks: &[&'a Module]) -> BTreeSet<&'a str> {
    let mut hosts: BTreeSet<&str> = checks
        .iter()
        .copied()
        .filter_map(|module| module.check.as_ref())
        .filter(|check| {
            check.parameter("resolver") != "system" && !matches!(check.target.as_str(), "" | "auto")
        })
        .map(|check| check.target.as_str())
        .collect();
    // Earlier releases gave a new agent its name as its address, whatever its checks contact.
    let has_address = !agent.address.is_empty() && agent.address != agent.name;
    if has_address || hosts.len() > 1 {
        hosts.retain(|host| is_same_host(host, &agent.address) || is_same_host(host, &agent.name));
    }
    hosts
}

/// Returns a check with [`ADDRESS`] in place of its agent's address.
fn generalize(module: &Module, address: &str) -> Module {
    let is_boundary = |c: char| c.is_whitespace() || c == '/' || (c == ':' && !address.contains(':'));
    let name = module.name.replace(&format!("[{address}]"), ADDRESS);
    let words = name.split_inclusive(is_boundary);
    let name = words.map(|word| {
        word.replacen(address, ADDRESS, usize::from(word.trim_end_matches(is_boundary) == address))
    });
    let mut module = Module { name: name.collect(), ..module.clone() };
    if let Some(check) = &mut module.check {
        http::replace_host(check, address, ADDRESS);
        if check.target == address && check.parameter("resolver") != "system" {
            ADDRESS.clone_into(&mut check.target);
        }
    }
    module
}

fn check_item(module: &Module, own_hosts: &BTreeSet<&str>) -> Result<Item, String> {
    let module = own_hosts.iter().fold(module.clone(), |module, host| generalize(&module, host));
    let target = module.check.as_ref().map(|check| check.target.clone());
    let kind = Kind::of(&module).ok_or("its type is unknown")?;
    let line = kind.start(&kind.values_of(&module))?;
    let base = definition::parse(&line, Some(&module.name), 0)?;
    let mut item = Item {
        is_check: true,
        fixed_target: target.filter(|host| !matches!(host.as_str(), "" | "auto" | ADDRESS)),
        entries: vec![("name", module.name.clone()), ("check", line)],
        variables: Vec::new(),
    };
    // Every template with SNMP checks has variables for SNMP access.
    let is_omitted = |name: &'static str| {
        ["custom_id", "disabled", "snmp_version", "community"].contains(&name)
            || V3_PARAMETERS.contains(&name)
    };
    for setting in module_settings().iter().filter(|one| (one.applies_to)(&module) && !is_omitted(one.name)) {
        let (value, field_type) = ((setting.get)(&module), setting.type_for(&module));
        if field_type == FieldType::Secret && !value.is_empty() {
            item.entries.push((setting.name, format!("{{{{{}}}}}", setting.name)));
            item.variables.push(setting.name);
        } else if field_type.hides(&value) || field_type.masks(&value) || value.contains("${credential:") {
            return Err(format!("its setting {} may contain a secret", setting.name));
        } else if value != (setting.get)(&base) {
            item.entries.push((current_name(setting.name), value));
        }
    }
    item.entries.iter_mut().for_each(|(_, value)| *value = value.replace(ADDRESS, "{{address}}"));
    Ok(item)
}

/// Returns the YAML document of a template with these items.
pub(super) fn source(name: &str, description: &str, items: &[&Item]) -> Result<String, ApiError> {
    if items.is_empty() {
        return Err(ApiError::bad_request(
            "the template would be empty; select a check, or a module with a threshold",
        ));
    }
    let variables: BTreeSet<&str> = items.iter().flat_map(|item| item.variables.iter().copied()).collect();
    let variables: String =
        variables.iter().map(|name| format!("  - {{name: {name}, type: credential}}\n")).collect();
    let list = |is_check: bool| -> String {
        let entries = items
            .iter()
            .filter(|item| item.is_check == is_check)
            .flat_map(|item| item.entries.iter().enumerate());
        entries
            .map(|(index, (key, value))| {
                format!("  {} {key}: {}\n", if index == 0 { '-' } else { ' ' }, json!(value))
            })
            .collect()
    };
    let mut source = format!("name: {}\ndescription: {}\n", json!(name), json!(description));
    for (key, lines) in [("variables", variables), ("checks", list(true)), ("modules", list(false))] {
        if !lines.is_empty() {
            source += &format!("{key}:\n{lines}");
        }
    }
    Ok(source)
}
