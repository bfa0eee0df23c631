//! Resolves the text fields of an action, falling back to those of the template.

use serde::{Deserialize, Serialize};

/// The text fields of an action or a template: `field1` to `field20`, and their recovery counterparts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertFields {
    /// Texts used when the alert fires.
    pub fired: Vec<String>,
    /// Texts used when the alert recovers.
    pub recovered: Vec<String>,
}

/// Number of text fields.
const FIELD_COUNT: usize = 20;

/// Returns all field texts, with macros not yet expanded. The action's fields take precedence over the
/// template's.
pub fn resolve_fields(action: &AlertFields, template: &AlertFields, is_recovery: bool) -> Vec<String> {
    let non_empty = |list: &[String], index: usize| list.get(index).filter(|text| !text.is_empty()).cloned();
    let text = |index: usize| {
        let fired = || {
            non_empty(&action.fired, index).or_else(|| non_empty(&template.fired, index)).unwrap_or_default()
        };
        if !is_recovery {
            return fired();
        }
        let recovery_text =
            non_empty(&action.recovered, index).or_else(|| non_empty(&template.recovered, index));
        recovery_text.unwrap_or_else(|| match fired() {
            // The first field is often an address, so it gets no prefix.
            text if index == 0 || text.is_empty() => text,
            text => format!("[RECOVER]{text}"),
        })
    };
    (0..FIELD_COUNT).map(text).collect()
}
