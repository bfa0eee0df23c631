//! Templates: named sets of checks, thresholds and alert rules, which policies apply to agents.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A template in the list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TemplateSummary {
    /// The template's name.
    pub name: String,
    /// What it monitors.
    pub description: String,
    /// Whether it is part of Elpis, and therefore read-only.
    pub shipped: bool,
    /// The group whose policies may use it; empty = all groups.
    pub group: String,
    /// The visible policies that use it.
    pub policies: Vec<String>,
    /// Why this version of Elpis cannot read it; empty if it can.
    pub error: String,
}

/// A template with its definition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TemplateDetail {
    /// The fields of the template list.
    #[serde(flatten)]
    pub summary: TemplateSummary,
    /// The definition in YAML.
    pub source: String,
    /// The variables that a policy can set, including those for SNMP access.
    pub variables: Vec<TemplateVariable>,
    /// Identifies this state of the template. Send it with a change to avoid overwriting somebody else's.
    pub version: String,
}

/// A variable of a template.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TemplateVariable {
    /// The variable's name.
    pub name: String,
    /// What it is for.
    pub description: String,
    /// `text`, `number` or `credential`.
    #[serde(rename = "type")]
    pub variable_type: String,
    /// The value if the policy sets none; `null` = the policy must set one.
    pub default: Option<String>,
}

/// A request to add or change a template.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveTemplateRequest {
    /// The definition in YAML, which includes the name. A new template needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The group whose policies may use the template; empty = all groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Refuse the change unless the template still has this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Return a preview of the effect on the agents, without saving.
    pub dry_run: bool,
}

/// A request to copy a template.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CopyTemplateRequest {
    /// The name of the copy.
    pub name: String,
    /// The group whose policies may use the copy; empty = all groups. Defaults to the original's group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}
