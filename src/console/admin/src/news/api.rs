//! API handlers for news.

use super::service;
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::news::{NewsItem, SaveNewsRequest};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_monitor::time::Direction;
use elpis_store::news::{self, DeleteNews, SaveNews};
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let (items, now) = (caller.store(&app)?.news().await?, app.now());
    let describe = |item: news::NewsItem| NewsItem {
        id: item.id,
        expired: item.is_expired(now),
        posted_at: item.posted_at,
        expires_at: Some(item.expires_at).filter(|at| *at != 0),
        title: item.title,
        text: item.text,
    };
    Ok(page_response(&items.into_iter().map(describe).collect::<Vec<_>>(), page))
}

async fn save(caller: &Caller, app: &App, id: Option<u32>, body: &Bytes) -> ApiResult {
    let SaveNewsRequest { title, text, expires } = parse_body(body)?;
    let expires_at = match expires {
        None => None,
        Some(input) if service::is_never(&input.0) => Some(0),
        Some(input) => {
            let clock = ClusterClock::read(&caller.store(app)?, app.now()).await?;
            Some(service::validate_expiry(clock.parse("expires", &input, Direction::Future)?, clock.now)?)
        }
    };
    let result =
        caller.execute(app, &SaveNews { id, title, text, expires_at, expected_version: None }).await?;
    Ok(json_response(&command_changes(&result)))
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    save(&caller, &app, None, &body).await
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> ApiResult {
    save(&caller, &app, Some(service::parse_id(&id)?), &body).await
}

pub(super) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    caller.execute_delete(&app, &DeleteNews(service::parse_id(&id)?)).await?;
    Ok(json_response(&Deleted { deleted: id }))
}
