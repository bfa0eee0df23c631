//! The `groups` section of configuration files.

use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::normalize_name;
use elpis_store::{ConfigGroup, GROUP_SETTINGS};
use serde_json::Value;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "groups",
    help: "Agent groups",
    position: 20,
    permissions: (View, EditChecks),
    schema: || schema::named_list(schema::keys(GROUP_SETTINGS)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_groups(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let groups = exporter.store.all_group_settings().await?;
    let items =
        groups.iter().map(|one| Exporter::all_settings(&["group", &one.group.name], GROUP_SETTINGS, one));
    Ok(items.collect())
}

async fn plan_groups(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let groups = plan.store.all_group_settings().await?;
    let by_name = Plan::by_name(&groups, |one| &one.group.name);
    for (name, object) in Plan::named_items(value)? {
        let stored = by_name.get(&normalize_name(&name)).copied();
        let values = plan.values(&format!("group {name}"), GROUP_SETTINGS, stored, object);
        plan.inventory.groups.push(ConfigGroup { name, values });
    }
    Ok(())
}
