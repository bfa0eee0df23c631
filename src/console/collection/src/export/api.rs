//! API handlers for export targets.

use super::service;
use axum::extract::{Path, State};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response};
use std::sync::Arc;

pub(super) async fn set_paused<const PAUSED: bool>(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&app, &service::pause_command(&name, PAUSED)).await?)))
}

pub(super) async fn test(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::test(&caller, &app, &name).await?))
}
