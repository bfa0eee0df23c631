//! API handlers for SQL access.

use super::service;
use axum::extract::State;
use bytes::Bytes;
use elpis_api::sql::SqlQueryRequest;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_store::SettingsUpdate;
use elpis_store::sql::SetSqlAccess;
use std::sync::Arc;

pub(crate) async fn query(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let SqlQueryRequest { statement } = parse_body(&body)?;
    Ok(json_response(&service::query(&caller, &app, &statement).await?))
}

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let access = caller.store(&app)?.sql_access().await?;
    Ok(json_response(&service::status(&app, &access).await))
}

pub(crate) async fn set(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let command = SetSqlAccess(SettingsUpdate::new((), parse_settings(&parse_body(&body)?)?));
    Ok(json_response(&command_changes(&caller.execute(&app, &command).await?)))
}

pub(crate) async fn new_password(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&service::new_password(&caller, &app).await?))
}
