//! The API handler for availability reports.

use super::service;
use axum::extract::State;
use elpis_api::availability::AvailabilityQuery;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::query::Query;
use std::sync::Arc;

pub(super) async fn report(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<AvailabilityQuery>,
) -> ApiResult {
    let (report, _) = Box::pin(service::build_report(&caller.store(&app)?, &query, app.now())).await?;
    Ok(json_response(&report))
}
