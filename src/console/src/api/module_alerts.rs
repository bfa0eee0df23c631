//! API handlers for a module's alert rules: list them, put them on standby, disable them or force them to
//! fire.

use super::{Answer, json_text, module_id, modules, read, touched};
use crate::access::Caller;
use crate::app::App;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{AlertMode, ForceAlert, ModuleAlert, SetAlertMode};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let store = caller.store(&app)?;
    let alerts = store.module_alerts(&modules::by_id(&store, module_id(&id)?).await?).await?;
    let alert = |ModuleAlert { rule, mode, fired_since, last_fired }: &ModuleAlert| {
        json!({
            "rule": rule.template.name, "when": rule.template.condition.shown(), "priority": rule.priority_name(),
            "description": rule.description, "mode": mode.name(), "fired": fired_since.is_some(), "since": fired_since,
            "last_fired": Some(last_fired).filter(|at| **at > 0),
        })
    };
    Ok(json_text(&alerts.iter().map(alert).collect()))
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
) -> Answer {
    let mode = AlertMode::parse(&read::<ModeRequest>(&body)?.mode)?;
    let command = SetAlertMode { module: module_id(&id)?, rule, mode };
    Ok(Json(touched(&caller.order(&app, &command).await?)).into_response())
}

pub(crate) async fn force(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path((id, rule)): Path<(String, String)>,
) -> Answer {
    let now_ms = app.now_ms();
    let channels = caller.order(&app, &ForceAlert { module: module_id(&id)?, rule, now_ms }).await?.done;
    Ok(Json(json!({ "channels": channels, "queued_ms": now_ms })).into_response())
}
