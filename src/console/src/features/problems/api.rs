//! API handlers that list, acknowledge and unacknowledge current problems.

use super::service::snooze_end;
use crate::app::App;
use crate::auth::Caller;
use crate::features::modules::service::parse_module_id;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, json_response, parse_body};
use crate::http::query::Query;
use crate::http::time_input::{ClusterClock, TimeInput};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{Acknowledge, FiredAlert, NotificationRow, Problem, ProblemQuery, Unacknowledge};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// The maximum and default number of problems in one response.
const MAX_LIMIT: u32 = 10_000;

pub(crate) fn notification_json(notification: &NotificationRow) -> Value {
    let at = if notification.sent_ms > 0 { notification.sent_ms } else { notification.due_ms };
    let (recipient, channel_type) = if notification.to.is_empty() {
        (&notification.channel, "webhook")
    } else {
        (&notification.to, "mail")
    };
    json!({
        "who": recipient, "way": channel_type, "at": at.div_euclid(1000), "result": notification.state, "answer": notification.result,
        "about": notification.kind.as_str(), "possible_repeat": notification.repeated,
    })
}

fn problem_json(problem: &Problem) -> Value {
    let alert = |FiredAlert { rule, priority, condition, since, standby }: &FiredAlert| json!({ "rule": rule, "priority": priority, "when": condition, "since": since, "standby": standby });
    let owner = problem.acknowledgement.as_ref();
    let module = Some(&problem.module).filter(|name| !name.is_empty());
    json!({
        "id": problem.modules.first().map(|id| id.0), "agent": problem.agent_name, "alias": problem.agent_alias,
        "group": problem.group, "module": module, "modules": problem.modules.len(), "status": problem.status_name(),
        "since": problem.since, "value": problem.value.0, "shown": problem.value.1, "limit": problem.threshold,
        "remark": problem.remark, "acknowledged_by": owner.map(|owner| &owner.user), "note": owner.map(|owner| &owner.note),
        "until": owner.map(|owner| owner.until).filter(|until| *until > 0),
        "held_back_by": Some(&problem.suppressed_by).filter(|why| !why.is_empty()),
        "priority": problem.alerts.first().map(|alert| alert.priority),
        "alerts": problem.alerts.iter().map(alert).collect::<Vec<_>>(),
        "told": problem.notifications.iter().map(notification_json).collect::<Vec<_>>(),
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
) -> ApiResult {
    let (limit, offset) = (paging.limit.unwrap_or(MAX_LIMIT), paging.offset.unwrap_or(0));
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(ApiError::bad_request(format!(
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
    let body = json_response(&page.problems.iter().map(problem_json).collect());
    Ok(([("x-total-count", page.total().to_string())], link, body).into_response())
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct AckRequest {
    note: String,
    /// End of the acknowledgement; empty or 0 means until the problem is resolved.
    until: TimeInput,
    /// Alternative to `until`: a duration from now, such as `2 h`.
    #[serde(rename = "for")]
    length: TimeInput,
}

pub(crate) async fn acknowledge(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> ApiResult {
    let ack: AckRequest = if body.is_empty() { AckRequest::default() } else { parse_body(&body)? };
    let clock = ClusterClock::read(&caller.store(&app)?, app.now()).await?;
    let until = snooze_end(&clock, &ack.length, &ack.until)?;
    let id = parse_module_id(&id)?;
    let modules = caller.store(&app)?.modules_of_problems(&[id], app.now()).await?;
    let user = caller.name().to_owned();
    caller.execute(&app, &Acknowledge { modules, user: user.clone(), note: ack.note, until }).await?;
    let until = Some(until).filter(|until| *until > 0);
    let end = until.map_or_else(|| "it is resolved or gets worse".to_owned(), |until| clock.format(until));
    let summary = format!("no notifications until {end}");
    Ok(Json(json!({ "id": id.0, "acknowledged_by": user, "until": until, "summary": summary }))
        .into_response())
}

pub(crate) async fn unacknowledge(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> ApiResult {
    let id = parse_module_id(&id)?;
    let modules = caller.store(&app)?.modules_of_problems(&[id], app.now()).await?;
    caller.execute(&app, &Unacknowledge(modules)).await?;
    Ok(Json(json!({ "id": id.0, "acknowledged_by": null })).into_response())
}
