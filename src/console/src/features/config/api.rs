//! Exports and applies the whole configuration as one document. The document contains only settings that
//! differ from the defaults of a new agent or module.

use crate::app::App;
use crate::auth::Caller;
use crate::features::checks;
use crate::http::error::ApiError;
use crate::http::json::{
    ApiResult, MAX_BODY_BYTES, command_changes, json_response, list_changes, parse_body, parse_settings,
};
use crate::http::query::Query;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::StatusCode;
use elpis_api::config::{ConfigExport, Document, ExportQuery, ExportedAgent, ExportedGroup, ExportedModule};
use elpis_monitor::self_monitoring::{AGENT_ALIAS, is_built_in};
use elpis_monitor::setting::{AGENT_SETTINGS, FieldType, MODULE_SETTINGS, Setting};
use elpis_monitor::{
    Agent, AgentId, AgentSettings, Check, GroupId, Module, ModuleType, SettingValues, normalize_name,
};
use elpis_store::{
    AgentFilter, ApplyConfig, AuditChange, Command, Config, ConfigAgent, ConfigGroup, ConfigModule,
    ModuleFilter,
};
use serde_json::{Map, Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The store's row limit for a list. A list of this length may be truncated.
const STORE_ROW_LIMIT: usize = 100_000;
/// Version of the document format.
const DOCUMENT_VERSION: u64 = 1;
/// Maximum size of a document to apply, in bytes. It exceeds the export limit because the CLI sends every
/// value as a string, which makes the document larger.
const MAX_DOCUMENT_BYTES: usize = 2 * MAX_BODY_BYTES;

/// Returns the settings that differ from `defaults`, as JSON values of the matching type. Secrets are
/// omitted.
///
/// Values that a report has set but that could not be applied to a new object are omitted too; `omit`
/// receives the reason for each.
fn non_default_settings<T: Clone>(
    settings: &'static [Setting<T>],
    object: &T,
    defaults: &T,
    mut omit: impl FnMut(String),
) -> Map<String, Value> {
    let readable = settings
        .iter()
        .filter(|setting| setting.field_type != FieldType::Secret && (setting.applies_to)(object));
    let mut rebuilt = defaults.clone();
    let value = |setting: &Setting<T>| {
        let text = Some((setting.get)(object)).filter(|text| *text != (setting.get)(defaults))?;
        if let Err(why) = (setting.set)(&mut rebuilt, &text) {
            omit(format!("{}: {why}", setting.name));
            return None;
        }
        let value = match setting.field_type {
            FieldType::Number | FieldType::Duration => {
                text.parse::<u64>().map_or_else(|_| Value::from(text.clone()), Value::from)
            }
            FieldType::Boolean => Value::from(text == "yes"),
            _ => Value::from(text.clone()),
        };
        Some((setting.name.to_owned(), value))
    };
    readable.filter_map(value).collect()
}

/// Returns a module with the same name and type, and default settings.
fn default_module(module: &Module) -> Module {
    let defaults = Module::with_defaults(AgentId(0), &module.name, module.module_type);
    Module { check: module.check.as_ref().map(|_| Check::default()), ..defaults }
}

pub(crate) async fn export(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<ExportQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let selected: Option<HashSet<AgentId>> = match &query.agent_pattern {
        Some(agent) => Some(store.find_agents(agent).await?.into_iter().map(|(id, _)| id).collect()),
        None => None,
    };
    let (agent_filter, now) = (AgentFilter::default(), app.now());
    let only =
        selected.as_ref().filter(|selected| selected.len() == 1).and_then(|selected| selected.iter().next());
    let module_filter = ModuleFilter { agent: only.copied(), ..ModuleFilter::default() };
    let (groups, agents, modules, mut overrides) = tokio::try_join!(
        store.groups(),
        store.agents(&agent_filter, now),
        store.modules(&module_filter),
        store.all_agent_overrides()
    )?;
    if modules.len() >= STORE_ROW_LIMIT || agents.len() >= STORE_ROW_LIMIT {
        return Err(too_large());
    }
    let group_name = |id: GroupId| groups.iter().find(|group| group.id == id).map(|group| group.name.clone());
    let group_list = groups
        .iter()
        .map(|group| ExportedGroup { name: group.name.clone(), parent: group_name(group.parent) })
        .collect();
    let names: HashMap<AgentId, String> =
        agents.iter().map(|row| (row.agent.id, row.agent.name.clone())).collect();
    let mut by_agent: HashMap<AgentId, Vec<ExportedModule>> = HashMap::new();
    let is_selected = |agent: &AgentId| selected.as_ref().is_none_or(|selected| selected.contains(agent));
    let (mut omitted, mut seen) = (Vec::new(), HashSet::new());
    for row in modules.iter().filter(|row| is_selected(&row.module.agent)) {
        let mut omit =
            |why: String| omitted.push(format!("agent {}, module {}: {why}", row.agent, row.module.name));
        if !seen.insert((row.module.agent, normalize_name(&row.module.name))) {
            omit("another module of the agent has the same name".to_owned());
            continue;
        }
        let entry = ExportedModule {
            name: row.module.name.clone(),
            module_type: row.module.module_type.name().to_owned(),
            check: row.module.is_check(),
            settings: non_default_settings(MODULE_SETTINGS, &row.module, &default_module(&row.module), omit),
        };
        let agent_overrides = overrides.get(&row.module.agent);
        let is_overridden = agent_overrides.is_some_and(|agent_overrides| {
            agent_overrides.pinned.iter().any(|(module, _)| *module == row.module.id)
        });
        if selected.is_none()
            && is_built_in(&row.agent)
            && !is_overridden
            && has_only_reported_settings(&entry)
        {
            continue;
        }
        by_agent.entry(row.module.agent).or_default().push(entry);
    }
    let mut agents = agents;
    // Every cluster creates the built-in agent automatically, so a full export includes only what an operator
    // changed.
    agents.retain(|row| {
        let agent = &row.agent;
        let is_changed =
            by_agent.contains_key(&agent.id) || agent.disabled || agent.quiet || agent.alias != AGENT_ALIAS;
        is_selected(&agent.id) && (selected.is_some() || !is_built_in(&agent.name) || is_changed)
    });
    let agent = |row: &elpis_store::AgentRow| {
        let agent = &row.agent;
        let settings = AgentSettings {
            agent: agent.clone(),
            group: row.group.clone(),
            parent: names.get(&agent.parent).cloned().unwrap_or_default(),
            overrides: overrides.remove(&agent.id).unwrap_or_default(),
        };
        let defaults = AgentSettings {
            agent: Agent {
                name: agent.name.clone(),
                alias: agent.name.clone(),
                interval_s: 300,
                ..Agent::default()
            },
            ..AgentSettings::default()
        };
        let mut settings = non_default_settings(AGENT_SETTINGS, &settings, &defaults, |why| {
            omitted.push(format!("agent {}: {why}", agent.name));
        });
        // The address comes from the agent's reports. Exporting it would turn it into a fixed address when
        // the document is applied.
        if !agent.fixed_ip && agent.last_remote_contact > 0 {
            settings.remove("address");
        }
        ExportedAgent {
            name: agent.name.clone(),
            settings,
            modules: by_agent.remove(&agent.id).unwrap_or_default(),
        }
    };
    agents.sort_by(|a, b| a.agent.name.cmp(&b.agent.name));
    let agents = agents.iter().map(agent).collect();
    let document = ConfigExport { version: DOCUMENT_VERSION, groups: group_list, agents, omitted };
    if json!(document).to_string().len() > MAX_BODY_BYTES {
        return Err(too_large());
    }
    Ok(json_response(&document))
}

/// Returns whether a module of the built-in agent has only the settings that self-monitoring creates it with.
fn has_only_reported_settings(module: &ExportedModule) -> bool {
    let reported = ["name", "type", "description", "unit", "warning", "critical"];
    !module.check && module.settings.keys().all(|name| reported.contains(&name.as_str()))
}

fn too_large() -> ApiError {
    let text = "the configuration is too large for one file; export a subset of the agents, such as `elpis config \
        export --agent 'web*'`";
    ApiError::bad_request(text)
}

/// Splits an object into its name and its remaining settings.
fn split_name(mut object: Map<String, Value>, what: &str) -> Result<(String, Map<String, Value>), ApiError> {
    match object.remove("name") {
        Some(Value::String(name)) if !name.is_empty() => Ok((name, object)),
        Some(Value::Number(name)) => Ok((name.to_string(), object)),
        _ => Err(ApiError::bad_request(format!("each {what} needs a name: {}", Value::Object(object)))),
    }
}

/// Parses a module, given either by its type or, for a check, in check syntax: `check: ping 10.0.0.1`.
fn parse_module(agent: &str, object: Value) -> Result<ConfigModule, ApiError> {
    let invalid = |why: String| ApiError::bad_request(format!("agent {agent}: {why}"));
    let object = match object {
        Value::Object(object) => object,
        Value::String(check) => Map::from_iter([("check".to_owned(), Value::from(check))]),
        other => return Err(invalid(format!("{other} is not a valid module"))),
    };
    if let Some(Value::String(check)) = object.get("check") {
        let name = object.get("name").and_then(Value::as_str);
        let base =
            checks::parse::parse(check, name, 0).map_err(|error| invalid(format!("{check}: {error}")))?;
        // Settings implied by the check definition also apply to an existing module.
        let defaults = default_module(&base);
        let implied = MODULE_SETTINGS
            .iter()
            .filter(|one| (one.applies_to)(&base) && (one.get)(&base) != (one.get)(&defaults));
        let mut settings: SettingValues =
            implied.map(|one| (one.name.to_owned(), (one.get)(&base))).collect();
        let rest = object.into_iter().filter(|(name, _)| !matches!(name.as_str(), "check" | "name"));
        settings.extend(parse_settings(&Value::Object(rest.collect()))?);
        return Ok(ConfigModule { base, has_explicit_type: true, values: settings });
    }
    let (name, mut object) = split_name(object, "module")?;
    let is_check = matches!(object.remove("check"), Some(Value::Bool(true)));
    let kind = object.remove("type");
    let is_typed = kind.is_some() || is_check;
    let kind = kind.as_ref().and_then(Value::as_str).unwrap_or("generic_data");
    let kind = ModuleType::from_name(kind)
        .ok_or_else(|| invalid(format!("module {name}: unknown type {kind:?}")))?;
    let mut base = Module::with_defaults(AgentId(0), &name, kind);
    base.check = is_check.then(Check::default);
    Ok(ConfigModule { base, has_explicit_type: is_typed, values: parse_settings(&Value::Object(object))? })
}

fn parse_agent(object: Map<String, Value>) -> Result<ConfigAgent, ApiError> {
    let (name, mut object) = split_name(object, "agent")?;
    let mut modules = Vec::new();
    for key in ["modules", "checks"] {
        match object.remove(key) {
            None | Some(Value::Null) => {}
            Some(Value::Array(list)) => {
                modules.extend(
                    list.into_iter().map(|one| parse_module(&name, one)).collect::<Result<Vec<_>, _>>()?,
                );
            }
            Some(other) => {
                return Err(ApiError::bad_request(format!(
                    "agent {name}: {key} must be a list, but is {other}"
                )));
            }
        }
    }
    Ok(ConfigAgent { values: parse_settings(&Value::Object(object))?, name, modules })
}

pub(crate) async fn apply(caller: Caller, State(app): State<Arc<App>>, body: Body) -> ApiResult {
    let body = to_bytes(body, MAX_DOCUMENT_BYTES).await.map_err(|error| {
        let text = format!(
            "cannot read the document ({error}); the maximum size is {MAX_DOCUMENT_BYTES} bytes, so split \
             a larger one"
        );
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    })?;
    let document: Document = parse_body(&body)?;
    let version = document.version.as_f64().or_else(|| document.version.as_str()?.trim().parse().ok());
    if version != Some(DOCUMENT_VERSION as f64) {
        let text = format!(
            "the document has version {}, but only version {DOCUMENT_VERSION} is supported",
            document.version
        );
        return Err(ApiError::bad_request(text));
    }
    let group = |object| {
        let (name, object) = split_name(object, "group")?;
        Ok(ConfigGroup { name, values: parse_settings(&Value::Object(object))? })
    };
    let config = Config {
        groups: document.groups.into_iter().flatten().map(group).collect::<Result<_, ApiError>>()?,
        agents: document.agents.into_iter().flatten().map(parse_agent).collect::<Result<_, ApiError>>()?,
    };
    // Duplicates must be found before the batches separate them.
    ApplyConfig(&config).check()?;
    let response = match &config.batches()[..] {
        [whole] if !document.dry_run => command_changes(&caller.execute(&app, &ApplyConfig(whole)).await?),
        batches => list_changes(&apply_batches(&caller, &app, batches, document.dry_run).await?),
    };
    Ok(json_response(&response))
}

/// Applies or dry-runs each batch in its own transaction, and returns the changed objects.
async fn apply_batches(
    caller: &Caller,
    app: &App,
    batches: &[Config],
    dry_run: bool,
) -> Result<Vec<AuditChange>, ApiError> {
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    for batch in batches {
        let changes = match dry_run {
            true => caller.dry_run(app, &ApplyConfig(batch)).await.map(|applied| applied.affected),
            false => caller.execute(app, &ApplyConfig(batch)).await.map(|applied| applied.affected),
        };
        let changes = changes.map_err(|error| match all.len() {
            count if dry_run || count == 0 => error,
            count => {
                let partly =
                    format!("A file this large is applied in batches, and {count} changes were already made");
                ApiError {
                    message: format!("{}. {partly}; apply it again once this is fixed", error.message),
                    ..error
                }
            }
        })?;
        // Groups and parents recur in several batches.
        let is_new =
            |one: &AuditChange| !seen.contains(&(one.kind.clone(), one.agent_name.clone(), one.name.clone()));
        let new: Vec<AuditChange> = changes.into_iter().filter(is_new).collect();
        seen.extend(new.iter().map(|one| (one.kind.clone(), one.agent_name.clone(), one.name.clone())));
        all.extend(new);
    }
    Ok(all)
}
