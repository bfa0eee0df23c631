//! The sections of configuration files for trap rules, filters, SNMPv3 users and the trap servers' settings.

use super::resource::Objects;
use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::section;
use elpis_monitor::trap::{TRAP_RECEIVER_SETTINGS, TrapFilter, TrapReceiverSettings, TrapRule, TrapUser};
use elpis_store::traps::SetTrapReceiver;
use serde_json::Value;

const SETTINGS_KEY: &str = "trap_settings";

pub(super) static SECTIONS: &[Section] = &[
    Section {
        key: SETTINGS_KEY,
        help: "Accepted communities, storm protection and retention of SNMP traps",
        position: 56,
        permissions: (ViewSystem, ManageCluster),
        schema: || schema::object(schema::keys(TRAP_RECEIVER_SETTINGS)),
        export: |exporter| Box::pin(export_settings(exporter)),
        plan: |plan, value| Box::pin(plan_settings(plan, value)),
    },
    section::<Objects<TrapUser>>("trap_users", "SNMPv3 users whose traps are accepted", 57),
    section::<Objects<TrapFilter>>("trap_filters", "Filters that discard SNMP traps", 58),
    section::<Objects<TrapRule>>("trap_rules", "Rules that raise alerts for SNMP traps", 59),
];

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
