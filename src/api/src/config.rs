//! The whole configuration as one document.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The selection of agents to export.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExportQuery {
    /// Agent name pattern, to export only some agents; * is a wildcard.
    #[serde(rename = "agent")]
    pub agent_pattern: Option<String>,
}

/// The exported configuration. It contains only settings that differ from their defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigExport {
    /// Version of the document format.
    pub version: u64,
    /// The groups.
    pub groups: Vec<ExportedGroup>,
    /// The agents, sorted by name.
    pub agents: Vec<ExportedAgent>,
    /// Values that were omitted because they could not be applied again, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
}

/// An exported group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExportedGroup {
    /// Group name.
    pub name: String,
    /// Name of the parent group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
}

/// An exported agent. Its other properties are agent settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExportedAgent {
    /// Agent name.
    pub name: String,
    /// The settings that differ from their defaults.
    #[serde(flatten)]
    pub settings: Map<String, Value>,
    /// The agent's modules and checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub modules: Vec<ExportedModule>,
}

/// An exported module or check. Its other properties are module settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExportedModule {
    /// Module name.
    pub name: String,
    /// Module type.
    #[serde(rename = "type")]
    pub module_type: String,
    /// True for a network check.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub check: bool,
    /// The settings that differ from their defaults.
    #[serde(flatten)]
    pub settings: Map<String, Value>,
}

/// A configuration to apply, in the format of the export. A check may also be given by its definition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["version", "groups", "agents"]))]
pub struct Document {
    /// Version of the document format: 1.
    pub version: Value,
    /// List of groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<Map<String, Value>>>,
    /// List of agents with their checks and modules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agents: Option<Vec<Map<String, Value>>>,
    /// The export's list of omitted values; accepted and ignored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted: Option<Value>,
    /// Show what would change without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}
