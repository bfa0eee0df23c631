//! API handlers for credentials.

use super::service;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::common::{Deleted, PageQuery};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_store::credentials::{DeleteCredential, SaveCredential, SaveMode};
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let rows = caller.store(&app)?.credentials().await?;
    Ok(page_response(&rows.iter().map(service::describe).collect::<Vec<_>>(), page))
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let mut values = parse_settings(&parse_body(&body)?)?;
    let name = values.remove("name").unwrap_or_default();
    let added = service::save(&caller, &app, &SaveCredential::new(&name, values, SaveMode::Add)).await?;
    Ok((StatusCode::CREATED, json_response(&command_changes(&added))).into_response())
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let command = SaveCredential::new(&name, parse_settings(&parse_body(&body)?)?, SaveMode::Change);
    Ok(json_response(&command_changes(&service::save(&caller, &app, &command).await?)))
}

pub(super) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    caller.execute_delete(&app, &DeleteCredential(name.clone())).await?;
    Ok(json_response(&Deleted { deleted: name }))
}
