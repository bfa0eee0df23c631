//! API handlers for sessions, lockouts and second factors.

use super::service;
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::PageQuery;
use elpis_api::sign_in::{Lockout, OpenSession, RemovedFactors, Unlocked, UserQuery};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use std::sync::Arc;

fn split(query: UserQuery) -> (String, PageQuery) {
    (query.user.unwrap_or_default(), PageQuery { limit: query.limit, offset: query.offset })
}

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<UserQuery>,
) -> ApiResult {
    let (user, page) = split(query);
    let rows = caller.store(&app)?.managed_sessions(caller.access(), &user, app.now()).await?;
    let sessions = rows.into_iter().map(|row| OpenSession {
        id: row.id,
        user: row.user,
        method: row.method,
        second_factor: row.second_factor,
        address: row.address,
        browser: row.browser,
        started: row.created,
        last_activity: row.last_activity,
        expires_at: row.expires,
    });
    Ok(page_response(&sessions.collect::<Vec<_>>(), page))
}

pub(super) async fn end(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&service::end_managed(&caller, &app, Some(id), String::new()).await?))
}

pub(super) async fn end_all(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(user): Path<String>,
) -> ApiResult {
    Ok(json_response(&service::end_managed(&caller, &app, None, user).await?))
}

pub(super) async fn lockouts(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<UserQuery>,
) -> ApiResult {
    let (user, page) = split(query);
    let rows = caller.store(&app)?.lockouts(caller.access(), &user, app.now()).await?;
    let lockouts =
        rows.into_iter().map(|row| Lockout { user: row.user, source: row.source, expires_at: row.expires });
    Ok(page_response(&lockouts.collect::<Vec<_>>(), page))
}

pub(super) async fn unlock(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    Ok(json_response(&Unlocked { changed: service::unlock(&caller, &app, parse_body(&body)?).await? }))
}

pub(super) async fn reset_factors(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(user): Path<String>,
) -> ApiResult {
    let removed = service::reset_factors(&caller, &app, &user).await?;
    Ok(json_response(&RemovedFactors { user, removed }))
}
