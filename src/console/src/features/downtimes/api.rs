//! API handlers for scheduled downtimes.

use super::service::{group_name, schedule};
use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, json_response, parse_body};
use crate::http::time_input::ClusterClock;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::downtimes::{AddedDowntime, EndedDowntime};
use elpis_monitor::alert::Downtime;
use elpis_store::{EndDowntime, Group};
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let store = caller.store(&app)?;
    let clock = ClusterClock::read(&store, app.now()).await?;
    let (alerting, groups) = tokio::try_join!(store.alerting(None), store.groups())?;
    let downtimes = alerting.unwrap_or_default().downtimes;
    Ok(json_response(
        &downtimes.iter().map(|downtime| to_downtime(downtime, &groups, &clock)).collect::<Vec<_>>(),
    ))
}

fn to_downtime(
    downtime: &Downtime,
    groups: &[Group],
    clock: &ClusterClock,
) -> elpis_api::downtimes::Downtime {
    let until = downtime.active_until(clock.now, &clock.zone);
    elpis_api::downtimes::Downtime {
        id: downtime.id,
        reason: downtime.name.clone(),
        user: downtime.user.clone(),
        agent: downtime.scope.agents.clone(),
        module: downtime.scope.modules.clone(),
        group: group_name(downtime, groups).to_owned(),
        from: downtime.from,
        to: downtime.to,
        every: downtime.cron.clone(),
        length_s: downtime.length_s,
        active: until.is_some(),
        until,
        summary: downtime.describe(clock.now, &clock.zone),
    }
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let added = schedule(&caller, &app, parse_body(&body)?).await?;
    let response = AddedDowntime { id: added.output, summary: added.summary().to_owned() };
    Ok((StatusCode::CREATED, json_response(&response)).into_response())
}

pub(crate) async fn end(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let id: u32 =
        id.parse().map_err(|_| ApiError::bad_request(format!("{id:?} is not a valid downtime ID")))?;
    caller.execute_delete(&app, &EndDowntime(id)).await?;
    Ok(json_response(&EndedDowntime { ended: id }))
}
