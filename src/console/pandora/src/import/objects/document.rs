//! Combines the entries of items into a configuration document, and keeps their secrets out of what is stored.

use super::PRIVATE_SECTIONS;
use aws_lc_rs::digest;
use elpis_console_core::config::Object;
use elpis_console_core::feature::Feature;
use elpis_console_core::http::error::ApiError;
use elpis_pandora::{Entry, Item};
use serde_json::{Value, json};

/// Starts or ends of the keys whose values are or may contain secrets.
const SECRET_KEYS: [&str; 11] = [
    "password",
    "secret",
    "communit",
    "hash",
    "token",
    "send",
    "script",
    "url",
    "headers",
    "body",
    "plugin_input",
];
/// Keys whose values name other objects, and therefore change when those are renamed in Elpis.
const REFERENCE_KEYS: [&str; 5] = ["group", "parent", "agent", "module", "source"];

/// Returns one document. Fails if several items give an object different values, so that they are applied in turn.
pub(super) fn merge(
    features: &[&Feature],
    prerequisites: &[Entry],
    items: &[&Item],
) -> Result<Object, ApiError> {
    let (mut document, mut has_conflict) = (Object::new(), false);
    for Entry { section, value } in prerequisites.iter().chain(items.iter().flat_map(|item| &item.entries)) {
        let empty = || {
            let public = features.iter().flat_map(|feature| feature.config).find(|one| one.key == *section);
            if public.is_some_and(|one| (one.schema)()["type"] == "object") { json!({}) } else { json!([]) }
        };
        match document.entry(*section).or_insert_with(empty) {
            Value::Array(list) if ["groups", "credentials", "agents"].contains(section) => {
                has_conflict |= add_named(list, value);
            }
            Value::Array(list) => list.push(value.clone()),
            object => has_conflict |= add_keys(object, value),
        }
    }
    match has_conflict && items.len() > 1 {
        true => Err(ApiError::bad_request("several items change the same setting")),
        false => Ok(document),
    }
}

/// Adds an object to a list, or its keys to the object with the same name. Returns whether a value was replaced.
fn add_named(list: &mut Vec<Value>, object: &Value) -> bool {
    let name = &object["name"];
    if let Some(same) = list.iter_mut().rfind(|other| other["name"] == *name) {
        return add_keys(same, object);
    }
    list.push(object.clone());
    false
}

fn add_keys(target: &mut Value, object: &Value) -> bool {
    let mut has_replaced = false;
    for (key, value) in object.as_object().into_iter().flatten() {
        match (&mut target[key], value) {
            (Value::Array(list), Value::Array(modules)) if key == "modules" => {
                for module in modules {
                    has_replaced |= add_named(list, module);
                }
            }
            (old, new) => {
                has_replaced |= !old.is_null() && old != new;
                old.clone_from(new);
            }
        }
    }
    has_replaced
}

/// Calls `visit` with each text, number and flag in a value, and its key.
fn for_each_scalar<'a>(key: &'a str, value: &'a Value, visit: &mut dyn FnMut(&'a str, &'a Value)) {
    match value {
        Value::Array(list) => list.iter().for_each(|item| for_each_scalar(key, item, visit)),
        Value::Object(object) => object.iter().for_each(|(key, item)| for_each_scalar(key, item, visit)),
        scalar => visit(key, scalar),
    }
}

fn is_secret(key: &str) -> bool {
    SECRET_KEYS.iter().any(|part| key.starts_with(part) || key.ends_with(part))
}

/// Hashes an item's settings, to notice later that the source has changed. Secrets are left out, because a hash would
/// allow guessing them.
pub(super) fn fingerprint(item: &Item) -> i64 {
    let mut hash = digest::Context::new(&digest::SHA256);
    let is_private =
        |section: &str| PRIVATE_SECTIONS.iter().copied().flatten().any(|(key, _)| *key == section);
    for entry in item.entries.iter().filter(|entry| !is_private(entry.section)) {
        for_each_scalar("", &entry.value, &mut |key, value| {
            if !is_secret(key) && !REFERENCE_KEYS.contains(&key) {
                hash.update(format!("{key}={value}\n").as_bytes());
            }
        });
    }
    // These stand for the references.
    for (kind, id) in &item.requires {
        hash.update(format!("{} {id}\n", kind.0).as_bytes());
    }
    hash.finish().as_ref().iter().take(8).fold(0, |sum, byte| sum << 8 | i64::from(*byte))
}

/// Returns an error message as one line, without the item's secrets that it quotes.
pub(super) fn without_secrets(message: &str, item: &Item) -> String {
    let mut message = message.trim_end_matches('.').to_owned();
    for entry in &item.entries {
        for_each_scalar("", &entry.value, &mut |key, value| {
            if let Some(secret) = value.as_str().filter(|_| is_secret(key)) {
                message = message.replace(&format!("{secret:?}"), "the value");
            }
        });
    }
    message.replace('\n', "; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_pandora::Kind;

    fn module(settings: &Value) -> Item {
        let mut item = Item::new(Kind::MODULE, 1, "");
        item.add("agents", json!({ "name": "web", "modules": [settings] }));
        item
    }

    #[test]
    fn modules_join_their_agent_and_conflicting_values_are_not_merged() {
        let [a, b, other_a] = [
            json!({ "name": "a", "unit": "s" }),
            json!({ "name": "b" }),
            json!({ "name": "a", "unit": "ms" }),
        ];
        let document = merge(&[], &[], &[&module(&a), &module(&b)]).unwrap();
        assert_eq!(document["agents"], json!([{ "name": "web", "modules": [a, b] }]));
        assert!(merge(&[], &[], &[&module(&a), &module(&other_a)]).is_err());
    }

    #[test]
    fn secrets_reach_neither_the_fingerprint_nor_the_report() {
        let check = |community: &str, port: u16| module(&json!({ "community": community, "port": port }));
        assert_eq!(fingerprint(&check("one", 161)), fingerprint(&check("two", 161)));
        assert_ne!(fingerprint(&check("one", 161)), fingerprint(&check("one", 162)));
        assert_eq!(without_secrets("\"a\\tb\" is invalid", &check("a\tb", 161)), "the value is invalid");
    }
}
