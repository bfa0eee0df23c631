//! The `pandora_api` section of configuration files.

use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::SettingsUpdate;
use elpis_store::pandora::api::{API_SETTINGS, SetApi};
use serde_json::Value;

const KEY: &str = "pandora_api";

pub(super) static SECTIONS: &[Section] = &[Section {
    key: KEY,
    help: "The API for scripts that were written for Pandora FMS",
    position: 71,
    permissions: (ViewSystem, ManageSecurity),
    schema: || schema::object(schema::keys(API_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_settings(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let settings = exporter.store.pandora_api_settings().await?;
    Ok(Exporter::all_settings(&[KEY], API_SETTINGS, &settings).into())
}

async fn plan_settings(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = plan.store.pandora_api_settings().await?;
    let values = plan.changed_values(KEY, API_SETTINGS, Some(&stored), Plan::object(value)?);
    if !values.is_empty() {
        plan.step(KEY, SetApi(SettingsUpdate::new((), values)));
    }
    Ok(())
}
