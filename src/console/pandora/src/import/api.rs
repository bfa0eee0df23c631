//! API handlers for the import.

use super::{report, service};
use axum::body::Bytes;
use axum::extract::State;
use elpis_api::import::ImportReportQuery;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::paging::with_total;
use elpis_console_core::http::query::Query;
use elpis_store::pandora::runs::{CancelImport, ForgetSource};
use std::sync::Arc;

pub(super) async fn start(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    Box::pin(service::start(&caller, &app, &parse_body(&body)?)).await?;
    Ok(json_response(&service::status(&caller, &app).await?))
}

pub(super) async fn status(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&service::status(&caller, &app).await?))
}

pub(super) async fn report(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<ImportReportQuery>,
) -> ApiResult {
    let (rows, total) = report::page(&caller.store(&app)?, &query).await?;
    Ok(with_total(json_response(&rows), total))
}

pub(super) async fn download(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<ImportReportQuery>,
) -> ApiResult {
    report::download(&caller.store(&app)?, &query).await
}

pub(super) async fn cancel(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&app, &CancelImport).await?)))
}

pub(super) async fn forget(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&app, &ForgetSource).await?)))
}
