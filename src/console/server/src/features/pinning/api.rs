//! The API handler that lists pins.

use super::service;
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::ApiResult;
use crate::http::paging::page_response;
use crate::http::query::Query;
use axum::extract::State;
use elpis_api::common::PageQuery;
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    Ok(page_response(&service::list(&caller, &app).await?, page))
}
