//! API handlers that list events, as JSON or CSV, and set their status.

use super::modules::HISTORY_AWAY;
use super::{Answer, MOST, agents, json_text, read};
use crate::access::Caller;
use crate::app::App;
use crate::csv;
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::HeaderValue;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{EventFilter, EventList, EventRow, EventState, MarkEvents};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct Which {
    agent: Option<String>,
    limit: Option<u32>,
    kind: Option<String>,
    severity: Option<String>,
    search: Option<String>,
    before: Option<u64>,
    format: Option<String>,
}

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>, Query(which): Query<Which>) -> Answer {
    let store = caller.store(&app)?;
    let agent = which.agent.as_deref().filter(|agent| !agent.is_empty());
    let agent = agents::named(&store, agent, app.now()).await?.map(|row| row.agent.id);
    let filter = EventFilter {
        agent,
        kind: which.kind.unwrap_or_default(),
        severity: which.severity.unwrap_or_default(),
        search: which.search.unwrap_or_default(),
        before: which.before,
        limit: which.limit.unwrap_or(100).clamp(1, MOST),
        ..EventFilter::default()
    };
    let EventList { rows, away, .. } = store.event_list(&filter).await?;
    let mut answer = match which.format.as_deref() {
        None | Some("" | "json") => {
            let event = |row: &EventRow| {
                json!({
                    "id": row.id, "timestamp": row.utimestamp, "type": row.event_type, "criticity": row.severity,
                    "agent": row.agent_alias, "module": row.module_name, "status": row.status, "event": row.text,
                    "notes": row.notes, "moved": row.moved,
                })
            };
            json_text(&rows.iter().map(event).collect())
        }
        Some("csv") => csv::response("events.csv", &csv(&rows, away)),
        Some(other) => {
            return Err(Refused::bad(format!("unknown format {other:?}; use json or csv")));
        }
    };
    if away {
        answer.headers_mut().insert(HISTORY_AWAY, HeaderValue::from_static("true"));
    }
    Ok(answer)
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Mark {
    state: String,
    note: String,
}

pub(crate) async fn mark(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> Answer {
    let Mark { state, note } = if body.is_empty() { Mark::default() } else { read(&body)? };
    let ids = id.split(',').map(|id| id.trim().parse()).collect::<Result<Vec<u64>, _>>();
    let ids =
        ids.map_err(|_| Refused::bad("an event ID must be a number; separate several IDs with commas"))?;
    let state = Some(state.as_str()).filter(|state| !state.is_empty());
    let state = state.map(EventState::typed).transpose().map_err(Refused::bad)?;
    let user = caller.name().to_owned();
    caller.order(&app, &MarkEvents { ids: ids.clone(), state, user, note }).await?;
    Ok(Json(json!({ "ids": ids })).into_response())
}

fn csv(rows: &[EventRow], away: bool) -> String {
    let line = |row: &EventRow| {
        let time = crate::pages::time_as(row.utimestamp, "%Y-%m-%dT%H:%M:%SZ");
        let severity = row.severity.to_string();
        [&time, &severity, &row.event_type, &row.agent_alias, &row.module_name, &row.text]
            .map(|text| csv::cell(text))
            .join(",")
    };
    let lines = rows.iter().map(line);
    let missing = away.then(|| "# older events are missing: the history database is unreachable".to_owned());
    std::iter::once("time,severity,type,agent,module,event".to_owned())
        .chain(lines)
        .chain(missing)
        .map(|line| line + "\r\n")
        .collect()
}
