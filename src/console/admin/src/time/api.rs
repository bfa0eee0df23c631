//! API handlers for the cluster's time and time zone.

use axum::extract::State;
use elpis_api::time::{ResolvedTime, TimeRangeQuery};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::query::Query;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_monitor::time::zone_name;
use std::sync::Arc;

/// `GET /api/v1/time?from=yesterday&to=2h`: returns how the cluster interprets a time range.
pub(crate) async fn resolve(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<TimeRangeQuery>,
) -> ApiResult {
    let clock = ClusterClock::read(&caller.store(&app)?, app.now()).await?;
    let (from, to) = clock.parse_range(&query.from, &query.to)?;
    Ok(json_response(&ResolvedTime {
        now: clock.now,
        timezone: zone_name(&clock.zone).to_owned(),
        from,
        to,
        summary: clock.format_range((from, to)),
    }))
}
