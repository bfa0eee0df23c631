//! API handlers for data retention and manual purges.

use super::service::{PurgeRequest, prepare_purge, save};
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, parse_body};
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::ScopedStore;
use serde_json::json;
use std::sync::Arc;

async fn retention_response(store: &ScopedStore) -> ApiResult {
    let (retention, compaction) = (store.retention().await?, store.compaction().await?);
    let mut response = json!({
        "samples": retention.samples, "texts": retention.texts, "events": retention.events,
        "compact_after": compaction.days, "compact_step": compaction.step_h,
    });
    if let Some(notice) = store.history_settings().await?.hold_notice() {
        response["notice"] = notice.into();
    }
    Ok(Json(response).into_response())
}

/// `GET /api/v1/retention`: returns the retention in days; 0 means forever.
pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    retention_response(&caller.store(&app)?).await
}

/// `POST /api/v1/retention {"texts": 3}`.
pub(crate) async fn set(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    save(&caller, &app, &parse_body(&body)?).await?;
    retention_response(&caller.store(&app)?).await
}

/// `POST /api/v1/database/purge {"agent": "web-1", "older_than": 30, "dry_run": true}`.
pub(crate) async fn purge(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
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
