//! API handlers for the cluster's own health: whether monitoring works, and the load of each server.

use super::service::{server_status, server_type};
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response};
use axum::extract::State;
use elpis_store::ServerRow;
use serde_json::json;
use std::sync::Arc;

/// Returns whether monitoring works. Does not need the database.
pub(crate) async fn show(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let fault = app.health.fault();
    Ok(json_response(&json!({ "monitoring": fault.is_none(), "reason": fault })))
}

pub(crate) async fn servers(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let row = |server: &ServerRow| {
        json!({
            "node": server.name, "type": server_type(server), "status": server_status(server, app.now()),
            "master": server.is_master, "address": server.address, "version": server.version, "started": server.started,
            "keepalive": server.keepalive, "threads": server.threads, "queued": server.queued, "lag_s": server.lag_s,
        })
    };
    Ok(json_response(&caller.store(&app)?.servers().await?.iter().map(row).collect()))
}
