//! The `discovery` section of configuration files. It holds the tasks, but not their results.

use super::service;
use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::normalize_name;
use elpis_store::discovery::{TASK_SETTINGS, Task, TaskSettings};
use serde_json::Value;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "discovery",
    help: "Discovery tasks, which scan networks for hosts",
    // After the credentials and the groups.
    position: 73,
    permissions: (View, EditChecks),
    schema: || schema::list(schema::object(schema::keys(TASK_SETTINGS)), &["name"]),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_tasks(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let (tasks, defaults) = (exporter.store.discovery_tasks().await?, TaskSettings::default());
    let item = |Task { settings, .. }: &Task| {
        Value::Object(exporter.settings(
            &["discovery task", &settings.name],
            TASK_SETTINGS,
            settings,
            &defaults,
        ))
    };
    Ok(tasks.iter().map(item).collect())
}

async fn plan_tasks(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let tasks = plan.store.discovery_tasks().await?;
    for (name, mut object) in Plan::named_items(value)? {
        for value in object.values_mut() {
            if let Value::Array(items) = value {
                let text = |item: &Value| item.as_str().map_or_else(|| item.to_string(), str::to_owned);
                *value = items.iter().map(text).collect::<Vec<_>>().join(", ").into();
            }
        }
        let subject = format!("discovery task {name}");
        let stored =
            tasks.iter().find(|task| normalize_name(&task.settings.name) == normalize_name(name.trim()));
        let mut values = plan.values(&subject, TASK_SETTINGS, stored.map(|task| &task.settings), object);
        values.insert("name".to_owned(), name);
        plan.step(
            &subject,
            service::save_command(&plan.app, stored.map(|task| task.settings.name.clone()), values),
        );
    }
    Ok(())
}
