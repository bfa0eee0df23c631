//! API handlers that read the audit log and undo changes.

use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, command_json, json_response};
use crate::http::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use elpis_store::{AuditFilter, Undo};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct AuditQuery {
    user: Option<String>,
    before: Option<u64>,
    limit: Option<u32>,
}

pub(crate) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<AuditQuery>,
) -> ApiResult {
    let filter = AuditFilter {
        user: query.user.unwrap_or_default(),
        before: query.before,
        limit: query.limit.unwrap_or(100),
        ..AuditFilter::default()
    };
    let rows = caller.store(&app)?.audit(&filter).await?;
    Ok(json_response(&json!(rows)))
}

fn parse_entry_id(text: &str) -> Result<u64, ApiError> {
    text.parse().map_err(|_| {
        ApiError::bad_request(format!(
            "{text:?} is not a valid audit entry ID; `elpis audit list` shows the IDs"
        ))
    })
}

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&json!(caller.store(&app)?.audit_detail(parse_entry_id(&id)?).await?)))
}

pub(crate) async fn undo(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let result = caller.execute(&app, &Undo(parse_entry_id(&id)?)).await?;
    let mut response = command_json(&result);
    response["secrets_stay"] = (!result.output).into();
    Ok(Json(response).into_response())
}
