//! API handlers that read the audit log and undo changes.

use super::{Answer, json_text, touched};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use elpis_store::{AuditFilter, Undo};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct Ask {
    user: Option<String>,
    before: Option<u64>,
    limit: Option<u32>,
}

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>, Query(ask): Query<Ask>) -> Answer {
    let filter = AuditFilter {
        user: ask.user.unwrap_or_default(),
        before: ask.before,
        limit: ask.limit.unwrap_or(100),
        ..AuditFilter::default()
    };
    let rows = caller.store(&app)?.audit(&filter).await?;
    Ok(json_text(&json!(rows)))
}

fn row_id(text: &str) -> Result<u64, Refused> {
    text.parse().map_err(|_| {
        Refused::bad(format!("{text:?} is not a valid audit entry ID; `elpis audit list` shows the IDs"))
    })
}

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    Ok(json_text(&json!(caller.store(&app)?.audit_detail(row_id(&id)?).await?)))
}

pub(crate) async fn undo(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let done = caller.order(&app, &Undo(row_id(&id)?)).await?;
    let mut answer = touched(&done);
    answer["secrets_stay"] = (!done.done).into();
    Ok(Json(answer).into_response())
}
