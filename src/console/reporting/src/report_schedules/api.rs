//! API handlers for report schedules.

use super::service;
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::report_schedules::SaveReportScheduleRequest;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use serde_json::json;
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    Ok(page_response(&service::list(&app, &caller).await?, page))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&service::detail(&app, &caller, &id).await?))
}

async fn save(caller: &Caller, app: &App, id: Option<u32>, body: &Bytes) -> ApiResult {
    let mut request: SaveReportScheduleRequest = parse_body(body)?;
    let recipients = request.recipients.take().map(|list| ("recipients".to_owned(), list.join(",")));
    let mut values = parse_settings(&json!(request))?;
    values.extend(recipients);
    Ok(json_response(&command_changes(
        &caller.execute(app, &service::save_command(app, caller, id, values)).await?,
    )))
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

pub(super) async fn send(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&command_changes(&service::send_now(&app, &caller, service::parse_id(&id)?).await?)))
}

pub(super) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    service::delete(&app, &caller, &id).await?;
    Ok(json_response(&Deleted { deleted: id }))
}
