//! The `templates` section of configuration files.

use super::service;
use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Exporter, Object, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::normalize_name;
use elpis_monitor::setting::FieldType;
use elpis_store::templates::{MAX_TEMPLATES, SaveTemplate, TemplateRow};
use serde_json::{Value, json};

const KEYS: [schema::Key; 2] = [
    ("group", FieldType::Text, "The group whose policies may use the template; empty = all groups"),
    ("source", FieldType::Text, "The template's definition, as YAML text with the same name"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "templates",
    help: "Custom templates",
    position: 52,
    permissions: (View, EditChecks),
    schema: || schema::named_list(KEYS),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_templates(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let mut items = Vec::new();
    for row in exporter.store.templates().await?.into_iter().filter(|row| !row.shipped) {
        match &row.template {
            Ok(_) if row.source == elpis_store::HIDDEN_VALUE => {
                exporter.omit(&["template", &row.name], "only editors may read the arguments of its plugins");
            }
            Ok(_) => items.push(json!({ "name": row.name, "group": row.group, "source": row.source })),
            Err(why) => exporter.omit(&["template", &row.name], why),
        }
    }
    Ok(items.into())
}

fn parse(name: &str, object: Object, stored: Option<&TemplateRow>) -> Result<SaveTemplate, ApiError> {
    let mut values = Plan::texts(object, &KEYS.map(|key| key.0))?;
    let source =
        values.remove("source").or_else(|| stored.map(|row| row.source.clone())).ok_or_else(|| {
            ApiError::bad_request(
                "source is missing; write `source: |` and indent the template's definition below it",
            )
        })?;
    service::parse(&source, Some(name))?;
    Ok(SaveTemplate { source, group: values.remove("group"), create_only: false })
}

async fn plan_templates(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let items = Plan::named_items(value)?;
    if items.len() > MAX_TEMPLATES {
        return Err(ApiError::bad_request(format!(
            "a cluster holds at most {MAX_TEMPLATES} templates; remove some"
        )));
    }
    let rows = plan.store.templates().await?;
    let by_name = Plan::by_name(&rows, |row| &row.name);
    for (name, object) in items {
        // The request is dropped here if its client has left.
        tokio::task::yield_now().await;
        let subject = format!("template {name}");
        let stored = by_name.get(&normalize_name(&name)).copied();
        if let Some(command) = plan.check(&subject, parse(&name, object, stored)) {
            plan.step(&subject, command);
        }
    }
    Ok(())
}
