//! API handlers for failover drills.

use super::service;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::common::PageQuery;
use elpis_api::drills::PreconditionsQuery;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use std::sync::Arc;

pub(crate) async fn list(_: Caller, State(app): State<Arc<App>>, Query(page): Query<PageQuery>) -> ApiResult {
    Ok(page_response(&service::list(&app).await?, page))
}

pub(crate) async fn show(_: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&service::find(&app, &id).await?))
}

pub(crate) async fn preconditions(
    _: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<PreconditionsQuery>,
) -> ApiResult {
    Ok(json_response(&service::preconditions(&app, &query.node).await?))
}

pub(crate) async fn start(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let drill = service::start(&caller, &app, &parse_body(&body)?).await?;
    Ok((StatusCode::ACCEPTED, json_response(&drill)).into_response())
}
