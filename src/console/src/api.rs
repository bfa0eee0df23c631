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
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_monitor::{ModuleId, Wanted};
use elpis_store::{Ordered, Touched};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use time_input::{ClusterClock, TimeInput};

/// Maximum size of a request body, in bytes.
pub(crate) const BODY: usize = 4 << 20;
/// Maximum number of events or samples in one response.
const MOST: u32 = 10_000;
/// Runs scheduled within this many seconds may not have reached the run history yet.
const ON_THE_WAY_S: i64 = 30;
/// Retention of the run history, in seconds. Older runs have been deleted and would count as missed.
const LEDGER_RETENTION_S: i64 = 7 * 86_400;
/// Maximum number of changed objects listed in the response to a command.
const NAMED: usize = 100;

pub(crate) type Answer = Result<Response, Refused>;

/// Fallback handler for unknown API paths.
pub(crate) async fn unknown() -> Refused {
    Refused::missing("unknown API path; the client and the server may run different versions")
}

fn json_text(value: &Value) -> Response {
    ([(CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

/// Parses a JSON request body, and reports failures in the API's error format.
pub(crate) fn read<T: DeserializeOwned>(body: &Bytes) -> Result<T, Refused> {
    serde_json::from_slice(body).map_err(|e| Refused::bad(format!("invalid request body: {e}")))
}

/// Converts a JSON object to setting values in text form. API clients may also send numbers, booleans and
/// `null`.
pub(crate) fn wanted(settings: &Value) -> Result<Wanted, Refused> {
    let Some(settings) = settings.as_object() else {
        return Err(Refused::bad("settings must be an object, such as {\"interval\": 60}"));
    };
    let typed = |(name, value): (&String, &Value)| {
        let value = match value {
            Value::String(text) => text.clone(),
            Value::Bool(is) => if *is { "yes" } else { "no" }.to_owned(),
            Value::Number(number) => number.to_string(),
            Value::Null => String::new(),
            _ => return Err(Refused::bad(format!("{name}: the value must not be a list or an object"))),
        };
        Ok((name.clone(), value))
    };
    settings.iter().map(typed).collect()
}

/// Returns the objects that a command changed, and the audit entry with which to undo it.
fn touched<T>(done: &Ordered<T>) -> Value {
    let mut answer = objects(&done.touched);
    answer["undo"] = json!(done.undo());
    answer
}

fn objects(touched: &[Touched]) -> Value {
    json!({ "changed": touched.len(), "objects": touched.iter().take(NAMED).collect::<Vec<_>>() })
}

fn module_id(text: &str) -> Result<ModuleId, Refused> {
    text.parse().map(ModuleId).map_err(|_| {
        Refused::bad(format!("{text:?} is not a valid module ID; `elpis module list` shows the IDs"))
    })
}

#[derive(Deserialize)]
pub(crate) struct OfAgent {
    agent: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Span {
    from: TimeInput,
    to: TimeInput,
}

pub(crate) async fn ledger(caller: Caller, State(app): State<Arc<App>>, Query(span): Query<Span>) -> Answer {
    let store = caller.store(&app)?;
    let (from, to) = ClusterClock::read(&store, app.now()).await?.parse_range(&span.from, &span.to)?;
    // Future runs must not count as missed.
    let to = to.unwrap_or(app.now() - ON_THE_WAY_S).min(app.now());
    let from = match from {
        Some(from) => from,
        None => store.first_scheduled().await?.unwrap_or(to).max(app.now() - LEDGER_RETENTION_S).min(to),
    };
    if from > to {
        return Err(Refused::bad(format!("the time range ends ({to}) before it begins ({from})")));
    }
    let report = store.ledger_check(from, to).await?;
    Ok(Json(report).into_response())
}

pub(crate) async fn openapi(_: Caller) -> Response {
    json_text(&crate::operations::document())
}
