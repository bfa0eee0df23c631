//! API handlers for remote configurations.

use super::service;
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::agent_config::{ApproveUploadRequest, ConfigDiffQuery, RestoreConfigRequest};
use elpis_api::common::PageQuery;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use std::sync::Arc;

async fn agent_name(caller: &Caller, app: &App, key: &str) -> Result<String, ApiError> {
    Ok(service::find_agent(caller, app, key).await?.agent.name)
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(key): Path<String>) -> ApiResult {
    let row = service::find_agent(&caller, &app, &key).await?;
    Ok(json_response(&service::show(&caller, &app, &row.agent).await?))
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    body: Bytes,
) -> ApiResult {
    let agent = agent_name(&caller, &app, &key).await?;
    Ok(json_response(&service::save(&caller, &app, &agent, parse_body(&body)?).await?))
}

pub(super) async fn history(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let agent = agent_name(&caller, &app, &key).await?;
    Ok(page_response(&service::history(&caller, &app, &agent).await?, page))
}

pub(super) async fn version(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path((key, version)): Path<(String, u32)>,
    Query(query): Query<ConfigDiffQuery>,
) -> ApiResult {
    let agent = service::find_agent(&caller, &app, &key).await?.agent;
    Ok(json_response(&service::version(&caller, &app, &agent, version, query.from).await?))
}

pub(super) async fn restore(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    body: Bytes,
) -> ApiResult {
    let RestoreConfigRequest { version } = parse_body(&body)?;
    let agent = agent_name(&caller, &app, &key).await?;
    Ok(json_response(&service::restore(&caller, &app, &agent, version).await?))
}

pub(super) async fn approve(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    body: Bytes,
) -> ApiResult {
    let ApproveUploadRequest { sha256 } = parse_body(&body)?;
    let agent = agent_name(&caller, &app, &key).await?;
    Ok(json_response(&service::approve(&caller, &app, &agent, &sha256).await?))
}

pub(super) async fn switch(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
) -> ApiResult {
    let agent = agent_name(&caller, &app, &key).await?;
    Ok(json_response(&command_changes(&service::switch(&caller, &app, &agent).await?)))
}
