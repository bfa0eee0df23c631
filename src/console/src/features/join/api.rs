//! Adds a waiting machine to the cluster, using the six-word join code on that machine's screen. The node
//! daemon performs the join, and the cluster status reports its progress.

use crate::access::{Caller, CsrfForm};
use crate::api::{ApiResult, parse_body};
use crate::app::App;
use crate::error::ApiError;
use crate::node_status::WaitingMachine;
use crate::pages::{ErrorPage, View};
use crate::query::Query;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinRequest {
    address: String,
    words: String,
}

async fn start_join(caller: &Caller, app: &App, request: &JoinRequest) -> Result<Value, ApiError> {
    let body = json!({ "address": request.address, "words": request.words });
    // Audit only the first word of the address: mistyped input may contain anything, including the join code.
    let address: String =
        request.address.split_whitespace().next().unwrap_or_default().chars().take(64).collect();
    caller.cluster_command(app, "/v1/cluster/accept", &body, &format!("accept {address}")).await
}

/// `POST /api/v1/cluster/accept {"address": "10.0.0.7", "words": "…"}`. The join continues in the background
/// after the response.
pub(crate) async fn api_start(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: JoinRequest = parse_body(&body)?;
    Ok(Json(start_join(&caller, &app, &request).await?).into_response())
}

/// `GET /api/v1/cluster/accept`: returns the waiting machines and the progress of the latest join.
pub(crate) async fn api_progress(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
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

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct JoinQuery {
    address: String,
}

pub(crate) async fn page(view: View, Query(query): Query<JoinQuery>) -> Response {
    view.join_page(&query.address, "")
}

#[derive(Deserialize)]
pub(crate) struct JoinForm {
    address: String,
    words: String,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<JoinForm>,
) -> Result<Response, ErrorPage> {
    let request = JoinRequest { address: form.address, words: form.words };
    Ok(match start_join(&view.caller, &app, &request).await {
        // The cluster page updates live and shows the progress of the join.
        Ok(_) => Redirect::to("/cluster").into_response(),
        Err(error) => (error.status, view.join_page(&request.address, &error.message)).into_response(),
    })
}
