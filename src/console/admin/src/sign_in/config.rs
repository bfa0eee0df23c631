//! The `sign_in` section of configuration files.

use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::SettingsUpdate;
use elpis_store::sign_in::{SIGN_IN_SETTINGS, SetSignIn};
use serde_json::Value;

const KEY: &str = "sign_in";

pub(super) static SECTIONS: &[Section] = &[Section {
    key: KEY,
    help: "Session timeouts, lockout thresholds and the sign-in notice",
    position: 93,
    permissions: (ViewSystem, ManageSecurity),
    schema: || schema::object(schema::keys(SIGN_IN_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_settings(plan, value)),
}];

/// Includes empty values, so that applying an export also removes wall display users that were added since.
async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let stored = exporter.store.sign_in_settings().await?;
    let mut values = Exporter::all_settings(&[], SIGN_IN_SETTINGS, &stored);
    for setting in SIGN_IN_SETTINGS {
        values.entry(setting.name).or_insert_with(|| "".into());
    }
    Ok(values.into())
}

async fn plan_settings(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = plan.store.sign_in_settings().await?;
    let values = plan.changed_values(KEY, SIGN_IN_SETTINGS, Some(&stored), Plan::object(value)?);
    if !values.is_empty() {
        plan.caller.for_operation(&super::SET)?;
        plan.step(KEY, SetSignIn(SettingsUpdate::new((), values)));
    }
    Ok(())
}
