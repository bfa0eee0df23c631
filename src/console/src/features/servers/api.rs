//! API handlers for the cluster's own health: whether monitoring works, and the load of each server.

use super::{ApiResult, json_response};
use crate::access::Caller;
use crate::app::App;
use axum::extract::State;
use elpis_store::{ServerKind, ServerRow};
use serde_json::json;
use std::sync::Arc;

/// Returns whether monitoring works. Does not need the database.
pub(crate) async fn show(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let fault = app.health.fault();
    Ok(json_response(&json!({ "monitoring": fault.is_none(), "reason": fault })))
}

pub(crate) fn server_type(server: &ServerRow) -> &'static str {
    match server.kind {
        ServerKind::Data => "data-server",
        ServerKind::Network => "network-server",
    }
}

/// Returns `up`, `stopped`, `down`, or `unknown` if the server no longer updates its row.
pub(crate) fn server_status(server: &ServerRow, now: i64) -> &'static str {
    match server.status {
        1 if now - server.keepalive > 60 => "unknown",
        1 => "up",
        0 => "stopped",
        _ => "down",
    }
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
