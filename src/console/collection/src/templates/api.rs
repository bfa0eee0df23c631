//! API handlers for templates.

use super::service;
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::PageQuery;
use elpis_api::templates::{CopyTemplateRequest, SaveTemplateRequest};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let rows = caller.store(&app)?.templates().await?;
    Ok(page_response(&rows.iter().map(service::summarize).collect::<Vec<_>>(), page))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::describe(&caller.store(&app)?.template(&name).await?)))
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    Ok(json_response(&service::save(&app, &caller, None, parse_body(&body)?).await?.1))
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let stored = service::find_custom(&app, &caller, &name).await?;
    Ok(json_response(&service::save(&app, &caller, Some(&stored), parse_body(&body)?).await?.1))
}

pub(super) async fn copy(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let original = caller.store(&app)?.template(&name).await?;
    let CopyTemplateRequest { name, group } = parse_body(&body)?;
    let request = SaveTemplateRequest {
        source: Some(service::copy_source(&original, &name)?),
        group: group.or(Some(original.group).filter(|group| !group.is_empty())),
        ..SaveTemplateRequest::default()
    };
    Ok(json_response(&service::save(&app, &caller, None, request).await?.1.changes))
}
