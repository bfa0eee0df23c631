//! The `status_pages` section of configuration files.

use super::api::parse_page;
use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_store::status_pages::{Component, PAGE_SETTINGS, SaveStatusPage, StatusPage};
use serde_json::{Value, json};

/// Maximum number of slashes at which a source is split into an agent and a module.
const MAX_SPLITS: usize = 8;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "status_pages",
    help: "Status pages, without their logos and incident updates",
    position: 65,
    permissions: (View, EditChecks),
    schema: section_schema,
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_pages(plan, value)),
}];

fn section_schema() -> Value {
    let mut list = schema::named_list(schema::keys(PAGE_SETTINGS));
    let description = "Hosts, services and AGENT/MODULE, each optionally after `PUBLIC NAME =`";
    list["items"]["properties"]["components"] =
        json!({ "type": "array", "items": { "type": "string" }, "description": description });
    list
}

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let mut items = Vec::new();
    for page in exporter.store.status_pages().await? {
        let path = ["status page", page.name.as_str()];
        if !page.logo.is_empty() {
            exporter.omit(&path, "the logo is not exported; upload it with `elpis status-page set-logo`");
        }
        let mut item =
            Value::Object(exporter.settings(&path, PAGE_SETTINGS, &page, &StatusPage::new(&page.name)));
        item["components"] = page.components.iter().map(Component::to_string).collect();
        item["name"] = page.name.into();
        items.push(item);
    }
    Ok(items.into())
}

/// Announces each agent and module that a component can mean, because the same file may create them.
fn refer_to(plan: &mut Plan, component: &str) {
    for source in std::iter::once(component).chain(component.split_once('=').map(|(_, source)| source)) {
        plan.refer_to(source.trim(), "");
        for (at, _) in source.match_indices('/').take(MAX_SPLITS) {
            plan.refer_to(source[..at].trim(), source[at + 1..].trim());
        }
    }
}

async fn plan_pages(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = plan.store.status_pages().await?;
    for (name, object) in Plan::named_items(value)? {
        let subject = format!("status page {name}");
        let Some(command) = plan.check(&subject, parse_page(object)) else { continue };
        for component in command.components.iter().flatten() {
            refer_to(plan, component);
        }
        let is_new = !stored.iter().any(|page| page.name.eq_ignore_ascii_case(&name));
        plan.step(&subject, SaveStatusPage { name, is_new, ..command });
    }
    Ok(())
}
