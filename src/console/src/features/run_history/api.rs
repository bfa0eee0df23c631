//! API handlers for the run history of network checks.

use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::ApiResult;
use crate::http::query::Query;
use crate::http::time_input::{ClusterClock, TimeInput};
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde::Deserialize;
use std::sync::Arc;

/// Runs scheduled within this many seconds may not have reached the run history yet.
const RUN_HISTORY_LAG_S: i64 = 30;
/// Retention of the run history, in seconds. Older runs have been deleted and would count as missed.
const RUN_HISTORY_RETENTION_S: i64 = 7 * 86_400;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TimeRangeQuery {
    from: TimeInput,
    to: TimeInput,
}

pub(crate) async fn check(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(range): Query<TimeRangeQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let (from, to) = ClusterClock::read(&store, app.now()).await?.parse_range(&range.from, &range.to)?;
    // Future runs must not count as missed.
    let to = to.unwrap_or(app.now() - RUN_HISTORY_LAG_S).min(app.now());
    let from = match from {
        Some(from) => from,
        None => store.first_scheduled().await?.unwrap_or(to).max(app.now() - RUN_HISTORY_RETENTION_S).min(to),
    };
    if from > to {
        return Err(ApiError::bad_request(format!("the time range ends ({to}) before it begins ({from})")));
    }
    let report = store.check_run_history(from, to).await?;
    Ok(Json(report).into_response())
}
