//! API handlers for a module's alert rules: list them, put them on standby, disable them or force them to
//! fire.

use crate::app::App;
use crate::auth::Caller;
use crate::features::modules;
use crate::features::modules::service::parse_module_id;
use crate::http::json::{ApiResult, command_json, json_response, parse_body};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{AlertMode, ForceAlert, ModuleAlert, SetAlertMode};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let store = caller.store(&app)?;
    let alerts =
        store.module_alerts(&modules::service::find_by_id(&store, parse_module_id(&id)?).await?).await?;
    let alert = |ModuleAlert { rule, mode, fired_since, last_fired }: &ModuleAlert| {
        json!({
            "rule": rule.template.name, "when": rule.template.condition.format(), "priority": rule.priority_name(),
            "description": rule.description, "mode": mode.name(), "fired": fired_since.is_some(), "since": fired_since,
            "last_fired": Some(last_fired).filter(|at| **at > 0),
        })
    };
    Ok(json_response(&alerts.iter().map(alert).collect()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ModeRequest {
    mode: String,
}

pub(crate) async fn set_mode(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path((id, rule)): Path<(String, String)>,
    body: Bytes,
) -> ApiResult {
    let mode = AlertMode::parse(&parse_body::<ModeRequest>(&body)?.mode)?;
    let command = SetAlertMode { module: parse_module_id(&id)?, rule, mode };
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

pub(crate) async fn force(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path((id, rule)): Path<(String, String)>,
) -> ApiResult {
    let now_ms = app.now_ms();
    let channels =
        caller.execute(&app, &ForceAlert { module: parse_module_id(&id)?, rule, now_ms }).await?.output;
    Ok(Json(json!({ "channels": channels, "queued_ms": now_ms })).into_response())
}
