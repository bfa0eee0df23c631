//! API handlers for scheduled downtimes.

use super::{Answer, json_text, read};
use crate::access::Caller;
use crate::api::time_input::{ClusterClock, TimeInput};
use crate::app::App;
use crate::error::Refused;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::alert::Downtime;
use elpis_monitor::time::{Direction, Unit, parse_recurrence};
use elpis_store::{AddDowntime, EndDowntime, Group, Ordered};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Valid range of a downtime's duration, in seconds.
const LENGTHS_S: std::ops::RangeInclusive<u32> = 60..=366 * 86_400;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let store = caller.store(&app)?;
    let clock = ClusterClock::read(&store, app.now()).await?;
    let (alerting, groups) = tokio::try_join!(store.alerting(None), store.groups())?;
    let downtimes = alerting.unwrap_or_default().downtimes;
    Ok(json_text(&downtimes.iter().map(|one| downtime_json(one, &groups, &clock)).collect()))
}

/// Returns the name of the group that a downtime applies to; empty means all groups.
pub(crate) fn group_of<'a>(downtime: &Downtime, groups: &'a [Group]) -> &'a str {
    let first = downtime.scope.groups.first();
    groups.iter().find(|group| Some(&group.id) == first).map_or("", |group| &group.name)
}

fn downtime_json(one: &Downtime, groups: &[Group], clock: &ClusterClock) -> Value {
    let until = one.active_until(clock.now, &clock.zone);
    json!({
        "id": one.id, "reason": one.name, "user": one.user, "agent": one.scope.agents, "module": one.scope.modules,
        "group": group_of(one, groups), "from": one.from, "to": one.to, "every": one.cron, "for": one.length_s,
        "on": until.is_some(), "until": until, "summary": one.describe(clock.now, &clock.zone),
    })
}

/// A request to schedule a downtime, with unparsed values. `for` is the duration.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Plan {
    pub(crate) agent: String,
    pub(crate) module: String,
    pub(crate) group: String,
    #[serde(rename = "for")]
    pub(crate) length: TimeInput,
    pub(crate) from: TimeInput,
    pub(crate) every: String,
    pub(crate) reason: String,
}

pub(crate) async fn plan(caller: &Caller, app: &App, plan: Plan) -> Result<Ordered<u32>, Refused> {
    let length = plan.length.duration("for", Unit::Seconds, LENGTHS_S)?;
    let length =
        length.ok_or_else(|| Refused::bad("for: a downtime needs a duration, such as 30 min or 2 h"))?;
    let clock = ClusterClock::read(&caller.store(app)?, app.now()).await?;
    let from = clock.parse("from", &plan.from, Direction::Either)?.unwrap_or(0);
    let cron = match plan.every.trim() {
        "" => String::new(),
        every => parse_recurrence(every).map_err(|why| Refused::bad(format!("every: {why}")))?,
    };
    let order = AddDowntime {
        reason: plan.reason,
        user: caller.name().to_owned(),
        modules: plan.module,
        agents: plan.agent,
        group: plan.group,
        from,
        length_s: length.into(),
        cron,
    };
    caller.order(app, &order).await
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let added = plan(&caller, &app, read(&body)?).await?;
    Ok((StatusCode::CREATED, Json(json!({ "id": added.done, "summary": added.summary() }))).into_response())
}

pub(crate) async fn end(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let id: u32 = id.parse().map_err(|_| Refused::bad(format!("{id:?} is not a valid downtime ID")))?;
    caller.remove(&app, &EndDowntime(id)).await?;
    Ok(Json(json!({ "ended": id })).into_response())
}
