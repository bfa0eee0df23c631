//! API handlers that list, add, change and delete agents.

use super::{Answer, json_text, objects, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::setting::AGENT;
use elpis_monitor::{AgentId, AgentSettings, Wanted};
use elpis_store::{AddAgent, AgentFilter, AgentRow, Change, CopyChecks, DeleteAgent, SetAgents, Store};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let rows = caller.store(&app)?.agents(&AgentFilter::default(), app.now()).await?;
    Ok(json_text(&rows.iter().map(agent_json).collect()))
}

fn agent_json(row: &AgentRow) -> Value {
    let agent = &row.agent;
    json!({
        "id": agent.id.0, "name": agent.name, "alias": agent.alias, "group": row.group, "status": row.shown.word(),
        "last_contact": agent.last_contact, "modules": row.counts.total(),
    })
}

/// Looks up the agent of an optional query parameter.
pub(super) async fn named(store: &Store, key: Option<&str>, now: i64) -> Result<Option<AgentRow>, Refused> {
    let Some(key) = key else { return Ok(None) };
    Ok(Some(by_key(store, key, now).await?))
}

/// Looks up an agent by name, `id:ID` or alias. A bare ID also matches, so use this only for reads.
pub(crate) async fn by_key(store: &Store, key: &str, now: i64) -> Result<AgentRow, Refused> {
    let found = store.agent(key, now).await?;
    found.ok_or_else(|| {
        Refused::missing(format!("agent {key} not found; `elpis agent list` shows all agents"))
    })
}

/// Returns the agent's configurable settings.
pub(crate) async fn settings_of(store: &Store, row: &AgentRow, now: i64) -> Result<AgentSettings, Refused> {
    let parent = match row.agent.parent {
        AgentId(0) => None,
        parent => store.agent_called(&format!("id:{parent}"), now).await?,
    };
    Ok(AgentSettings {
        agent: row.agent.clone(),
        group: row.group.clone(),
        parent: parent.map(|row| row.agent.name).unwrap_or_default(),
        own: store.agent_own(row.agent.id).await?,
    })
}

/// Returns one agent, with the information from its reports and the parts of them that could not be
/// interpreted.
pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(key): Path<String>) -> Answer {
    let store = caller.store(&app)?;
    let row = by_key(&store, &key, app.now()).await?;
    let info = store.agent_info(row.agent.id).await?;
    let settings = settings_of(&store, &row, app.now()).await?;
    let own = settings.own.fields.iter().cloned();
    let fields: Value =
        info.fields.into_iter().chain(own).map(|(name, value)| (name, Value::from(value))).collect();
    let remark = |one: &elpis_monitor::Remark| json!({ "module": one.module, "text": one.text });
    let mut answer = agent_json(&row);
    answer["address"] = json!(row.agent.address);
    answer["other_addresses"] = info.addresses.iter().chain(&settings.own.addresses).cloned().collect();
    answer["custom_fields"] = fields;
    answer["clock_behind_s"] = json!(info.clock_behind_s);
    answer["not_understood"] = info.remarks.iter().map(remark).collect();
    answer["settings"] =
        AGENT.iter().map(|one| (one.name.to_owned(), Value::from((one.get)(&settings)))).collect();
    Ok(json_text(&answer))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct New {
    name: String,
    #[serde(default)]
    settings: Option<Value>,
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let New { name, settings } = read(&body)?;
    let settings = settings.as_ref().map(wanted).transpose()?.unwrap_or_default();
    let order = AddAgent { name, wanted: settings };
    let (id, new) = caller.order(&app, &order).await?.done;
    let status = if new { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(json!({ "id": id.0, "name": order.name, "new": new }))).into_response())
}

/// Changes the settings of one agent.
pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    body: Bytes,
) -> Answer {
    let row = called(&caller.store(&app)?, &key, app.now(), "changed").await?;
    let change = Change::new(row.agent.id, wanted(&read(&body)?)?);
    Ok(Json(touched(&caller.order(&app, &SetAgents(vec![change])).await?)).into_response())
}

/// A request to change all agents that match a name pattern.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Many {
    name: String,
    settings: Value,
    #[serde(default)]
    dry_run: bool,
}

pub(crate) async fn set_many(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let many: Many = read(&body)?;
    let settings = wanted(&many.settings)?;
    let store = caller.store(&app)?;
    // A name without a wildcard refers to a single agent.
    let found: Vec<AgentId> = match many.name.contains('*') {
        true => store.find_agents(&many.name).await?.into_iter().map(|(id, _)| id).collect(),
        false => vec![called(&store, &many.name, app.now(), "changed").await?.agent.id],
    };
    if found.is_empty() {
        return Err(Refused::missing(format!(
            "no agent matches {}; `elpis agent list` shows all agents",
            many.name
        )));
    }
    let order = SetAgents(changes(found.iter().copied(), &settings));
    let mut answer = match many.dry_run {
        true => objects(&caller.try_out(&app, &order).await?.touched),
        false => touched(&caller.order(&app, &order).await?),
    };
    answer["matched"] = found.len().into();
    Ok(Json(answer).into_response())
}

pub(crate) fn changes<Id>(ids: impl Iterator<Item = Id>, settings: &Wanted) -> Vec<Change<Id>> {
    ids.map(|id| Change::new(id, settings.clone())).collect()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct From {
    from: String,
}

/// `POST /api/v1/agents/web-2/copy-checks {"from": "web-1"}`.
pub(crate) async fn copy_checks(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(to): Path<String>,
    body: Bytes,
) -> Answer {
    let From { from } = read(&body)?;
    let done = caller.order(&app, &CopyChecks { from, to }).await?;
    Ok(Json(json!({ "new": done.done })).into_response())
}

/// Looks up the agent to change or delete. A bare ID is rejected, because the change may be irreversible.
/// Deletion also rejects an alias, which may refer to another agent tomorrow.
async fn called(store: &Store, key: &str, now: i64, done: &str) -> Result<AgentRow, Refused> {
    let Some(row) = store.agent_called(key, now).await? else {
        let text = match store.agent(key, now).await? {
            Some(row) => format!(
                "there is no agent named {key}, so nothing was {done}. ID {key} belongs to {}; to \
                 select that agent, use id:{key}",
                row.agent.alias
            ),
            None => format!("agent {key} not found; `elpis agent list` shows all agents"),
        };
        return Err(Refused::missing(text));
    };
    Ok(row)
}

pub(crate) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(key): Path<String>) -> Answer {
    let row = called(&caller.store(&app)?, &key, app.now(), "deleted").await?;
    if row.agent.name != key && !key.starts_with("id:") {
        return Err(Refused::missing(format!(
            "there is no agent named {key}, so nothing was deleted. It is the alias of agent {}; to \
             delete that agent, use id:{}",
            row.agent.name, row.agent.id
        )));
    }
    caller.remove(&app, &DeleteAgent(row.agent.id)).await?;
    Ok(Json(json!({ "deleted": row.agent.name })).into_response())
}
