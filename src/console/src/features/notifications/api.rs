//! API handlers for the notification log.

use crate::app::App;
use crate::auth::Caller;
use crate::features::modules::service::parse_module_id;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, MAX_ROWS, command_json, json_response};
use crate::http::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use elpis_store::{NotificationFilter, NotificationRow, ReviewNotification};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct NotificationQuery {
    state: Option<String>,
    module: Option<String>,
    before: Option<u64>,
    limit: Option<u32>,
}

fn notification_json(notification: &NotificationRow) -> Value {
    json!({
        "id": notification.id, "way": notification.channel, "kind": notification.kind.as_str(), "agent": notification.payload.agent,
        "module": notification.payload.module, "id_module": notification.module.0, "status": notification.payload.status.as_str(),
        "state": notification.state, "queued_ms": notification.queued_ms, "sent_ms": notification.sent_ms, "tries": notification.attempts,
        "possible_repeat": notification.repeated, "result": notification.result, "modules": notification.module_count,
        "rule": notification.payload.rule, "priority": notification.payload.priority,
    })
}

pub(crate) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<NotificationQuery>,
) -> ApiResult {
    let modules = query.module.as_deref().map(parse_module_id).transpose()?.into_iter().collect();
    let filter = NotificationFilter {
        modules,
        state: query.state.unwrap_or_default(),
        before: query.before,
        limit: query.limit.unwrap_or(100).clamp(1, MAX_ROWS),
    };
    let rows = caller.store(&app)?.notifications(&filter).await?;
    Ok(json_response(&rows.iter().map(notification_json).collect()))
}

/// Parses a notification ID from a URL path.
fn parse_notification_id(input: &str) -> Result<u64, ApiError> {
    input.parse().map_err(|_| ApiError::bad_request(format!("{input:?} is not a valid notification ID")))
}

pub(crate) async fn resend(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let command = ReviewNotification::Resend(parse_notification_id(&id)?, app.now_ms());
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

pub(crate) async fn dismiss(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> ApiResult {
    let command = ReviewNotification::Dismiss(parse_notification_id(&id)?);
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}
