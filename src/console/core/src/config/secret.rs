//! References to secrets. The server only names environment variables; clients resolve them.

use aws_lc_rs::digest;
use elpis_api::config::SecretReference;
use elpis_monitor::secret_url::UrlSecrets;
use elpis_monitor::setting::FieldType;
use elpis_store::secrets::redact_stored_target;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};

/// Separates a variable's name from the hash that tells similar names apart.
const HASH_SEPARATOR: &str = "__";

/// Returns whether a setting's value may be a reference.
pub(super) fn accepts_reference(field_type: FieldType) -> bool {
    matches!(
        field_type,
        FieldType::Secret | FieldType::Sensitive | FieldType::SensitiveMultiline | FieldType::Url(_)
    )
}

/// Returns a reference if the setting's value is or may contain a secret.
pub(super) fn reference_for(field_type: FieldType, value: &str, path: &[&str]) -> Option<Value> {
    if field_type.hides(value) {
        return Some(reference(path, None));
    }
    let hint = match field_type {
        // A channel's target may also be a command, with a key among its arguments.
        FieldType::Url(UrlSecrets::Path) => redact_stored_target(value),
        other => other.mask(value),
    };
    (hint != value || field_type.masks(value)).then(|| reference(path, Some(hint)))
}

/// Returns a reference to the variable for `path`, such as `ELPIS_CHANNEL_PAGER_SECRET`. Its name ends with a hash
/// until [`shorten_names`] has run.
pub(super) fn reference(path: &[&str], hint: Option<String>) -> Value {
    let words = path.iter().flat_map(|part| part.split(|c: char| !c.is_ascii_alphanumeric()));
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_");
    let hash = digest::digest(&digest::SHA256, path.join("\n").as_bytes());
    let env = format!("ELPIS_{name}{HASH_SEPARATOR}{}", hex::encode(&hash.as_ref()[..4])).to_uppercase();
    json!(SecretReference { env: Some(env), hint, ..SecretReference::default() })
}

/// Removes the hash from every variable name that is unique without it.
pub(super) fn shorten_names(document: &mut Value) {
    let mut names = Vec::new();
    collect_names(document, &mut names);
    let short = |name: &str| name.split(HASH_SEPARATOR).next().unwrap_or_default().to_owned();
    let mut variants: HashMap<String, HashSet<String>> = HashMap::new();
    for name in &names {
        variants.entry(short(name)).or_default().insert((*name).clone());
    }
    for name in names {
        if variants.get(&short(name)).is_some_and(|all| all.len() == 1) {
            *name = short(name);
        }
    }
}

fn collect_names<'a>(value: &'a mut Value, names: &mut Vec<&'a mut String>) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(|item| collect_names(item, names)),
        Value::Object(object) => {
            for (key, value) in object {
                if key == elpis_api::config::VARIABLES_KEY {
                    continue;
                }
                if key != "env" {
                    collect_names(value, names);
                } else if let Value::String(name) = value {
                    names.push(name);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_names_get_different_variables() {
        let mut document: Value = ["On call", "web-1", "web_1"]
            .map(|name| reference(&["channel", name, "to"], None))
            .into_iter()
            .collect();
        shorten_names(&mut document);
        assert_eq!(document[0], json!({ "env": "ELPIS_CHANNEL_ON_CALL_TO" }));
        assert!(document[1]["env"].as_str().unwrap().starts_with("ELPIS_CHANNEL_WEB_1_TO__"));
        assert_ne!(document[1], document[2]);
    }
}
