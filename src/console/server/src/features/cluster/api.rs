//! API handlers for the cluster status.

use crate::app::App;
use crate::auth::{Caller, node_error};
use crate::http::json::ApiResult;
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use elpis_node_api::Method;
use serde_json::Value;
use std::sync::Arc;

/// `GET /api/v1/cluster`: returns the node daemon's status response unchanged.
pub(crate) async fn status(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let status = elpis_node_api::request::<Value>(&app.node.socket, Method::GET, "/v1/status", None::<&()>);
    Ok(Json(status.await.map_err(node_error)?).into_response())
}
