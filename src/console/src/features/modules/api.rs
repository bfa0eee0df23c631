//! API handlers that list, change (singly or in bulk), run and delete modules.

use super::service::{HISTORY_UNREACHABLE_HEADER, find_by_id, parse_module_id, preview_thresholds};
use crate::app::App;
use crate::auth::Caller;
use crate::features::agents;
use crate::http::error::ApiError;
use crate::http::json::{
    ApiResult, MAX_ROWS, changes_json, command_json, json_response, parse_body, parse_settings,
};
use crate::http::query::Query;
use crate::http::time_input::{ClusterClock, TimeInput};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::HeaderValue;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::setting::{FieldType, MODULE_SETTINGS};
use elpis_monitor::{ModuleId, SettingValues};
use elpis_store::{
    DeleteModule, ModuleFilter, ModulePattern, ModuleRow, RunCheck, ServerKind, SetModules, SettingsUpdate,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<AgentQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let agent = agents::service::find_optional(&store, query.agent.as_deref(), app.now())
        .await?
        .map(|row| row.agent.id);
    let rows = store.modules(&ModuleFilter { agent, ..ModuleFilter::default() }).await?;
    Ok(json_response(&rows.iter().map(module_json).collect()))
}

fn module_json(row: &ModuleRow) -> Value {
    json!({
        "id": row.module.id.0, "agent": row.agent, "name": row.module.name, "type": row.module.module_type.name(),
        "status": row.state.status.as_str(), "value": row.state.data, "timestamp": row.state.timestamp,
        "running_by": row.running_by, "remark": row.state.last_error, "alert_fired": row.fired,
    })
}

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let row = find_by_id(&caller.store(&app)?, parse_module_id(&id)?).await?;
    let readable = MODULE_SETTINGS
        .iter()
        .filter(|one| (one.applies_to)(&row.module) && one.field_type != FieldType::Secret);
    let mut response = module_json(&row);
    response["settings"] =
        readable.map(|one| (one.name.to_owned(), Value::from((one.get)(&row.module)))).collect();
    Ok(json_response(&response))
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct HistoryQuery {
    from: TimeInput,
    to: TimeInput,
    limit: Option<u32>,
}

/// Returns a module's stored samples, newest first.
pub(crate) async fn history(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(query): Query<HistoryQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let module = find_by_id(&store, parse_module_id(&id)?).await?.module;
    let limit = query.limit.unwrap_or(100).clamp(1, MAX_ROWS);
    let clock = ClusterClock::read(&store, app.now()).await?;
    let range = clock.parse_range(&query.from, &query.to)?;
    let (from, to) = (range.0.unwrap_or(0), range.1.unwrap_or(i64::MAX));
    if from > to {
        return Err(ApiError::bad_request(format!(
            "the time range ends ({to}) before it begins ({from}); swap from and to"
        )));
    }
    let (rows, history_unreachable) = store.newest_with_status(&module, (from, to), limit).await?;
    let value = |(at, value): &(i64, elpis_monitor::Value)| match value {
        elpis_monitor::Value::Number(number) => json!({ "timestamp": at, "value": number }),
        elpis_monitor::Value::Text(text) => json!({ "timestamp": at, "value": text }),
    };
    let mut response = json_response(&rows.iter().map(value).collect());
    if let (Ok(summary), false) = (HeaderValue::try_from(clock.format_range(range)), range == (None, None)) {
        response.headers_mut().insert("x-time-range", summary);
    }
    if history_unreachable {
        // Use a header so that the body stays the plain list that API clients expect.
        response.headers_mut().insert(HISTORY_UNREACHABLE_HEADER, HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// `GET /api/v1/modules/7/try?critical=90..`: previews thresholds without changing anything.
pub(crate) async fn preview(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(settings): Query<SettingValues>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let row = find_by_id(&store, parse_module_id(&id)?).await?;
    Ok(Json(preview_thresholds(&store, &row, &settings, app.now()).await?).into_response())
}

/// Changes the settings of one module.
pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> ApiResult {
    let change = SettingsUpdate::new(parse_module_id(&id)?, parse_settings(&parse_body(&body)?)?);
    Ok(Json(command_json(&caller.execute(&app, &SetModules(vec![change])).await?)).into_response())
}

/// A request to change several modules, selected by ID or by name pattern.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BulkSetRequest {
    #[serde(default)]
    name: String,
    #[serde(default)]
    agent: String,
    #[serde(default)]
    checks: bool,
    #[serde(default)]
    ids: Vec<u32>,
    settings: Value,
    #[serde(default)]
    dry_run: bool,
}

pub(crate) async fn set_many(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: BulkSetRequest = parse_body(&body)?;
    let settings = parse_settings(&request.settings)?;
    let single_id = request.name.strip_prefix("id:").map(parse_module_id).transpose()?;
    let ids: Vec<ModuleId> = match request.ids.as_slice() {
        [] if let Some(id) = single_id => vec![id],
        [] if request.name.is_empty() && request.agent.is_empty() => {
            return Err(ApiError::bad_request(
                "no modules selected; specify a module name, an agent, or * for all",
            ));
        }
        [] => {
            let kind = request.checks.then_some(ServerKind::Network);
            let pattern = ModulePattern { name: request.name.clone(), agent: request.agent.clone(), kind };
            caller.store(&app)?.find_modules(&pattern).await?.into_iter().map(|(id, ..)| id).collect()
        }
        ids => ids.iter().map(|id| ModuleId(*id)).collect(),
    };
    if ids.is_empty() {
        let what = if request.checks { "check" } else { "module" };
        let of = if request.agent.is_empty() { String::new() } else { format!(" of {}", request.agent) };
        return Err(ApiError::not_found(format!(
            "no {what}{of} matches {}; use `elpis {what} list` to see all of them",
            request.name
        )));
    }
    let command = SetModules(agents::service::changes(ids.iter().copied(), &settings));
    let mut response = match request.dry_run {
        true => changes_json(&caller.dry_run(&app, &command).await?.affected),
        false => command_json(&caller.execute(&app, &command).await?),
    };
    response["matched"] = ids.len().into();
    Ok(Json(response).into_response())
}

pub(crate) async fn run(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let id = parse_module_id(&id)?;
    caller.execute(&app, &RunCheck(id)).await?;
    Ok(Json(json!({ "run": id.0 })).into_response())
}

pub(crate) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let id = parse_module_id(&id)?;
    caller.execute_delete(&app, &DeleteModule(id)).await?;
    Ok(Json(json!({ "deleted": id.0 })).into_response())
}

#[derive(Deserialize)]
pub(crate) struct AgentQuery {
    agent: Option<String>,
}
