//! Saved graphs.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A named list of modules that are drawn in one graph.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SavedGraph {
    /// The graph's ID.
    pub id: u32,
    /// The name, which no other graph in the group has.
    pub name: String,
    /// The group whose users can open the graph.
    pub group: String,
    /// Length of the default time range, in seconds.
    pub range_s: u32,
    /// The modules that the caller may see, in drawing order. For a caller with all groups, this includes deleted ones.
    pub modules: Vec<SavedGraphModule>,
    /// The number of further modules, which the caller may not see.
    pub hidden_modules: usize,
    /// The number of deleted modules.
    #[serde(default)]
    pub missing_modules: usize,
}

/// A module of a saved graph.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SavedGraphModule {
    /// The module's ID.
    pub id: u32,
    /// The module's name; empty if it is missing.
    pub name: String,
    /// The name of the module's agent; empty if the module is missing.
    pub agent: String,
    /// Whether the module was deleted.
    pub missing: bool,
}

/// A request to add or change a saved graph. When a graph is changed, omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveGraphRequest {
    /// The name, of up to 100 characters. A new graph needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The group whose users can open the graph. A new graph defaults to the group of its first module.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Length of the default time range, such as `24h`. A new graph defaults to 6 hours.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub range: Option<TimeInput>,
    /// The IDs of up to nine numeric modules, in drawing order. Modules that the caller may not see stay in the graph.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub modules: Option<Vec<u32>>,
}
