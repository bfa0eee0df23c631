//! The `audit_stream` section of configuration files.

use super::stream::validate;
use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::{AUDIT_STREAM_SETTINGS, SetAuditStream, SettingsUpdate};
use serde_json::Value;

const KEY: &str = "audit_stream";

pub(super) static SECTIONS: &[Section] = &[Section {
    key: KEY,
    help: "The syslog server to which the audit log is streamed",
    position: 78,
    permissions: (ViewSystem, ManageSecurity),
    schema: || schema::object(schema::keys(AUDIT_STREAM_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_stream(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let settings = exporter.store.audit_stream_settings().await?;
    Ok(Exporter::all_settings(&[KEY], AUDIT_STREAM_SETTINGS, &settings).into())
}

async fn plan_stream(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = plan.store.audit_stream_settings().await?;
    let values = plan.changed_values(KEY, AUDIT_STREAM_SETTINGS, Some(&stored), Plan::object(value)?);
    let command = SetAuditStream(SettingsUpdate::new((), values));
    if !command.0.values.is_empty() && plan.check(KEY, validate(&command, &stored)).is_some() {
        plan.step(KEY, command);
    }
    Ok(())
}
