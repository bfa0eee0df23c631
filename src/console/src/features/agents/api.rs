//! API handlers that list, add, change and delete agents.

use super::service::{changes, find_by_key, load_settings};
use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, changes_json, command_json, json_response, parse_body, parse_settings};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::AgentId;
use elpis_monitor::setting::AGENT_SETTINGS;
use elpis_store::{
    AddAgent, AgentFilter, AgentRow, CopyChecks, DeleteAgent, ScopedStore, SetAgents, SettingsUpdate,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let rows = caller.store(&app)?.agents(&AgentFilter::default(), app.now()).await?;
    Ok(json_response(&rows.iter().map(agent_json).collect()))
}

fn agent_json(row: &AgentRow) -> Value {
    let agent = &row.agent;
    json!({
        "id": agent.id.0, "name": agent.name, "alias": agent.alias, "group": row.group, "status": row.status.as_str(),
        "last_contact": agent.last_contact, "modules": row.counts.total(),
    })
}

/// Returns one agent, with the information from its reports and the parts of them that could not be
/// interpreted.
pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(key): Path<String>) -> ApiResult {
    let store = caller.store(&app)?;
    let row = find_by_key(&store, &key, app.now()).await?;
    let info = store.agent_info(row.agent.id).await?;
    let settings = load_settings(&store, &row, app.now()).await?;
    let own_fields = settings.overrides.fields.iter().cloned();
    let fields: Value =
        info.fields.into_iter().chain(own_fields).map(|(name, value)| (name, Value::from(value))).collect();
    let remark = |one: &elpis_monitor::Remark| json!({ "module": one.module, "text": one.text });
    let mut response = agent_json(&row);
    response["address"] = json!(row.agent.address);
    response["other_addresses"] =
        info.addresses.iter().chain(&settings.overrides.addresses).cloned().collect();
    response["custom_fields"] = fields;
    response["clock_behind_s"] = json!(info.clock_behind_s);
    response["not_understood"] = info.remarks.iter().map(remark).collect();
    response["settings"] =
        AGENT_SETTINGS.iter().map(|one| (one.name.to_owned(), Value::from((one.get)(&settings)))).collect();
    Ok(json_response(&response))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AddAgentRequest {
    name: String,
    #[serde(default)]
    settings: Option<Value>,
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let AddAgentRequest { name, settings } = parse_body(&body)?;
    let settings = settings.as_ref().map(parse_settings).transpose()?.unwrap_or_default();
    let command = AddAgent { name, values: settings };
    let (id, new) = caller.execute(&app, &command).await?.output;
    let status = if new { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(json!({ "id": id.0, "name": command.name, "new": new }))).into_response())
}

/// Changes the settings of one agent.
pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    body: Bytes,
) -> ApiResult {
    let row = find_for_change(&caller.store(&app)?, &key, app.now(), "changed").await?;
    let change = SettingsUpdate::new(row.agent.id, parse_settings(&parse_body(&body)?)?);
    Ok(Json(command_json(&caller.execute(&app, &SetAgents(vec![change])).await?)).into_response())
}

/// A request to change all agents that match a name pattern.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BulkSetRequest {
    name: String,
    settings: Value,
    #[serde(default)]
    dry_run: bool,
}

pub(crate) async fn set_many(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: BulkSetRequest = parse_body(&body)?;
    let settings = parse_settings(&request.settings)?;
    let store = caller.store(&app)?;
    // A name without a wildcard refers to a single agent.
    let found: Vec<AgentId> = match request.name.contains('*') {
        true => store.find_agents(&request.name).await?.into_iter().map(|(id, _)| id).collect(),
        false => vec![find_for_change(&store, &request.name, app.now(), "changed").await?.agent.id],
    };
    if found.is_empty() {
        return Err(ApiError::not_found(format!(
            "no agent matches {}; `elpis agent list` shows all agents",
            request.name
        )));
    }
    let command = SetAgents(changes(found.iter().copied(), &settings));
    let mut response = match request.dry_run {
        true => changes_json(&caller.dry_run(&app, &command).await?.affected),
        false => command_json(&caller.execute(&app, &command).await?),
    };
    response["matched"] = found.len().into();
    Ok(Json(response).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CopyChecksRequest {
    from: String,
}

/// `POST /api/v1/agents/web-2/copy-checks {"from": "web-1"}`.
pub(crate) async fn copy_checks(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(to): Path<String>,
    body: Bytes,
) -> ApiResult {
    let CopyChecksRequest { from } = parse_body(&body)?;
    let result = caller.execute(&app, &CopyChecks { from, to }).await?;
    Ok(Json(json!({ "new": result.output })).into_response())
}

/// Looks up the agent to change or delete. A bare ID is rejected, because the change may be irreversible.
/// Deletion also rejects an alias, which may refer to another agent tomorrow.
async fn find_for_change(
    store: &ScopedStore,
    key: &str,
    now: i64,
    action: &str,
) -> Result<AgentRow, ApiError> {
    let Some(row) = store.resolve_agent(key, now).await? else {
        let text = match store.agent(key, now).await? {
            Some(row) => format!(
                "there is no agent named {key}, so nothing was {action}. ID {key} belongs to {}; to \
                 select that agent, use id:{key}",
                row.agent.alias
            ),
            None => format!("agent {key} not found; `elpis agent list` shows all agents"),
        };
        return Err(ApiError::not_found(text));
    };
    Ok(row)
}

pub(crate) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
) -> ApiResult {
    let row = find_for_change(&caller.store(&app)?, &key, app.now(), "deleted").await?;
    if row.agent.name != key && !key.starts_with("id:") {
        return Err(ApiError::not_found(format!(
            "there is no agent named {key}, so nothing was deleted. It is the alias of agent {}; to \
             delete that agent, use id:{}",
            row.agent.name, row.agent.id
        )));
    }
    caller.execute_delete(&app, &DeleteAgent(row.agent.id)).await?;
    Ok(Json(json!({ "deleted": row.agent.name })).into_response())
}
