//! The sections of configuration files for trap rules, filters, SNMPv3 users and the trap servers' settings.

use super::object::{Entry, TrapObject};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::trap::{TRAP_RECEIVER_SETTINGS, TrapFilter, TrapReceiverSettings, TrapRule, TrapUser};
use elpis_store::traps::SetTrapReceiver;
use serde_json::Value;

const SETTINGS_KEY: &str = "trap_settings";

pub(super) static SECTIONS: &[Section] = &[
    Section {
        key: SETTINGS_KEY,
        help: "Accepted communities, storm protection and retention of SNMP traps",
        position: 56,
        schema: || schema::object(schema::keys(TRAP_RECEIVER_SETTINGS)),
        export: |exporter| Box::pin(export_settings(exporter)),
        plan: |plan, value| Box::pin(plan_settings(plan, value)),
    },
    object_section::<TrapUser>("trap_users", "SNMPv3 users whose traps are accepted", 57),
    object_section::<TrapFilter>("trap_filters", "Filters that discard SNMP traps", 58),
    object_section::<TrapRule>("trap_rules", "Rules that raise alerts for SNMP traps", 59),
];

const fn object_section<T: TrapObject>(key: &'static str, help: &'static str, position: u16) -> Section {
    Section {
        key,
        help,
        position,
        schema: || schema::named_list(schema::keys(T::settings())),
        export: |exporter| Box::pin(export_objects::<T>(exporter)),
        plan: |plan, value| Box::pin(plan_objects::<T>(plan, value)),
    }
}

async fn export_settings(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let stored = exporter.store.trap_receiver_settings().await?;
    Ok(exporter.settings(&["trap"], TRAP_RECEIVER_SETTINGS, &stored, &TrapReceiverSettings::default()).into())
}

async fn plan_settings(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = plan.store.trap_receiver_settings().await?;
    let values =
        plan.changed_values(SETTINGS_KEY, TRAP_RECEIVER_SETTINGS, Some(&stored), Plan::object(value)?);
    if !values.is_empty() {
        plan.step(SETTINGS_KEY, SetTrapReceiver(values));
    }
    Ok(())
}

async fn export_objects<T: TrapObject>(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let entries = T::load(&exporter.store).await?;
    let item = |Entry { object, .. }: &Entry<T>| {
        let path = [T::object_type().noun, object.name()];
        let mut item = exporter.settings(&path, T::settings(), object, &T::default());
        item.insert("name".to_owned(), object.name().into());
        Value::Object(item)
    };
    Ok(entries.iter().map(item).collect())
}

async fn plan_objects<T: TrapObject>(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let entries = T::load(&plan.store).await?;
    for (name, object) in Plan::named_items(value)? {
        let subject = format!("{} {name}", T::object_type().noun);
        let stored = entries.iter().map(|entry| &entry.object).find(|stored| stored.has_name(&name));
        // Unchanged values are applied too, because the section `rules` can change the channels of a trap rule.
        let values = plan.values(&subject, T::settings(), stored, object);
        plan.step(&subject, T::put(name, values));
    }
    Ok(())
}
