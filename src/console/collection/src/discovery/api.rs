//! API handlers for discovery.

use super::{review, service};
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::PageQuery;
use elpis_api::discovery::{DiscoveredHostQuery, HostSelection};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_console_core::http::paging::{page_response, with_total};
use elpis_console_core::http::query::Query;
use elpis_store::discovery::CancelScan;
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    Ok(page_response(&service::list(&app, &caller).await?, page))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::show(&app, &caller, &name).await?))
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let command = service::save_command(&app, None, parse_settings(&parse_body(&body)?)?);
    Ok(json_response(&command_changes(&Box::pin(caller.execute(&app, &command)).await?)))
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let mut values = parse_settings(&parse_body(&body)?)?;
    if let Some(new_name) = values.remove("rename") {
        values.insert("name".to_owned(), new_name);
    }
    let command = service::save_command(&app, Some(name), values);
    Ok(json_response(&command_changes(&Box::pin(caller.execute(&app, &command)).await?)))
}

pub(super) async fn run(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    service::request_scan(&app, &caller, &name).await?;
    Ok(json_response(&service::show(&app, &caller, &name).await?))
}

pub(super) async fn cancel(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&app, &CancelScan(name)).await?)))
}

pub(super) async fn results(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Query(query): Query<DiscoveredHostQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let hosts = store.discovered_hosts(&store.discovery_task(&name).await?).await?;
    let matching = service::filter_by_state(&hosts, query.state.as_deref().unwrap_or_default())?;
    let rest = matching.iter().copied().skip(query.offset.unwrap_or(0) as usize);
    let page: Vec<_> = rest.take(query.limit.map_or(usize::MAX, |limit| limit as usize)).collect();
    Ok(with_total(
        json_response(&service::describe_hosts(&store, &hosts, &page).await?),
        matching.len() as u64,
    ))
}

/// Accepts, ignores or unignores hosts.
pub(super) async fn review(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let (store, selection) = (caller.store(&app)?, parse_body::<HostSelection>(&body)?);
    let hosts = store.discovered_hosts(&store.discovery_task(&name).await?).await?;
    let ids = review::select(&caller, &hosts, &selection)?;
    Ok(json_response(&review::apply(&app, &caller, &name, &ids).await?))
}
