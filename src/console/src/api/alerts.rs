//! API handlers for notification channels, alert rules, delivery settings and the notification log.

use super::problems::local_offset_s;
use super::{Answer, MOST, json_text, module_id, modules, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::Wanted;
use elpis_monitor::alert::Condition;
use elpis_monitor::setting::{Setting, Typed};
use elpis_node_api::SELF_MONITORING_LEVEL;
use elpis_store::{
    AlertMode, COMPOUND, Compound, DELIVERY, DecideMessage, DeleteCompound, DeleteRule, DeleteWay,
    MessageFilter, MessageRow, Ordered, PutCompound, PutRule, PutWay, RULE, SetDelivery, SetUpAlerts,
    TestWays, Turn, WAY, Way,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Returns all settings except secrets as a JSON object.
fn settings<T>(of: &T, list: &'static [Setting<T>]) -> Value {
    let readable = list.iter().filter(|one| one.typed != Typed::Secret);
    readable.map(|one| (one.name.to_owned(), Value::from((one.get)(of)))).collect()
}

pub(crate) async fn ways(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let ways = caller.ways(&app).await?;
    let (now, offset_s) = (app.now(), local_offset_s(&caller.store(&app)?, app.now()).await?);
    let way = |way: &Way| {
        let mut answer = settings(&way.settings(&ways), WAY);
        answer["id"] = way.id.into();
        answer["name"] = way.name.as_str().into();
        if let Some(turn) = Turn::at(&ways, way, now + offset_s).filter(|_| !way.disabled) {
            answer["on_call"] = turn.way.name.as_str().into();
            answer["on_call_until"] = (turn.until - offset_s).into();
        }
        answer
    };
    Ok(json_text(&ways.iter().map(way).collect()))
}

pub(crate) async fn put_way(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer {
    let order = PutWay { name, wanted: wanted(&read(&body)?)? };
    Ok(Json(touched(&caller.order(&app, &order).await?)).into_response())
}

pub(crate) async fn delete_way(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Answer {
    caller.remove(&app, &DeleteWay(name.clone())).await?;
    Ok(Json(json!({ "deleted": name })).into_response())
}

pub(crate) async fn rules(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let rules = caller.store(&app)?.rules().await?;
    let rule = |rule: &elpis_store::RuleSettings| {
        let mut answer = settings(rule, RULE);
        answer["id"] = rule.rule.id.into();
        answer["name"] = rule.rule.template.name.as_str().into();
        if let Condition::Invalid { reason, .. } = &rule.rule.template.condition {
            answer["error"] = reason.as_str().into();
        }
        answer
    };
    Ok(json_text(&rules.iter().map(rule).collect()))
}

pub(crate) async fn put_rule(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer {
    let command = PutRule { name, wanted: wanted(&read(&body)?)? };
    Ok(Json(touched(&save_rule(&caller, &app, &command).await?)).into_response())
}

/// Saves a rule, unless a node runs a release that cannot parse its condition: that node could then read no rule at all.
pub(crate) async fn save_rule(
    caller: &Caller,
    app: &App,
    command: &PutRule,
) -> Result<Ordered<u32>, Refused> {
    let condition = command.wanted.get("when").and_then(|text| Condition::typed(text).ok());
    let is_new = matches!(
        condition,
        Some(Condition::GreaterOrEqual { .. } | Condition::LessOrEqual { .. } | Condition::Complex { .. })
    );
    if is_new && app.link.gate().lease().level < SELF_MONITORING_LEVEL {
        return Err(Refused::unavailable(
            "when: this condition requires the current version on every node. Finish the update, or \
             try again in a minute if the master has just changed",
        ));
    }
    caller.order(app, command).await
}

pub(crate) async fn delete_rule(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Answer {
    caller.remove(&app, &DeleteRule(name.clone())).await?;
    Ok(Json(json!({ "deleted": name })).into_response())
}

pub(crate) async fn compounds(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let compounds = caller.store(&app)?.compounds().await?;
    let compound = |one: &Compound| {
        let mut answer = settings(one, COMPOUND);
        answer["name"] = one.name.as_str().into();
        answer["module"] = one.module.0.into();
        answer
    };
    Ok(json_text(&compounds.iter().map(compound).collect()))
}

pub(crate) async fn put_compound(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer {
    let order = PutCompound { name, wanted: wanted(&read(&body)?)? };
    Ok(Json(touched(&caller.order(&app, &order).await?)).into_response())
}

pub(crate) async fn delete_compound(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Answer {
    caller.remove(&app, &DeleteCompound(name.clone())).await?;
    Ok(Json(json!({ "deleted": name })).into_response())
}

pub(crate) async fn delivery(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    Ok(json_text(&settings(&caller.delivery(&app).await?, DELIVERY)))
}

pub(crate) async fn set_delivery(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let order = SetDelivery(wanted(&read(&body)?)?);
    Ok(Json(touched(&caller.order(&app, &order).await?)).into_response())
}

/// Builds the initial alert setup command from the values of a form or an API request.
pub(crate) fn set_up(mut wanted: Wanted) -> SetUpAlerts {
    let mut take = |name: &str| wanted.remove(name).unwrap_or_default();
    let (mail, web) = (take("mail"), take("webhook"));
    SetUpAlerts { mail, web, delivery: wanted }
}

pub(crate) async fn setup(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let ways = caller.order(&app, &set_up(wanted(&read(&body)?)?)).await?.done;
    Ok(Json(json!({ "ways": ways })).into_response())
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct OneWay {
    way: String,
}

pub(crate) async fn test(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let OneWay { way } = if body.is_empty() { OneWay::default() } else { read(&body)? };
    let now_ms = app.now_ms();
    let ways = caller.order(&app, &TestWays { way, now_ms }).await?.done;
    Ok(Json(json!({ "ways": ways, "queued_ms": now_ms })).into_response())
}

#[derive(Deserialize)]
pub(crate) struct Which {
    state: Option<String>,
    module: Option<String>,
    before: Option<u64>,
    limit: Option<u32>,
}

fn message_json(message: &MessageRow) -> Value {
    json!({
        "id": message.id, "way": message.way, "kind": message.kind.as_str(), "agent": message.news.agent,
        "module": message.news.module, "id_module": message.module.0, "status": message.news.status.word(),
        "state": message.state, "queued_ms": message.queued_ms, "sent_ms": message.sent_ms, "tries": message.tries,
        "possible_repeat": message.repeated, "result": message.result, "modules": message.modules,
        "rule": message.news.rule, "priority": message.news.priority,
    })
}

pub(crate) async fn messages(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(which): Query<Which>,
) -> Answer {
    let modules = which.module.as_deref().map(module_id).transpose()?.into_iter().collect();
    let filter = MessageFilter {
        modules,
        state: which.state.unwrap_or_default(),
        before: which.before,
        limit: which.limit.unwrap_or(100).clamp(1, MOST),
    };
    let rows = caller.store(&app)?.messages(&filter).await?;
    Ok(json_text(&rows.iter().map(message_json).collect()))
}

/// Parses a notification ID from a URL path.
fn message_id(typed: &str) -> Result<u64, Refused> {
    typed.parse().map_err(|_| Refused::bad(format!("{typed:?} is not a valid notification ID")))
}

pub(crate) async fn resend(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let order = DecideMessage::Resend(message_id(&id)?, app.now_ms());
    Ok(Json(touched(&caller.order(&app, &order).await?)).into_response())
}

pub(crate) async fn dismiss(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let order = DecideMessage::Dismiss(message_id(&id)?);
    Ok(Json(touched(&caller.order(&app, &order).await?)).into_response())
}

/// Returns the channels that would be notified of a module's problem. Sends nothing.
pub(crate) async fn who(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> Answer {
    let store = caller.store(&app)?;
    let row = modules::by_id(&store, module_id(&id)?).await?;
    let (alerts, rules) = tokio::try_join!(store.module_alerts(&row), store.rules())?;
    let covers = |one: &&elpis_store::RuleSettings| {
        alerts.iter().any(|alert| alert.rule.id == one.rule.id && alert.mode == AlertMode::Enabled)
    };
    let told = |rule: &elpis_store::RuleSettings| {
        let tell = |(way, tell): &(String, elpis_monitor::alert::Tell)| json!({ "rule": rule.rule.template.name, "when": rule.rule.template.condition.shown(), "way": way, "after_s": tell.after_s });
        rule.tells.iter().map(tell).collect::<Vec<_>>()
    };
    Ok(json_text(&rules.iter().filter(covers).flat_map(told).collect()))
}
