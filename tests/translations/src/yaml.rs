//! Finds the messages of a shipped template: its descriptions, and the reasons for its thresholds.

use crate::template::Message;
use elpis_yaml::{Limits, Yaml};
use serde_json::Value;

const LIMITS: Limits = Limits { values: 100_000, text_mib: 1 };

pub(crate) fn messages(source: &str) -> anyhow::Result<Vec<Message>> {
    Ok(find("", &Yaml::new(source, LIMITS)?.read()?))
}

fn find(key: &str, value: &Value) -> Vec<Message> {
    match value {
        // A text with variables is displayed with their values, so it would not be found.
        Value::String(text) if ["description", "reason"].contains(&key) && !text.contains("{{") => {
            vec![Message::new(text)]
        }
        Value::Array(items) => items.iter().flat_map(|item| find("", item)).collect(),
        Value::Object(fields) => fields.iter().flat_map(|(key, value)| find(key, value)).collect(),
        _ => Vec::new(),
    }
}
