//! Polls this node's gateway while remote access is on, and stores its status for the pages and for self-monitoring.

use super::gateway::{self, GatewayNode};
use elpis_console_core::app::App;
use elpis_console_core::auth::remote_sessions::records;
use elpis_console_core::http::error::ApiError;
use elpis_remote_protocol::{GatewayMessage, Request, VERSION};
use elpis_store::remote::{GATEWAY_STATUS_MAX_AGE_S, GatewayStatus};
use elpis_tasks::Next;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often an unchanged status is saved, in seconds.
const REFRESH_INTERVAL_S: i64 = GATEWAY_STATUS_MAX_AGE_S / 3;

pub(crate) async fn report(app: &App) {
    let mut task = app.tasks.start("save the status of the remote gateway", POLL_INTERVAL);
    let mut saved = GatewayStatus::default();
    loop {
        task.finish_step(refresh(app, &mut saved).await).await;
    }
}

async fn refresh(app: &App, saved: &mut GatewayStatus) -> Result<Next, ApiError> {
    if !records::settings(app).await?.is_enabled {
        return Ok(Next::OnChange);
    }
    let node = GatewayNode::local(app);
    let (sessions, error) =
        match tokio::time::timeout(POLL_TIMEOUT, gateway::request(app, &node, &Request::Status)).await {
            Ok(Ok((_, GatewayMessage::Status { version: VERSION, sessions }))) => (sessions, String::new()),
            Ok(Ok(_)) => (0, gateway::unexpected_message(&node.name).message),
            Ok(Err(failure)) => (0, failure.message),
            Err(_) => (0, gateway::unavailable(&node.name, "it does not respond").message),
        };
    let status = GatewayStatus { node: node.name, checked_at: app.now(), sessions, error };
    let is_same = (status.sessions, &status.error) == (saved.sessions, &saved.error);
    if !is_same || status.checked_at - saved.checked_at >= REFRESH_INTERVAL_S {
        records::save_gateway_status(app, &status).await?;
        *saved = status;
    }
    Ok(Next::Interval)
}
