//! API handlers for menu links.

use super::service;
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::menu_links::{MenuLink, SetMenuLinkRequest};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let links = caller.store(&app)?.menu_links().await?;
    let links: Vec<_> = links.into_iter().map(|link| MenuLink { name: link.name, url: link.url }).collect();
    Ok(page_response(&links, page))
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let SetMenuLinkRequest { url } = parse_body(&body)?;
    Ok(json_response(&command_changes(&service::set(&caller, &app, &name, &url).await?)))
}

pub(super) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    service::delete(&caller, &app, &name).await?;
    Ok(json_response(&Deleted { deleted: name }))
}
