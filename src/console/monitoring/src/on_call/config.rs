//! The `on_call_overrides` section of configuration files. The rotations themselves are channels.

use elpis_access::Permission::{EditAlerts, View};
use elpis_console_core::config::{Exporter, Object, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::normalize_name;
use elpis_monitor::setting::FieldType;
use elpis_store::{AddOverride, NotificationChannel};
use jiff::tz::TimeZone;
use serde_json::{Value, json};

const KEYS: [schema::Key; 4] = [
    ("rotation", FieldType::Text, "Name of the rotation"),
    ("channel", FieldType::Text, "The channel that is on call instead"),
    ("from", FieldType::Time, "Start, with a full date"),
    ("to", FieldType::Time, "End, with a full date"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "on_call_overrides",
    help: "Current and future overrides of on-call rotations; where they overlap, the later one applies",
    position: 42,
    permissions: (View, EditAlerts),
    schema: || schema::list(schema::object(KEYS), &KEYS.map(|key| key.0)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_overrides(plan, value)),
}];

/// Returns the overrides that have not ended, each as the command that would create it, and whether it has any effect.
fn current(channels: &[NotificationChannel], now: i64) -> Vec<(AddOverride, bool)> {
    let mut commands = Vec::new();
    for rotation in channels {
        for one in rotation.overrides.iter().filter(|one| one.end > now) {
            // An override whose channel was deleted no longer applies.
            let Some(channel) = channels.iter().find(|channel| channel.id == one.channel) else { continue };
            let command = AddOverride {
                rotation: rotation.name.clone(),
                channel: channel.name.clone(),
                start: one.start,
                end: one.end,
                user: one.user.clone(),
            };
            commands.push((command, !channel.disabled && channel.rotation().is_none()));
        }
    }
    commands
}

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let channels = exporter.store.channels().await?;
    let mut items = Vec::new();
    for (one, has_effect) in current(&channels, exporter.now) {
        if has_effect {
            let (from, to) = (Exporter::time(one.start), Exporter::time(one.end));
            items.push(json!({ "rotation": one.rotation, "channel": one.channel, "from": from, "to": to }));
        } else {
            let why = format!("an override is for {}, which is disabled or a rotation", one.channel);
            exporter.omit(&["rotation", &one.rotation], &why);
        }
    }
    Ok(items.into())
}

fn parse(object: Object, plan: &Plan, zone: &TimeZone) -> Result<AddOverride, ApiError> {
    let values = Plan::texts(object, &KEYS.map(|key| key.0))?;
    let get = |key: &str| values.get(key).map_or("", |value| value.trim());
    Ok(AddOverride {
        rotation: get("rotation").to_owned(),
        channel: get("channel").to_owned(),
        start: plan.fixed_time("from", get("from"), zone)?,
        end: plan.fixed_time("to", get("to"), zone)?,
        user: plan.caller.name().to_owned(),
    })
}

async fn plan_overrides(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let (now, zone) = (plan.app.now(), plan.time_zone().await?);
    let channels = plan.store.channels().await?;
    let stored = current(&channels, now);
    let identity =
        |one: &AddOverride| (normalize_name(&one.rotation), normalize_name(&one.channel), one.start, one.end);
    for (number, object) in (1..).zip(Plan::items(value)?) {
        let (subject, parsed) = (format!("on_call_overrides, item {number}"), parse(object, plan, &zone));
        let Some(command) = plan.check(&subject, parsed) else { continue };
        if command.start < command.end && command.end <= now {
            plan.notices.push(format!("{subject}: skipped, because it has ended"));
        } else if stored.iter().all(|(one, _)| identity(one) != identity(&command)) {
            plan.step(&subject, command);
        }
    }
    Ok(())
}
