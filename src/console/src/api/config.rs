//! Exports and applies the whole configuration as one document. The document contains only settings that
//! differ from the defaults of a new agent or module.

use super::{Answer, BODY, json_text, objects, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use crate::parse_check;
use crate::query::Query;
use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use elpis_monitor::self_monitoring::{AGENT_ALIAS, is_built_in};
use elpis_monitor::setting::{AGENT, MODULE, Setting, Typed};
use elpis_monitor::{Agent, AgentId, AgentSettings, Check, GroupId, Module, ModuleType, Wanted, plain_name};
use elpis_store::{
    AgentFilter, ApplyConfig, Command, Config, ConfigAgent, ConfigGroup, ConfigModule, ModuleFilter, Touched,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The store's row limit for a list. A list of this length may be truncated.
const MOST: usize = 100_000;
/// Version of the document format.
const VERSION: u64 = 1;
/// Maximum size of a document to apply, in bytes. It exceeds the export limit because the CLI sends every
/// value as a string, which makes the document larger.
const MAX_DOCUMENT_BYTES: usize = 2 * BODY;

/// Returns the settings that differ from `defaults`, as JSON values of the matching type. Secrets are
/// omitted.
///
/// Values that a report has set but that could not be applied to a new object are omitted too; `omit`
/// receives the reason for each.
fn differing<T: Clone>(
    settings: &'static [Setting<T>],
    one: &T,
    usual: &T,
    mut omit: impl FnMut(String),
) -> Map<String, Value> {
    let readable = settings.iter().filter(|setting| setting.typed != Typed::Secret && (setting.has)(one));
    let mut rebuilt = usual.clone();
    let value = |setting: &Setting<T>| {
        let text = Some((setting.get)(one)).filter(|text| *text != (setting.get)(usual))?;
        if let Err(why) = (setting.set)(&mut rebuilt, &text) {
            omit(format!("{}: {why}", setting.name));
            return None;
        }
        let value = match setting.typed {
            Typed::Number | Typed::Duration => {
                text.parse::<u64>().map_or_else(|_| Value::from(text.clone()), Value::from)
            }
            Typed::Flag => Value::from(text == "yes"),
            _ => Value::from(text.clone()),
        };
        Some((setting.name.to_owned(), value))
    };
    readable.filter_map(value).collect()
}

/// Returns a module with the same name and type, and default settings.
fn usual(module: &Module) -> Module {
    let usual = Module::with_defaults(AgentId(0), &module.name, module.module_type);
    Module { check: module.check.as_ref().map(|_| Check::default()), ..usual }
}

#[derive(Deserialize)]
pub(crate) struct Part {
    agent: Option<String>,
}

pub(crate) async fn export(caller: Caller, State(app): State<Arc<App>>, Query(part): Query<Part>) -> Answer {
    let store = caller.store(&app)?;
    let chosen: Option<HashSet<AgentId>> = match &part.agent {
        Some(agent) => Some(store.find_agents(agent).await?.into_iter().map(|(id, _)| id).collect()),
        None => None,
    };
    let (all, now) = (AgentFilter::default(), app.now());
    let only = chosen.as_ref().filter(|chosen| chosen.len() == 1).and_then(|chosen| chosen.iter().next());
    let every = ModuleFilter { agent: only.copied(), ..ModuleFilter::default() };
    let (groups, agents, modules, mut owns) =
        tokio::try_join!(store.groups(), store.agents(&all, now), store.modules(&every), store.owns())?;
    if modules.len() >= MOST || agents.len() >= MOST {
        return Err(too_large());
    }
    let group_name = |id: GroupId| groups.iter().find(|group| group.id == id).map(|group| group.name.clone());
    let group_list: Vec<Value> = groups
        .iter()
        .map(|group| match group_name(group.parent) {
            Some(parent) => json!({ "name": group.name, "parent": parent }),
            None => json!({ "name": group.name }),
        })
        .collect();
    let names: HashMap<AgentId, String> =
        agents.iter().map(|row| (row.agent.id, row.agent.name.clone())).collect();
    let mut by_agent: HashMap<AgentId, Vec<Value>> = HashMap::new();
    let is_chosen = |agent: &AgentId| chosen.as_ref().is_none_or(|chosen| chosen.contains(agent));
    let (mut omitted, mut seen) = (Vec::new(), HashSet::new());
    for row in modules.iter().filter(|row| is_chosen(&row.module.agent)) {
        let mut omit =
            |why: String| omitted.push(format!("agent {}, module {}: {why}", row.agent, row.module.name));
        if !seen.insert((row.module.agent, plain_name(&row.module.name))) {
            omit("another module of the agent has the same name".to_owned());
            continue;
        }
        let mut line = json!({ "name": row.module.name, "type": row.module.module_type.name() });
        if row.module.is_check() {
            line["check"] = true.into();
        }
        for (name, value) in differing(MODULE, &row.module, &usual(&row.module), omit) {
            line[name] = value;
        }
        let own = owns.get(&row.module.agent);
        let is_overridden =
            own.is_some_and(|own| own.kept.iter().any(|(module, _)| *module == row.module.id));
        if chosen.is_none() && is_built_in(&row.agent) && !is_overridden && has_only_reported_settings(&line)
        {
            continue;
        }
        by_agent.entry(row.module.agent).or_default().push(line);
    }
    let mut agents = agents;
    // Every cluster creates the built-in agent automatically, so a full export includes only what an operator
    // changed.
    agents.retain(|row| {
        let agent = &row.agent;
        let is_changed =
            by_agent.contains_key(&agent.id) || agent.disabled || agent.quiet || agent.alias != AGENT_ALIAS;
        is_chosen(&agent.id) && (chosen.is_some() || !is_built_in(&agent.name) || is_changed)
    });
    let agent = |row: &elpis_store::AgentRow| {
        let agent = &row.agent;
        let settings = AgentSettings {
            agent: agent.clone(),
            group: row.group.clone(),
            parent: names.get(&agent.parent).cloned().unwrap_or_default(),
            own: owns.remove(&agent.id).unwrap_or_default(),
        };
        let usual = AgentSettings {
            agent: Agent {
                name: agent.name.clone(),
                alias: agent.name.clone(),
                interval_s: 300,
                ..Agent::default()
            },
            ..AgentSettings::default()
        };
        let mut line = json!({ "name": agent.name });
        for (name, value) in
            differing(AGENT, &settings, &usual, |why| omitted.push(format!("agent {}: {why}", agent.name)))
        {
            line[name] = value;
        }
        // The address comes from the agent's reports. Exporting it would turn it into a fixed address when
        // the document is applied.
        if !agent.fixed_ip && agent.last_remote_contact > 0 {
            line.as_object_mut().and_then(|line| line.remove("address"));
        }
        if let Some(modules) = by_agent.remove(&agent.id) {
            line["modules"] = modules.into();
        }
        line
    };
    agents.sort_by(|a, b| a.agent.name.cmp(&b.agent.name));
    let agents: Vec<Value> = agents.iter().map(agent).collect();
    let mut document = json!({ "version": VERSION, "groups": group_list, "agents": agents });
    if !omitted.is_empty() {
        document["omitted"] = omitted.into();
    }
    if document.to_string().len() > BODY {
        return Err(too_large());
    }
    Ok(json_text(&document))
}

/// Returns whether a module of the built-in agent has only the settings that self-monitoring creates it with.
fn has_only_reported_settings(module: &Value) -> bool {
    let reported = ["name", "type", "description", "unit", "warning", "critical"];
    module.as_object().is_some_and(|settings| settings.keys().all(|name| reported.contains(&name.as_str())))
}

fn too_large() -> Refused {
    let text = "the configuration is too large for one file; export a subset of the agents, such as `elpis config \
     export --agent 'web*'`";
    Refused::bad(text)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    version: Value,
    groups: Option<Vec<Map<String, Value>>>,
    agents: Option<Vec<Map<String, Value>>>,
    /// The export's list of omitted items; accepted and ignored.
    #[serde(rename = "omitted")]
    _omitted: Option<serde::de::IgnoredAny>,
    #[serde(default)]
    dry_run: bool,
}

/// Splits an object into its name and its remaining settings.
fn named(mut object: Map<String, Value>, what: &str) -> Result<(String, Map<String, Value>), Refused> {
    match object.remove("name") {
        Some(Value::String(name)) if !name.is_empty() => Ok((name, object)),
        Some(Value::Number(name)) => Ok((name.to_string(), object)),
        _ => Err(Refused::bad(format!("each {what} needs a name: {}", Value::Object(object)))),
    }
}

/// Parses a module, given either by its type or, for a check, in check syntax: `check: ping 10.0.0.1`.
fn module(agent: &str, object: Value) -> Result<ConfigModule, Refused> {
    let odd = |why: String| Refused::bad(format!("agent {agent}: {why}"));
    let object = match object {
        Value::Object(object) => object,
        Value::String(check) => Map::from_iter([("check".to_owned(), Value::from(check))]),
        other => return Err(odd(format!("{other} is not a valid module"))),
    };
    if let Some(Value::String(check)) = object.get("check") {
        let name = object.get("name").and_then(Value::as_str);
        let base = parse_check::parse(check, name, 0).map_err(|error| odd(format!("{check}: {error}")))?;
        // Settings implied by the check definition also apply to an existing module.
        let usual = usual(&base);
        let said = MODULE.iter().filter(|one| (one.has)(&base) && (one.get)(&base) != (one.get)(&usual));
        let mut settings: Wanted = said.map(|one| (one.name.to_owned(), (one.get)(&base))).collect();
        let rest = object.into_iter().filter(|(name, _)| !matches!(name.as_str(), "check" | "name"));
        settings.extend(wanted(&Value::Object(rest.collect()))?);
        return Ok(ConfigModule { base, is_typed: true, wanted: settings });
    }
    let (name, mut object) = named(object, "module")?;
    let is_check = matches!(object.remove("check"), Some(Value::Bool(true)));
    let kind = object.remove("type");
    let is_typed = kind.is_some() || is_check;
    let kind = kind.as_ref().and_then(Value::as_str).unwrap_or("generic_data");
    let kind =
        ModuleType::from_name(kind).ok_or_else(|| odd(format!("module {name}: unknown type {kind:?}")))?;
    let mut base = Module::with_defaults(AgentId(0), &name, kind);
    base.check = is_check.then(Check::default);
    Ok(ConfigModule { base, is_typed, wanted: wanted(&Value::Object(object))? })
}

fn agent(object: Map<String, Value>) -> Result<ConfigAgent, Refused> {
    let (name, mut object) = named(object, "agent")?;
    let mut modules = Vec::new();
    for part in ["modules", "checks"] {
        match object.remove(part) {
            None | Some(Value::Null) => {}
            Some(Value::Array(list)) => {
                modules
                    .extend(list.into_iter().map(|one| module(&name, one)).collect::<Result<Vec<_>, _>>()?);
            }
            Some(other) => {
                return Err(Refused::bad(format!("agent {name}: {part} must be a list, but is {other}")));
            }
        }
    }
    Ok(ConfigAgent { wanted: wanted(&Value::Object(object))?, name, modules })
}

pub(crate) async fn apply(caller: Caller, State(app): State<Arc<App>>, body: Body) -> Answer {
    let body = to_bytes(body, MAX_DOCUMENT_BYTES).await.map_err(|error| {
        let text = format!(
            "cannot read the document ({error}); the maximum size is {MAX_DOCUMENT_BYTES} bytes, so split \
         a larger one"
        );
        Refused::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    })?;
    let document: Document = read(&body)?;
    let version = document.version.as_f64().or_else(|| document.version.as_str()?.trim().parse().ok());
    if version != Some(VERSION as f64) {
        let text =
            format!("the document has version {}, but only version {VERSION} is supported", document.version);
        return Err(Refused::bad(text));
    }
    let group = |object| {
        let (name, object) = named(object, "group")?;
        Ok(ConfigGroup { name, wanted: wanted(&Value::Object(object))? })
    };
    let config = Config {
        groups: document.groups.into_iter().flatten().map(group).collect::<Result<_, Refused>>()?,
        agents: document.agents.into_iter().flatten().map(agent).collect::<Result<_, Refused>>()?,
    };
    // Duplicates must be found before the batches separate them.
    ApplyConfig(&config).check()?;
    let response = match &config.batches()[..] {
        [whole] if !document.dry_run => touched(&caller.order(&app, &ApplyConfig(whole)).await?),
        batches => objects(&apply_batches(&caller, &app, batches, document.dry_run).await?),
    };
    Ok(Json(response).into_response())
}

/// Applies or dry-runs each batch in its own transaction, and returns the changed objects.
async fn apply_batches(
    caller: &Caller,
    app: &App,
    batches: &[Config],
    dry_run: bool,
) -> Result<Vec<Touched>, Refused> {
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    for batch in batches {
        let touched = match dry_run {
            true => caller.try_out(app, &ApplyConfig(batch)).await.map(|applied| applied.touched),
            false => caller.order(app, &ApplyConfig(batch)).await.map(|applied| applied.touched),
        };
        let touched = touched.map_err(|refused| match all.len() {
            count if dry_run || count == 0 => refused,
            count => {
                let partly =
                    format!("A file this large is applied in batches, and {count} changes were already made");
                Refused {
                    text: format!("{}. {partly}; apply it again once this is fixed", refused.text),
                    ..refused
                }
            }
        })?;
        // Groups and parents recur in several batches.
        let is_new = |one: &Touched| !seen.contains(&(one.kind.clone(), one.of.clone(), one.name.clone()));
        let new: Vec<Touched> = touched.into_iter().filter(is_new).collect();
        seen.extend(new.iter().map(|one| (one.kind.clone(), one.of.clone(), one.name.clone())));
        all.extend(new);
    }
    Ok(all)
}
