//! API handlers for notification channels, alert rules, compound alerts, commands and delivery settings.

use super::service::{list, save_rule, setup_command};
use crate::app::App;
use crate::auth::Caller;
use crate::features::modules;
use crate::features::modules::service::parse_module_id;
use crate::features::problems::service::local_offset_s;
use crate::http::json::{ApiResult, command_json, json_response, parse_body, parse_settings};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::alert::Condition;
use elpis_monitor::setting::{FieldType, Setting};
use elpis_store::{
    AlertMode, CHANNEL_SETTINGS, COMPOUND_SETTINGS, CompoundAlert, DELIVERY_SETTINGS, DeleteChannel,
    DeleteCompound, DeleteRule, NotificationChannel, OnCallShift, PutChannel, PutCompound, PutRule,
    RULE_SETTINGS, SetDelivery, TestChannels,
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

/// Returns the channels that would be notified of a module's problem. Sends nothing.
pub(crate) async fn recipients(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let row = modules::service::find_by_id(&store, parse_module_id(&id)?).await?;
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

pub(crate) async fn commands(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let channels = caller.store(&app)?.channels().await?;
    Ok(json_response(&json!(list(&app, &channels).await?)))
}
