//! Agent groups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An agent group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Group {
    /// Group ID.
    pub id: u32,
    /// Group name.
    pub name: String,
    /// Name of the parent group.
    pub parent: Option<String>,
}

/// A group that was added.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedGroup {
    /// Group ID.
    pub id: u32,
    /// Group name.
    pub name: String,
}
