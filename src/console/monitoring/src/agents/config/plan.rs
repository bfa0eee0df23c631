//! Parses the agents and modules of a configuration file.

use crate::custom_fields::config::report_invalid_values;
use elpis_console_collection::checks::default_names::{
    DefaultNames, StoredChecks, omits_text, stored_checks,
};
use elpis_console_collection::mibs::names::{OID_SETTINGS, OidResolver};
use elpis_console_core::config::export::default_module;
use elpis_console_core::config::{Object, Plan, take_text};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::check::{definition, secret_names};
use elpis_monitor::setting::compat::released_key;
use elpis_monitor::setting::{AGENT_SETTINGS, apply_changes, module_settings};
use elpis_monitor::{AgentId, Check, Module, ModuleType, SettingValues, normalize_name};
use elpis_store::{Config, ConfigAgent, ConfigModule, ConfigStep};
use serde_json::Value;
use std::collections::HashSet;

/// The keys of an agent's lists of modules.
const MODULE_LISTS: [&str; 2] = ["modules", "checks"];

pub(super) async fn agents(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let list = Plan::list(value)?;
    let stored = if needs_stored_checks(&list) {
        stored_checks(&plan.store, &agent_names(&list)).await?
    } else {
        StoredChecks::new()
    };
    let mut default_names = DefaultNames::new(&stored);
    let compounds = plan.remaining.get("compounds").and_then(Value::as_array).into_iter().flatten();
    let compounds: HashSet<String> =
        compounds.filter_map(|one| one["name"].as_str()).map(normalize_name).collect();
    let mut late = Config::default();
    let mut oids = OidResolver::with_index(&plan.store, plan.mib_index.clone());
    for (number, item) in (1..).zip(list) {
        let mut object = Plan::object(item)?;
        let name = take_text(&mut object, "name").filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| ApiError::bad_request(format!("item {number} needs a name")))?;
        let (subject, mut modules, mut companions) = (format!("agent {name}"), Vec::new(), Vec::new());
        // Performance data may precede its check.
        for item in MODULE_LISTS.iter().filter_map(|key| object.get(*key)?.as_array()).flatten() {
            let released = || {
                item.as_object().filter(|object| replaces_secret(object))?;
                definition::released_name(definition_text(item))
            };
            if let Some(former) = item["name"].as_str().map(str::to_owned).or_else(released) {
                default_names.recognize(&name, &former, |stored| has_settings(item, stored));
            }
        }
        for key in MODULE_LISTS {
            let list = Plan::list(object.remove(key).unwrap_or_default());
            let list = plan.check(&format!("{subject}: {key}"), list).unwrap_or_default();
            for (position, mut item) in (1..).zip(list) {
                if let Err(why) = resolve_oid_names(&mut oids, &mut item).await? {
                    plan.errors.push(format!("{subject}: {why}"));
                    continue;
                }
                let module =
                    parse_module(plan, &name, (key, position), item.clone(), &stored, &mut default_names);
                let Some(module) = plan.check(&subject, module) else { continue };
                companions.extend(companions_of(&item, &module));
                modules.push(module);
            }
        }
        // A module that the file lists takes precedence over a companion of the same name.
        let mut names: HashSet<String> = modules.iter().map(|one| normalize_name(&one.base.name)).collect();
        modules.extend(companions.into_iter().filter(|one| names.insert(normalize_name(&one.base.name))));
        // A setting that names the module of a compound alert has to wait for that alert.
        let (mut late_values, values): (SettingValues, SettingValues) =
            plan.values(&subject, AGENT_SETTINGS, None, object).into_iter().partition(|(setting, value)| {
                ["cascade_module", "safe_mode"].contains(&setting.as_str())
                    && compounds.contains(&normalize_name(value))
            });
        if !late_values.is_empty() {
            // In a dry run with batches, the late step does not see the parent that the agent's batch has set.
            if let Some(parent) = values.get("parent") {
                plan.refer_to(parent, "");
                late_values.insert("parent".to_owned(), parent.clone());
            }
            late.agents.push(ConfigAgent { name: name.clone(), values: late_values, modules: Vec::new() });
        }
        plan.inventory.agents.push(ConfigAgent { name, values, modules });
    }
    if !late.agents.is_empty() {
        plan.late_steps.push(ConfigStep::new("", late));
    }
    plan.renamed_modules = default_names.renamed;
    report_invalid_values(plan).await
}

/// Returns whether a module has a key that replaces the secret in its definition.
fn replaces_secret(module: &Object) -> bool {
    module.contains_key("url") || module.contains_key("plugin_arguments")
}

/// Returns whether a module in the file has the arguments, URL and text of a stored check. An unresolved reference keeps them.
fn has_settings(item: &Value, stored: &Module) -> bool {
    let defined = definition::parse(definition_text(item), None, 0).ok();
    let settings = module_settings()
        .iter()
        .filter(|one| ["plugin_arguments", "url", "send"].contains(&one.name) && (one.applies_to)(stored));
    let mut results = settings.filter_map(|setting| {
        let value = (setting.get)(stored);
        match &item[setting.name] {
            Value::String(text) => Some(*text == value),
            reference @ Value::Object(_) => {
                Some(reference["value"].as_str().is_none_or(|text| text == value))
            }
            _ => defined.as_ref().map(|module| (setting.get)(module) == value),
        }
    });
    results.next() == Some(true) && results.all(|is_equal| is_equal)
}

/// Replaces the OID names in a module's definition and settings. The inner error is a mistake in a name.
async fn resolve_oid_names(
    oids: &mut OidResolver,
    module: &mut Value,
) -> Result<Result<(), String>, ApiError> {
    for setting in OID_SETTINGS {
        if let Some(Value::String(value)) = module.get_mut(setting)
            && let Err(why) = oids.resolve_value(value).await?
        {
            return Ok(Err(format!("{setting}: {why}")));
        }
    }
    match if module.is_string() { Some(module) } else { module.get_mut("check") } {
        Some(Value::String(definition)) => oids.resolve_definition(definition).await,
        _ => Ok(Ok(())),
    }
}

/// Returns a module's check definition; empty if it has none.
fn definition_text(module: &Value) -> &str {
    module.as_str().or(module["check"].as_str()).unwrap_or_default()
}

/// Returns the further modules that a URL stands for. They keep thresholds that an operator has changed, and the secrets
/// that the module itself keeps.
fn companions_of(item: &Value, module: &ConfigModule) -> Vec<ConfigModule> {
    let (text, mut configured) = (definition_text(item), module.base.clone());
    let is_kept = |name: &str| item[name].is_object() && !module.values.contains_key(name);
    // The store reports invalid settings when it applies the module itself.
    if text.is_empty() || apply_changes(module_settings(), &mut configured, &module.values).is_err() {
        return Vec::new();
    }
    let mut companions: Vec<_> =
        definition::companions(text, &configured).into_iter().map(with_implied_values).collect();
    for companion in &mut companions {
        companion.values.retain(|name, _| !matches!(name.as_str(), "warning" | "critical") && !is_kept(name));
    }
    companions
}

/// Returns the names of the file's agents. YAML may have read one as a number.
fn agent_names(agents: &[Value]) -> Vec<String> {
    let text = |name: &Value| name.as_str().map_or_else(|| name.to_string(), str::to_owned);
    agents.iter().filter_map(|agent| agent.get("name")).map(text).collect()
}

/// Returns whether a module has a reference to a secret, or a name that depends on the existing checks.
fn needs_stored_checks(agents: &[Value]) -> bool {
    let has_reference =
        |module: &Value| module.as_object().is_some_and(|keys| keys.values().any(Value::is_object));
    let sends_text = |module: &Value| {
        definition::parse(definition_text(module), None, 0).is_ok_and(|check| omits_text(&check))
    };
    let may_be_renamed = |module: &Value| {
        let is_plugin = module.get("plugin_arguments").is_some()
            || module["type"].as_str().is_some_and(|name| name.contains("plugin"));
        module["name"]
            .as_str()
            .is_some_and(|name| is_plugin || secret_names::mask(name) != name || name.contains(" send "))
    };
    let lists =
        agents.iter().flat_map(|agent| MODULE_LISTS.map(|key| &agent[key])).filter_map(Value::as_array);
    lists.flatten().any(|module| has_reference(module) || sends_text(module) || may_be_renamed(module))
}

/// Parses a module, given either by its type or, for a check, in check syntax: `check: ping 10.0.0.1`. An error
/// identifies a definition by its list and position, because its text may contain secrets.
fn parse_module(
    plan: &mut Plan,
    agent: &str,
    (list, position): (&str, usize),
    item: Value,
    stored: &StoredChecks,
    default_names: &mut DefaultNames,
) -> Result<ConfigModule, ApiError> {
    let mut object = match item {
        Value::String(check) => Object::from_iter([("check".to_owned(), Value::from(check))]),
        other => Plan::object(other)?,
    };
    let name = take_text(&mut object, "name").filter(|name| !name.is_empty());
    let name = name.map(|name| default_names.current_name(agent, name));
    let mut module = match object.remove("check") {
        Some(Value::String(definition)) => {
            let is_replaced = replaces_secret(&object);
            let assign_name = |base: &mut Module| {
                if name.is_none() && is_replaced {
                    default_names.assign_by_former_name(agent, &definition, base);
                } else if name.is_none() {
                    default_names.assign(agent, &definition, base);
                }
            };
            from_definition(&definition, name.as_deref(), assign_name)
                .map_err(|error| ApiError::bad_request(format!("item {position} of {list}: {error}")))?
        }
        flag => {
            let name = name.ok_or_else(|| ApiError::bad_request("each module needs a name"))?;
            from_type(&name, take_text(&mut object, "type"), flag == Some(Value::Bool(true)))?
        }
    };
    // A reference that keeps the stored secret also overrides the definition's default.
    module.values.retain(|name, _| object.keys().all(|key| released_key(key) != name));
    let subject = format!("agent {agent}, module {}", module.base.name);
    let stored = stored.get(&(agent.to_owned(), normalize_name(&module.base.name)));
    module.values.extend(plan.values(&subject, module_settings(), stored, object));
    Ok(module)
}

fn from_definition(
    text: &str,
    name: Option<&str>,
    assign_name: impl FnOnce(&mut Module),
) -> Result<ConfigModule, String> {
    let mut base = definition::parse(text, name, 0)?;
    assign_name(&mut base);
    Ok(with_implied_values(base))
}

/// Returns a module whose settings that differ from the defaults also apply to an existing module.
fn with_implied_values(base: Module) -> ConfigModule {
    let defaults = default_module(&base);
    let implied = module_settings()
        .iter()
        .filter(|one| (one.applies_to)(&base) && (one.get)(&base) != (one.get)(&defaults));
    let values = implied.map(|one| (one.name.to_owned(), (one.get)(&base))).collect();
    ConfigModule { base, has_explicit_type: true, values }
}

fn from_type(name: &str, type_name: Option<String>, is_check: bool) -> Result<ConfigModule, ApiError> {
    let has_explicit_type = type_name.is_some() || is_check;
    let type_name = type_name.unwrap_or_else(|| "generic_data".to_owned());
    let module_type = ModuleType::from_name(&type_name)
        .ok_or_else(|| ApiError::bad_request(format!("module {name}: unknown type {type_name:?}")))?;
    let mut base = Module::with_defaults(AgentId(0), name, module_type);
    base.check = is_check.then(Check::default);
    Ok(ConfigModule { base, has_explicit_type, values: SettingValues::new() })
}
