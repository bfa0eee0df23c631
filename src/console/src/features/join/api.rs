//! API handlers for adding a waiting machine to the cluster.

use super::service::{JoinRequest, start_join};
use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, parse_body};
use crate::node_status::WaitingMachine;
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;

/// `POST /api/v1/cluster/accept {"address": "10.0.0.7", "words": "…"}`. The join continues in the background
/// after the response.
pub(crate) async fn start(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: JoinRequest = parse_body(&body)?;
    Ok(Json(start_join(&caller, &app, &request).await?).into_response())
}

/// `GET /api/v1/cluster/accept`: returns the waiting machines and the progress of the latest join.
pub(crate) async fn progress(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let status = app.node.get().await;
    let status = status.as_deref().map_err(|error| ApiError::unavailable(error.to_string()))?;
    let waiting_json =
        |one: &WaitingMachine| json!({ "name": one.name, "address": one.address, "live": one.live });
    let waiting: Vec<Value> = status.waiting.iter().map(waiting_json).collect();
    let accept = status.accept.as_ref().map(|one| {
        json!({
            "address": one.address, "name": one.name, "step": one.step, "seconds": one.seconds, "done": one.done,
            "error": one.error,
        })
    });
    Ok(Json(json!({ "waiting": waiting, "accept": accept })).into_response())
}
