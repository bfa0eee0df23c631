//! The `export_targets` section of configuration files.

use super::service;
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::export::{ExportTarget, ExportTargetRow};
use elpis_store::{EXPORT_SETTINGS, SaveExportTarget, find_export_target};
use serde_json::Value;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "export_targets",
    help: "Servers to which samples are exported",
    position: 91,
    schema: || schema::named_list(schema::keys(EXPORT_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_targets(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let rows = exporter.store.export_targets().await?;
    let item = |ExportTargetRow { target, .. }: &ExportTargetRow| {
        let settings =
            exporter.settings(&["export", &target.name], EXPORT_SETTINGS, target, &ExportTarget::default());
        let required = [("name", target.name.as_str()), ("protocol", target.destination.protocol.name())];
        Value::Object(
            required.into_iter().map(|(key, value)| (key.to_owned(), value.into())).chain(settings).collect(),
        )
    };
    Ok(rows.iter().map(item).collect())
}

async fn plan_targets(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let rows = plan.store.export_targets().await?;
    for (name, object) in Plan::named_items(value)? {
        let (subject, error_count) = (format!("export target {name}"), plan.errors.len());
        let stored = find_export_target(&rows, &name).ok().map(|row| &row.target);
        // An unchanged secret is passed on, because only a file that has it may change the address.
        let values = plan.values(&subject, EXPORT_SETTINGS, stored, object);
        if stored.is_none() && !values.contains_key("protocol") {
            plan.errors.push(format!("{subject}: {}", service::PROTOCOL_REQUIRED));
        }
        let command = SaveExportTarget::new(&name, values, stored.is_none());
        if plan.errors.len() == error_count {
            let validated = service::validate(&command, &rows).await;
            if plan.check(&subject, validated).is_some() {
                plan.step(&subject, command);
            }
        }
    }
    Ok(())
}
