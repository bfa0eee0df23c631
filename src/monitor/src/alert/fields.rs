//! Resolves the text fields of an action, falling back to those of the template.

use serde::{Deserialize, Serialize};

/// The text fields of an action or a template: `field1` to `field20`, and their recovery counterparts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fields {
    /// Texts used when the alert fires.
    pub fired: Vec<String>,
    /// Texts used when the alert recovers.
    pub recovered: Vec<String>,
}

/// Number of text fields.
const FIELDS: usize = 20;

/// Returns all field texts, with macros not yet expanded. The action's fields take precedence over the
/// template's.
pub fn texts(action: &Fields, template: &Fields, recovers: bool) -> Vec<String> {
    let of = |list: &[String], at: usize| list.get(at).filter(|text| !text.is_empty()).cloned();
    let text = |at: usize| {
        let fired = || of(&action.fired, at).or_else(|| of(&template.fired, at)).unwrap_or_default();
        if !recovers {
            return fired();
        }
        let own = of(&action.recovered, at).or_else(|| of(&template.recovered, at));
        own.unwrap_or_else(|| match fired() {
            // The first field is often an address, so it gets no prefix.
            text if at == 0 || text.is_empty() => text,
            text => format!("[RECOVER]{text}"),
        })
    };
    (0..FIELDS).map(text).collect()
}
