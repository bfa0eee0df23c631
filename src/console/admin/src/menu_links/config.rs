//! The `menu_links` section of configuration files.

use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::setting::FieldType;
use elpis_store::menu_links::SetMenuLink;
use serde_json::{Value, json};

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "menu_links",
    help: "Links in the console's menu",
    position: 64,
    schema: || schema::named_list([("url", FieldType::Text, "An https:// or http:// URL")]),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(std::future::ready(plan_links(plan, value))),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let mut items = Vec::new();
    for link in exporter.store.menu_links().await? {
        if link.is_valid() {
            items.push(json!({ "name": link.name, "url": link.url }));
        } else {
            exporter.omit(&["menu link", &link.name], "its URL is not valid");
        }
    }
    Ok(items.into())
}

fn plan_links(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    for (name, object) in Plan::named_items(value)? {
        let subject = format!("menu link {name}");
        if let Some(mut values) = plan.check(&subject, Plan::texts(object, &["name", "url"])) {
            plan.step(&subject, SetMenuLink { name, url: values.remove("url").unwrap_or_default() });
        }
    }
    Ok(())
}
