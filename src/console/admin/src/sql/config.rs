//! The `sql_access` section of configuration files. The password is not part of it.

use super::SET;
use elpis_access::Permission::ManageSecurity;
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::SettingsUpdate;
use elpis_store::sql::{SQL_ACCESS_SETTINGS, SetSqlAccess};
use serde_json::Value;

const KEY: &str = "sql_access";

pub(super) static SECTIONS: &[Section] = &[Section {
    key: KEY,
    help: "The read-only SQL account and the limits of its statements",
    position: 69,
    permissions: (ManageSecurity, ManageSecurity),
    schema: || schema::object(schema::keys(SQL_ACCESS_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_access(plan, value)),
}];

/// Includes the defaults, so that applying an export also closes a port that was opened since.
async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let settings = exporter.store.sql_access().await?.settings;
    Ok(Exporter::all_settings(&[], SQL_ACCESS_SETTINGS, &settings).into())
}

async fn plan_access(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let settings = plan.store.sql_access().await?.settings;
    let values = plan.changed_values(KEY, SQL_ACCESS_SETTINGS, Some(&settings), Plan::object(value)?);
    if !values.is_empty() {
        plan.caller.for_operation(&SET)?;
        plan.step(KEY, SetSqlAccess(SettingsUpdate::new((), values)));
    }
    Ok(())
}
