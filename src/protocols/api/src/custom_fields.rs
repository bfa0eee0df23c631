//! Custom fields: their types, and their values on an agent.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The definition of a custom field, which applies to all agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CustomField {
    /// Name of the field.
    pub name: String,
    /// `text`, `link` or `teamviewer`.
    #[serde(rename = "type")]
    pub field_type: String,
}

/// A request to define a custom field or change its type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DefineCustomFieldRequest {
    /// `text`, `link` or `teamviewer`.
    #[serde(rename = "type")]
    pub field_type: String,
}

/// A custom field of an agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CustomFieldValue {
    /// Name of the field.
    pub name: String,
    /// The defined or inferred type: `text`, `link` or `teamviewer`.
    #[serde(rename = "type")]
    pub field_type: String,
    /// The value, as it is displayed.
    pub value: String,
    /// The URL that the value links to; empty = none.
    pub link: String,
    /// Why the value is not valid for its type; empty = it is valid.
    pub error: String,
    /// `agent` if the value comes from reports, otherwise `operator`.
    pub source: String,
}

/// A request to set one custom field of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetCustomFieldRequest {
    /// Name of the field.
    pub name: String,
    /// The value; empty = remove the operator's value, so that a reported one applies again.
    pub value: String,
}
