//! API handlers that list, acknowledge and unacknowledge current problems.

use super::{Answer, json_text, module_id, read};
use crate::access::Caller;
use crate::api::time_input::{ClusterClock, TimeInput};
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::time::{Direction, Unit};
use elpis_store::{Acknowledge, FiredAlert, HandBack, MessageRow, Problem, ProblemQuery, Store, StoreError};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// The maximum and default number of problems in one response.
const MAX_LIMIT: u32 = 10_000;
/// Maximum snooze duration, in seconds: ten years.
const MAX_SNOOZE_S: u32 = 3650 * 86_400;

/// Returns the UTC offset of the cluster's time zone, in seconds. Downtimes are scheduled in that time zone.
pub(crate) async fn local_offset_s(store: &Store, now: i64) -> Result<i64, StoreError> {
    Ok(elpis_store::local_offset_s(&store.general().await?.rules, now))
}

pub(crate) fn told(message: &MessageRow) -> Value {
    let at = if message.sent_ms > 0 { message.sent_ms } else { message.due_ms };
    let (who, way) = if message.to.is_empty() { (&message.way, "webhook") } else { (&message.to, "mail") };
    json!({
        "who": who, "way": way, "at": at.div_euclid(1000), "result": message.state, "answer": message.result,
        "about": message.kind.as_str(), "possible_repeat": message.repeated,
    })
}

fn problem_json(problem: &Problem) -> Value {
    let alert = |FiredAlert { rule, priority, condition, since, standby }: &FiredAlert| json!({ "rule": rule, "priority": priority, "when": condition, "since": since, "standby": standby });
    let owner = problem.owner.as_ref();
    let module = Some(&problem.module).filter(|name| !name.is_empty());
    json!({
        "id": problem.modules.first().map(|id| id.0), "agent": problem.agent_name, "alias": problem.agent_alias,
        "group": problem.group, "module": module, "modules": problem.modules.len(), "status": problem.status_name(),
        "since": problem.since, "value": problem.value.0, "shown": problem.value.1, "limit": problem.limit,
        "remark": problem.remark, "acknowledged_by": owner.map(|owner| &owner.user), "note": owner.map(|owner| &owner.note),
        "until": owner.map(|owner| owner.until).filter(|until| *until > 0),
        "held_back_by": Some(&problem.held).filter(|why| !why.is_empty()),
        "priority": problem.alerts.first().map(|alert| alert.priority),
        "alerts": problem.alerts.iter().map(alert).collect::<Vec<_>>(),
        "told": problem.told.iter().map(told).collect::<Vec<_>>(),
    })
}

#[derive(Deserialize)]
pub(crate) struct Paging {
    limit: Option<u32>,
    offset: Option<u32>,
}

/// Lists the problems. The `X-Total-Count` header holds the total number, and `Link` points to the next page
/// if there is one.
pub(crate) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(paging): Query<Paging>,
) -> Answer {
    let (limit, offset) = (paging.limit.unwrap_or(MAX_LIMIT), paging.offset.unwrap_or(0));
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(Refused::bad(format!(
            "limit: {limit} is not between 1 and {MAX_LIMIT}; use offset to read further problems"
        )));
    }
    let page =
        caller.store(&app)?.problems(app.now(), ProblemQuery { offset, limit, by_attention: false }).await?;
    if page.total() == 0 {
        app.health.confirm_no_problems()?;
    }
    let next = offset as usize + page.problems.len();
    let link = (next < page.total())
        .then(|| [("link", format!("</api/v1/problems?limit={limit}&offset={next}>; rel=\"next\""))]);
    let body = json_text(&page.problems.iter().map(problem_json).collect());
    Ok(([("x-total-count", page.total().to_string())], link, body).into_response())
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Ack {
    note: String,
    /// End of the acknowledgement; empty or 0 means until the problem is resolved.
    until: TimeInput,
    /// Alternative to `until`: a duration from now, such as `2 h`.
    #[serde(rename = "for")]
    length: TimeInput,
}

/// Returns the Unix time at which an acknowledgement ends, from `length` or else from `until`; 0 means when
/// the problem is resolved.
pub(crate) fn snooze_end(
    clock: &ClusterClock,
    length: &TimeInput,
    until: &TimeInput,
) -> Result<i64, Refused> {
    Ok(match length.duration("for", Unit::Seconds, 1..=MAX_SNOOZE_S)? {
        Some(seconds) => clock.now + i64::from(seconds),
        None => clock.parse("until", until, Direction::Future)?.unwrap_or(0),
    })
}

pub(crate) async fn acknowledge(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> Answer {
    let ack: Ack = if body.is_empty() { Ack::default() } else { read(&body)? };
    let clock = ClusterClock::read(&caller.store(&app)?, app.now()).await?;
    let until = snooze_end(&clock, &ack.length, &ack.until)?;
    let id = module_id(&id)?;
    let modules = caller.store(&app)?.modules_of_problems(&[id], app.now()).await?;
    let user = caller.name().to_owned();
    caller.order(&app, &Acknowledge { modules, user: user.clone(), note: ack.note, until }).await?;
    let until = Some(until).filter(|until| *until > 0);
    let end = until.map_or_else(|| "it is resolved or gets worse".to_owned(), |until| clock.format(until));
    let summary = format!("no notifications until {end}");
    Ok(Json(json!({ "id": id.0, "acknowledged_by": user, "until": until, "summary": summary }))
        .into_response())
}

pub(crate) async fn hand_back(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let id = module_id(&id)?;
    let modules = caller.store(&app)?.modules_of_problems(&[id], app.now()).await?;
    caller.order(&app, &HandBack(modules)).await?;
    Ok(Json(json!({ "id": id.0, "acknowledged_by": null })).into_response())
}
