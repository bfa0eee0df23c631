//! API handlers.

use super::{enable, service};
use axum::extract::State;
use elpis_api::import_comparison::ImportComparisonQuery;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::query::Query;
use std::sync::Arc;

pub(super) async fn compare(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<ImportComparisonQuery>,
) -> ApiResult {
    Ok(json_response(&*service::compare(&app, &caller, &query, false).await?))
}

pub(super) async fn waiting(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&enable::waiting(&caller.store(&app)?).await?))
}

pub(super) async fn enable(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&enable::enable(&app, &caller).await?))
}
