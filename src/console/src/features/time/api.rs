//! API handlers for the cluster's time and time zone.

use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response};
use crate::http::query::Query;
use crate::http::time_input::{ClusterClock, TimeInput};
use axum::extract::State;
use elpis_monitor::time::zone_name;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct RangeQuery {
    from: TimeInput,
    to: TimeInput,
}

/// `GET /api/v1/time?from=yesterday&to=2h`: returns how the cluster interprets a time range.
pub(crate) async fn resolve(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<RangeQuery>,
) -> ApiResult {
    let clock = ClusterClock::read(&caller.store(&app)?, app.now()).await?;
    let (from, to) = clock.parse_range(&query.from, &query.to)?;
    Ok(json_response(&json!({
        "now": clock.now, "timezone": zone_name(&clock.zone), "from": from, "to": to, "summary": clock.format_range((from, to)),
    })))
}
