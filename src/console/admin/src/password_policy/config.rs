//! The `password_policy` section of configuration files.

use super::SET;
use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::SettingsUpdate;
use elpis_store::access::{PASSWORD_POLICY_SETTINGS, SetPasswordPolicy};
use serde_json::Value;

const KEY: &str = "password_policy";

pub(super) static SECTIONS: &[Section] = &[Section {
    key: KEY,
    help: "Rules for the passwords of local users",
    position: 67,
    permissions: (ViewSystem, ManageSecurity),
    schema: || schema::object(schema::keys(PASSWORD_POLICY_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_policy(plan, value)),
}];

/// Includes the defaults, like the `sign_in` section, so that applying an export restores the whole policy.
async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let policy = exporter.store.password_policy().await?;
    Ok(Exporter::all_settings(&[], PASSWORD_POLICY_SETTINGS, &policy).into())
}

async fn plan_policy(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let mut policy = plan.store.password_policy().await?;
    let values = plan.changed_values(KEY, PASSWORD_POLICY_SETTINGS, Some(&policy), Plan::object(value)?);
    if values.is_empty() {
        return Ok(());
    }
    plan.caller.for_operation(&SET)?;
    // The step reports invalid values.
    if elpis_monitor::setting::apply_changes(PASSWORD_POLICY_SETTINGS, &mut policy, &values).is_ok() {
        plan.password_policy = Some(policy);
    }
    plan.step(KEY, SetPasswordPolicy(SettingsUpdate::new((), values)));
    Ok(())
}
