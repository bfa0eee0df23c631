//! The form and the API for manually purging old data of selected modules before its retention expires. The
//! rows are counted first, then the purge is requested.

use crate::access::{Caller, CsrfForm};
use crate::api::time_input::TimeInput;
use crate::api::{ApiResult, parse_body};
use crate::app::App;
use crate::error::ApiError;
use crate::pages::{ErrorPage, View, flash};
use crate::retention::MAX_DAYS;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_monitor::ModuleType;
use elpis_monitor::time::Unit;
use elpis_store::{PurgeSelection, RequestPurge};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PurgeRequest {
    agent: String,
    group: String,
    #[serde(rename = "type")]
    kind: String,
    older_than: TimeInput,
    dry_run: bool,
}

/// Resolves the selection, counts the affected rows and returns the purge command.
async fn prepare_purge(caller: &Caller, app: &App, request: &PurgeRequest) -> Result<RequestPurge, ApiError> {
    let store = caller.store(app)?;
    let (mut agent, mut group, mut kind, mut selection) = (None, None, None, Vec::new());
    let non_empty = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    if let Some(key) = non_empty(&request.agent) {
        // A bare ID is accepted only for reads, not for deletion.
        let row = store.resolve_agent(&key, app.now()).await?;
        let row = row.ok_or_else(|| {
            ApiError::not_found(format!("agent {key} not found; `elpis agent list` shows all agents"))
        })?;
        selection.push(format!("agent {}", row.agent.name));
        agent = Some(row.agent.id);
    }
    if let Some(name) = non_empty(&request.group) {
        let groups = store.groups().await?;
        let found = groups.iter().find(|one| one.name == name);
        let found = found.ok_or_else(|| {
            ApiError::not_found(format!("group {name} not found; `elpis group list` shows all groups"))
        })?;
        selection.push(format!("group {name}"));
        group = Some(found.id);
    }
    if let Some(name) = non_empty(&request.kind) {
        let found = ModuleType::from_name(&name);
        kind = Some(found.ok_or_else(|| {
            ApiError::bad_request(format!(
                "unknown module type {name}; valid types include generic_data and remote_icmp"
            ))
        })?);
        selection.push(format!("modules of type {name}"));
    }
    let days = request.older_than.duration("older_than", Unit::Days, 1..=MAX_DAYS)?.unwrap_or(0);
    let scope = PurgeSelection::new(agent, group, kind, days, app.now())?;
    let counted = store.count_purge(&scope).await?;
    Ok(RequestPurge { selection: scope, description: selection.join(", "), days, counts: counted })
}

/// `POST /api/v1/database/purge {"agent": "web-1", "older_than": 30, "dry_run": true}`.
pub(crate) async fn api_purge(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: PurgeRequest = parse_body(&body)?;
    let command = prepare_purge(&caller, &app, &request).await?;
    let is_started = !request.dry_run && command.counts.rows() > 0;
    if is_started {
        caller.execute(&app, &command).await?;
    }
    let count = command.counts;
    Ok(Json(json!({
        "of": command.description, "older_than": command.days, "numbers": count.numbers, "texts": count.texts, "events": count.events,
        "kinds": count.descriptions(), "begins": is_started,
    }))
    .into_response())
}

/// The purge form.
#[derive(Debug, Deserialize)]
pub(crate) struct PurgeForm {
    #[serde(default)]
    pub(crate) agent: String,
    #[serde(default)]
    pub(crate) group: String,
    #[serde(default, rename = "type")]
    pub(crate) kind: String,
    pub(crate) older_than: String,
    /// The row count that was shown, and the user's input to confirm it.
    rows: Option<String>,
    confirm: Option<String>,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<PurgeForm>,
) -> Result<Response, ErrorPage> {
    let older_than = TimeInput(form.older_than.clone());
    let (agent, group, kind) = (form.agent.clone(), form.group.clone(), form.kind.clone());
    let command =
        prepare_purge(&view.caller, &app, &PurgeRequest { agent, group, kind, older_than, dry_run: false })
            .await?;
    let error = match (&form.rows, &form.confirm) {
        (Some(rows), Some(confirm)) if confirm.trim() == rows => {
            view.caller.execute(&app, &command).await?;
            return Ok(flash::redirect_with("/cluster/jobs", "purging"));
        }
        (_, Some(confirm)) => format!("{confirm:?} does not match the number of rows; nothing was deleted"),
        _ => String::new(),
    };
    Ok(view.purge_page(&form, &command, &error))
}
