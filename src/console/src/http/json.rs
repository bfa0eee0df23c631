//! The JSON API, for the CLI (on the local socket, without sign-in) and for other clients (over TLS, signed
//! in). The routes are defined in [`operations`](crate::operations).

pub(crate) mod agents;
pub(crate) mod alerts;
pub(crate) mod audit;
pub(crate) mod checks;
pub(crate) mod commands;
pub(crate) mod config;
pub(crate) mod downtimes;
pub(crate) mod events;
pub(crate) mod groups;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod module_alerts;
pub(crate) mod modules;
pub(crate) mod problems;
pub(crate) mod restore;
pub(crate) mod series;
pub(crate) mod settings;
pub(crate) mod storage;
pub(crate) mod time_input;
pub(crate) mod users;

use crate::access::Caller;
use crate::app::App;
use crate::error::ApiError;
use crate::query::Query;
use axum::Json;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_monitor::{ModuleId, SettingValues};
use elpis_store::{AuditChange, CommandResult};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use time_input::{ClusterClock, TimeInput};

/// Maximum size of a request body, in bytes.
pub(crate) const MAX_BODY_BYTES: usize = 4 << 20;
/// Maximum number of events or samples in one response.
const MAX_ROWS: u32 = 10_000;
/// Runs scheduled within this many seconds may not have reached the run history yet.
const RUN_HISTORY_LAG_S: i64 = 30;
/// Retention of the run history, in seconds. Older runs have been deleted and would count as missed.
const RUN_HISTORY_RETENTION_S: i64 = 7 * 86_400;
/// Maximum number of changed objects listed in the response to a command.
const MAX_LISTED_OBJECTS: usize = 100;

pub(crate) type ApiResult = Result<Response, ApiError>;

/// Fallback handler for unknown API paths.
pub(crate) async fn not_found() -> ApiError {
    ApiError::not_found("unknown API path; the client and the server may run different versions")
}

fn json_response(value: &Value) -> Response {
    ([(CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

/// Parses a JSON request body, and reports failures in the API's error format.
pub(crate) fn parse_body<T: DeserializeOwned>(body: &Bytes) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|e| ApiError::bad_request(format!("invalid request body: {e}")))
}

/// Converts a JSON object to setting values in text form. API clients may also send numbers, booleans and
/// `null`.
pub(crate) fn parse_settings(settings: &Value) -> Result<SettingValues, ApiError> {
    let Some(settings) = settings.as_object() else {
        return Err(ApiError::bad_request("settings must be an object, such as {\"interval\": 60}"));
    };
    let to_text = |(name, value): (&String, &Value)| {
        let value = match value {
            Value::String(text) => text.clone(),
            Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
            Value::Number(number) => number.to_string(),
            Value::Null => String::new(),
            _ => {
                return Err(ApiError::bad_request(format!(
                    "{name}: the value must not be a list or an object"
                )));
            }
        };
        Ok((name.clone(), value))
    };
    settings.iter().map(to_text).collect()
}

/// Returns the objects that a command changed, and the audit entry with which to undo it.
fn command_json<T>(result: &CommandResult<T>) -> Value {
    let mut response = changes_json(&result.affected);
    response["undo"] = json!(result.undo_id());
    response
}

fn changes_json(changes: &[AuditChange]) -> Value {
    json!({ "changed": changes.len(), "objects": changes.iter().take(MAX_LISTED_OBJECTS).collect::<Vec<_>>() })
}

fn parse_module_id(text: &str) -> Result<ModuleId, ApiError> {
    text.parse().map(ModuleId).map_err(|_| {
        ApiError::bad_request(format!("{text:?} is not a valid module ID; `elpis module list` shows the IDs"))
    })
}

#[derive(Deserialize)]
pub(crate) struct AgentQuery {
    agent: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TimeRangeQuery {
    from: TimeInput,
    to: TimeInput,
}

pub(crate) async fn check_run_history(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(range): Query<TimeRangeQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let (from, to) = ClusterClock::read(&store, app.now()).await?.parse_range(&range.from, &range.to)?;
    // Future runs must not count as missed.
    let to = to.unwrap_or(app.now() - RUN_HISTORY_LAG_S).min(app.now());
    let from = match from {
        Some(from) => from,
        None => store.first_scheduled().await?.unwrap_or(to).max(app.now() - RUN_HISTORY_RETENTION_S).min(to),
    };
    if from > to {
        return Err(ApiError::bad_request(format!("the time range ends ({to}) before it begins ({from})")));
    }
    let report = store.check_run_history(from, to).await?;
    Ok(Json(report).into_response())
}

pub(crate) async fn openapi(_: Caller) -> Response {
    json_response(&crate::operations::document())
}
