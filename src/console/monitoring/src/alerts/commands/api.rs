//! API handlers that read alert commands.

use super::service;
use axum::extract::{Path, State};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response};
use std::sync::Arc;

pub(super) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&service::list(&caller, &app).await?))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::find(&caller, &app, &name).await?))
}
