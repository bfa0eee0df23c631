//! API handlers for export targets.

use super::service;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::common::{Deleted, PageQuery};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_store::{DeleteExportTarget, SaveExportTarget};
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    Ok(page_response(&service::list(&caller, &app).await?, page))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::describe(&service::find(&caller, &app, &name).await?, &app)))
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let mut values = parse_settings(&parse_body(&body)?)?;
    let name = values.remove("name").unwrap_or_default();
    if !values.contains_key("protocol") {
        return Err(ApiError::bad_request(service::PROTOCOL_REQUIRED));
    }
    let added = service::save(&caller, &app, &SaveExportTarget::new(&name, values, true)).await?;
    Ok((StatusCode::CREATED, json_response(&command_changes(&added))).into_response())
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let command = SaveExportTarget::new(&name, parse_settings(&parse_body(&body)?)?, false);
    Ok(json_response(&command_changes(&service::save(&caller, &app, &command).await?)))
}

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

pub(super) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    caller.execute_delete(&app, &DeleteExportTarget(name.clone())).await?;
    Ok(json_response(&Deleted { deleted: name }))
}
