//! API handlers for notification channels, alert rules, delivery settings and the notification log.

use super::problems::local_offset_s;
use super::{
    ApiResult, MAX_ROWS, command_json, json_response, modules, parse_body, parse_module_id, parse_settings,
};
use crate::access::Caller;
use crate::app::App;
use crate::error::ApiError;
use crate::query::Query;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::SettingValues;
use elpis_monitor::alert::Condition;
use elpis_monitor::setting::{FieldType, Setting};
use elpis_node_api::SELF_MONITORING_LEVEL;
use elpis_store::{
    AlertMode, CHANNEL_SETTINGS, COMPOUND_SETTINGS, CommandResult, CompoundAlert, DELIVERY_SETTINGS,
    DeleteChannel, DeleteCompound, DeleteRule, NotificationChannel, NotificationFilter, NotificationRow,
    OnCallShift, PutChannel, PutCompound, PutRule, RULE_SETTINGS, ReviewNotification, SetDelivery,
    SetUpAlerts, TestChannels,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Returns all settings except secrets as a JSON object.
fn settings_json<T>(object: &T, list: &'static [Setting<T>]) -> Value {
    let readable = list.iter().filter(|one| one.field_type != FieldType::Secret);
    readable.map(|one| (one.name.to_owned(), Value::from((one.get)(object)))).collect()
}

pub(crate) async fn list_channels(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let channels = caller.channels(&app).await?;
    let (now, offset_s) = (app.now(), local_offset_s(&caller.store(&app)?, app.now()).await?);
    let channel = |channel: &NotificationChannel| {
        let mut json = settings_json(&channel.settings(&channels), CHANNEL_SETTINGS);
        json["id"] = channel.id.into();
        json["name"] = channel.name.as_str().into();
        if let Some(shift) = OnCallShift::at(&channels, channel, now + offset_s).filter(|_| !channel.disabled)
        {
            json["on_call"] = shift.channel.name.as_str().into();
            json["on_call_until"] = (shift.until - offset_s).into();
        }
        json
    };
    Ok(json_response(&channels.iter().map(channel).collect()))
}

pub(crate) async fn put_channel(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let command = PutChannel { name, values: parse_settings(&parse_body(&body)?)? };
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

pub(crate) async fn delete_channel(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    caller.execute_delete(&app, &DeleteChannel(name.clone())).await?;
    Ok(Json(json!({ "deleted": name })).into_response())
}

pub(crate) async fn list_rules(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let rules = caller.store(&app)?.rules().await?;
    let rule = |rule: &elpis_store::RuleSettings| {
        let mut json = settings_json(rule, RULE_SETTINGS);
        json["id"] = rule.rule.id.into();
        json["name"] = rule.rule.template.name.as_str().into();
        if let Condition::Invalid { reason, .. } = &rule.rule.template.condition {
            json["error"] = reason.as_str().into();
        }
        json
    };
    Ok(json_response(&rules.iter().map(rule).collect()))
}

pub(crate) async fn put_rule(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let command = PutRule { name, values: parse_settings(&parse_body(&body)?)? };
    Ok(Json(command_json(&save_rule(&caller, &app, &command).await?)).into_response())
}

/// Saves a rule, unless a node runs a release that cannot parse its condition: that node could then read no rule at all.
pub(crate) async fn save_rule(
    caller: &Caller,
    app: &App,
    command: &PutRule,
) -> Result<CommandResult<u32>, ApiError> {
    let condition = command.values.get("when").and_then(|text| Condition::parse(text).ok());
    let is_new = matches!(
        condition,
        Some(Condition::GreaterOrEqual { .. } | Condition::LessOrEqual { .. } | Condition::Complex { .. })
    );
    if is_new && app.link.lease_guard().lease().level < SELF_MONITORING_LEVEL {
        return Err(ApiError::unavailable(
            "when: this condition requires the current version on every node. Finish the update, or \
             try again in a minute if the master has just changed",
        ));
    }
    caller.execute(app, command).await
}

pub(crate) async fn delete_rule(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    caller.execute_delete(&app, &DeleteRule(name.clone())).await?;
    Ok(Json(json!({ "deleted": name })).into_response())
}

pub(crate) async fn list_compounds(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let compounds = caller.store(&app)?.compounds().await?;
    let compound = |one: &CompoundAlert| {
        let mut json = settings_json(one, COMPOUND_SETTINGS);
        json["name"] = one.name.as_str().into();
        json["module"] = one.module.0.into();
        json
    };
    Ok(json_response(&compounds.iter().map(compound).collect()))
}

pub(crate) async fn put_compound(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let command = PutCompound { name, values: parse_settings(&parse_body(&body)?)? };
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

pub(crate) async fn delete_compound(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    caller.execute_delete(&app, &DeleteCompound(name.clone())).await?;
    Ok(Json(json!({ "deleted": name })).into_response())
}

pub(crate) async fn delivery(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&settings_json(&caller.delivery(&app).await?, DELIVERY_SETTINGS)))
}

pub(crate) async fn set_delivery(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let command = SetDelivery(parse_settings(&parse_body(&body)?)?);
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

/// Builds the initial alert setup command from the values of a form or an API request.
pub(crate) fn setup_command(mut values: SettingValues) -> SetUpAlerts {
    let mut take = |name: &str| values.remove(name).unwrap_or_default();
    let (mail, web) = (take("mail"), take("webhook"));
    SetUpAlerts { email: mail, webhook_url: web, delivery: values }
}

pub(crate) async fn setup(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let channels = caller.execute(&app, &setup_command(parse_settings(&parse_body(&body)?)?)).await?.output;
    Ok(Json(json!({ "ways": channels })).into_response())
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct TestChannelRequest {
    way: String,
}

pub(crate) async fn test(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let TestChannelRequest { way } =
        if body.is_empty() { TestChannelRequest::default() } else { parse_body(&body)? };
    let now_ms = app.now_ms();
    let channels = caller.execute(&app, &TestChannels { channel: way, now_ms }).await?.output;
    Ok(Json(json!({ "ways": channels, "queued_ms": now_ms })).into_response())
}

#[derive(Deserialize)]
pub(crate) struct NotificationQuery {
    state: Option<String>,
    module: Option<String>,
    before: Option<u64>,
    limit: Option<u32>,
}

fn notification_json(notification: &NotificationRow) -> Value {
    json!({
        "id": notification.id, "way": notification.channel, "kind": notification.kind.as_str(), "agent": notification.payload.agent,
        "module": notification.payload.module, "id_module": notification.module.0, "status": notification.payload.status.as_str(),
        "state": notification.state, "queued_ms": notification.queued_ms, "sent_ms": notification.sent_ms, "tries": notification.attempts,
        "possible_repeat": notification.repeated, "result": notification.result, "modules": notification.module_count,
        "rule": notification.payload.rule, "priority": notification.payload.priority,
    })
}

pub(crate) async fn list_notifications(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(query): Query<NotificationQuery>,
) -> ApiResult {
    let modules = query.module.as_deref().map(parse_module_id).transpose()?.into_iter().collect();
    let filter = NotificationFilter {
        modules,
        state: query.state.unwrap_or_default(),
        before: query.before,
        limit: query.limit.unwrap_or(100).clamp(1, MAX_ROWS),
    };
    let rows = caller.store(&app)?.notifications(&filter).await?;
    Ok(json_response(&rows.iter().map(notification_json).collect()))
}

/// Parses a notification ID from a URL path.
fn parse_notification_id(input: &str) -> Result<u64, ApiError> {
    input.parse().map_err(|_| ApiError::bad_request(format!("{input:?} is not a valid notification ID")))
}

pub(crate) async fn resend(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    let command = ReviewNotification::Resend(parse_notification_id(&id)?, app.now_ms());
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

pub(crate) async fn dismiss(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> ApiResult {
    let command = ReviewNotification::Dismiss(parse_notification_id(&id)?);
    Ok(Json(command_json(&caller.execute(&app, &command).await?)).into_response())
}

/// Returns the channels that would be notified of a module's problem. Sends nothing.
pub(crate) async fn recipients(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let row = modules::find_by_id(&store, parse_module_id(&id)?).await?;
    let (alerts, rules) = tokio::try_join!(store.module_alerts(&row), store.rules())?;
    let applies = |one: &&elpis_store::RuleSettings| {
        alerts.iter().any(|alert| alert.rule.id == one.rule.id && alert.mode == AlertMode::Enabled)
    };
    let rule_recipients = |rule: &elpis_store::RuleSettings| {
        let recipient = |(channel, recipient): &(String, elpis_monitor::alert::RuleChannel)| json!({ "rule": rule.rule.template.name, "when": rule.rule.template.condition.format(), "way": channel, "after_s": recipient.after_s });
        rule.recipients.iter().map(recipient).collect::<Vec<_>>()
    };
    Ok(json_response(&rules.iter().filter(applies).flat_map(rule_recipients).collect()))
}
