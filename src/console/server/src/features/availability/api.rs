//! The API handler for availability reports.

use super::service;
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response};
use crate::http::query::Query;
use axum::extract::State;
use elpis_api::availability::AvailabilityQuery;
use std::sync::Arc;

pub(super) async fn report(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<AvailabilityQuery>,
) -> ApiResult {
    let (report, _) = Box::pin(service::build_report(&caller.store(&app)?, &query, app.now())).await?;
    Ok(json_response(&report))
}
