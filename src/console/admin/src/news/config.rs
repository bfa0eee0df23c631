//! The `news` section of configuration files.

use super::service;
use elpis_console_core::config::{Exporter, Object, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::normalize_name;
use elpis_monitor::setting::FieldType;
use elpis_store::news::{NewsItem, SaveNews};
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::HashSet;

const KEYS: [schema::Key; 3] = [
    ("title", FieldType::Text, "Title, which identifies the item"),
    ("text", FieldType::Multiline, "Plain text"),
    ("expires", FieldType::Time, "The date and time at which the item leaves the start page, or never"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "news",
    help: "News on the start page, oldest first",
    position: 63,
    schema: || schema::list(schema::object(KEYS), &["title"]),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_items(plan, value)),
}];

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let describe = |item: &NewsItem| {
        let expires = if item.expires_at == 0 { "never".to_owned() } else { Exporter::time(item.expires_at) };
        json!({ "title": item.title, "text": item.text, "expires": expires })
    };
    Ok(exporter.store.news().await?.iter().rev().map(describe).collect())
}

/// An expiry that has passed is accepted, so that a file remains applicable.
fn parse(plan: &Plan, object: Object, zone: &TimeZone) -> Result<SaveNews, ApiError> {
    let mut values = Plan::texts(object, &KEYS.map(|key| key.0))?;
    let expires_at = match values.remove("expires") {
        None => None,
        Some(text) if service::is_never(&text) => Some(0),
        Some(text) => Some(plan.fixed_time("expires", &text, zone)?),
    };
    let title = values.remove("title").ok_or_else(|| ApiError::bad_request("title is missing"))?;
    Ok(SaveNews { title: Some(title), text: values.remove("text"), expires_at, ..SaveNews::default() })
}

async fn plan_items(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let (stored, zone) = (plan.store.news().await?, plan.time_zone().await?);
    let mut seen = HashSet::new();
    for (number, object) in (1..).zip(Plan::items(value)?) {
        let subject = format!("news, item {number}");
        let parsed = parse(plan, object, &zone);
        let Some(command) = plan.check(&subject, parsed) else { continue };
        let title = normalize_name(command.title.as_deref().unwrap_or_default());
        let id = stored.iter().find(|item| normalize_name(&item.title) == title).map(|item| item.id);
        if seen.insert(title) {
            plan.step(&subject, SaveNews { id, ..command });
        } else {
            plan.errors.push(format!("{subject}: this title appears twice in the file"));
        }
    }
    Ok(())
}
