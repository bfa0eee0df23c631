//! API handlers for the cluster's own health: whether monitoring works, and the load of each server.

use super::service::{server_status, server_type};
use axum::extract::State;
use elpis_api::cluster::{Health, Server};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_store::ServerRow;
use std::sync::Arc;

/// Returns whether monitoring works. Does not need the database.
pub(crate) async fn show(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let fault = app.health.fault().map(|fault| fault.to_string());
    Ok(json_response(&Health { monitoring: fault.is_none(), reason: fault }))
}

pub(crate) async fn servers(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let row = |server: &ServerRow| Server {
        node: server.name.clone(),
        server_type: server_type(server).to_owned(),
        status: server_status(server, app.now()).to_owned(),
        master: server.is_master,
        address: server.address.clone(),
        version: server.version.clone(),
        started: server.started,
        keepalive: server.keepalive,
        threads: server.threads,
        queued: server.queued,
        lag_s: server.lag_s,
    };
    Ok(json_response(&caller.store(&app)?.servers().await?.iter().map(row).collect::<Vec<_>>()))
}
