//! API handlers for scheduled downtimes.

use super::{ApiResult, json_response, parse_body};
use crate::access::Caller;
use crate::api::time_input::{ClusterClock, TimeInput};
use crate::app::App;
use crate::error::ApiError;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::alert::Downtime;
use elpis_monitor::time::{Direction, Unit, parse_recurrence};
use elpis_store::{AddDowntime, CommandResult, EndDowntime, Group};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Valid range of a downtime's duration, in seconds.
const DURATION_RANGE_S: std::ops::RangeInclusive<u32> = 60..=366 * 86_400;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let store = caller.store(&app)?;
    let clock = ClusterClock::read(&store, app.now()).await?;
    let (alerting, groups) = tokio::try_join!(store.alerting(None), store.groups())?;
    let downtimes = alerting.unwrap_or_default().downtimes;
    Ok(json_response(&downtimes.iter().map(|downtime| downtime_json(downtime, &groups, &clock)).collect()))
}

/// Returns the name of the group that a downtime applies to; empty means all groups.
pub(crate) fn group_name<'a>(downtime: &Downtime, groups: &'a [Group]) -> &'a str {
    let first = downtime.scope.groups.first();
    groups.iter().find(|group| Some(&group.id) == first).map_or("", |group| &group.name)
}

fn downtime_json(downtime: &Downtime, groups: &[Group], clock: &ClusterClock) -> Value {
    let until = downtime.active_until(clock.now, &clock.zone);
    json!({
        "id": downtime.id, "reason": downtime.name, "user": downtime.user, "agent": downtime.scope.agents, "module": downtime.scope.modules,
        "group": group_name(downtime, groups), "from": downtime.from, "to": downtime.to, "every": downtime.cron, "for": downtime.length_s,
        "on": until.is_some(), "until": until, "summary": downtime.describe(clock.now, &clock.zone),
    })
}

/// A request to schedule a downtime, with unparsed values. `for` is the duration.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct DowntimeRequest {
    pub(crate) agent: String,
    pub(crate) module: String,
    pub(crate) group: String,
    #[serde(rename = "for")]
    pub(crate) length: TimeInput,
    pub(crate) from: TimeInput,
    pub(crate) every: String,
    pub(crate) reason: String,
}

pub(crate) async fn schedule(
    caller: &Caller,
    app: &App,
    request: DowntimeRequest,
) -> Result<CommandResult<u32>, ApiError> {
    let length = request.length.duration("for", Unit::Seconds, DURATION_RANGE_S)?;
    let length = length
        .ok_or_else(|| ApiError::bad_request("for: a downtime needs a duration, such as 30 min or 2 h"))?;
    let clock = ClusterClock::read(&caller.store(app)?, app.now()).await?;
    let from = clock.parse("from", &request.from, Direction::Either)?.unwrap_or(0);
    let cron = match request.every.trim() {
        "" => String::new(),
        every => parse_recurrence(every).map_err(|why| ApiError::bad_request(format!("every: {why}")))?,
    };
    let command = AddDowntime {
        reason: request.reason,
        user: caller.name().to_owned(),
        modules: request.module,
        agents: request.agent,
        group: request.group,
        from,
        duration_s: length.into(),
        cron,
    };
    caller.execute(app, &command).await
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let added = schedule(&caller, &app, parse_body(&body)?).await?;
    Ok((StatusCode::CREATED, Json(json!({ "id": added.output, "summary": added.summary() }))).into_response())
}

pub(crate) async fn end(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let id: u32 =
        id.parse().map_err(|_| ApiError::bad_request(format!("{id:?} is not a valid downtime ID")))?;
    caller.execute_delete(&app, &EndDowntime(id)).await?;
    Ok(Json(json!({ "ended": id })).into_response())
}
