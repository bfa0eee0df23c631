//! An agent's inventory, log lines and address changes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum number of log lines in one response.
pub const MAX_LOG_LINES: u32 = 1_000;

/// A section of an agent's inventory, such as its installed software.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InventorySection {
    /// Section name.
    pub name: String,
    /// When the agent last reported the section, in Unix seconds.
    pub timestamp: i64,
    /// Number of items.
    pub items: u64,
}

/// An item of an inventory section.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InventoryItem {
    /// The item's values. Reports do not name them.
    pub values: Vec<String>,
}

/// The filter of an agent's log lines.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentLogQuery {
    /// Only lines from this source.
    pub source: Option<String>,
    /// Only lines that contain this text, ignoring case.
    pub search: Option<String>,
    /// Only lines older than the one with this ID.
    pub before: Option<u64>,
    /// Maximum number of lines, up to 1,000; 100 by default.
    pub limit: Option<u32>,
    /// Number of lines to skip.
    pub offset: Option<u32>,
}

/// A line that an agent's log module has reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AgentLogLine {
    /// An ID that increases with every line.
    pub id: u64,
    /// Time of the report, in Unix seconds.
    pub timestamp: i64,
    /// Name of the log.
    pub source: String,
    /// The text.
    pub line: String,
}

/// A change of the address in an agent's reports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddressChange {
    /// Time of the change, in Unix seconds.
    pub timestamp: i64,
    /// The previous address.
    pub old_address: String,
    /// The new address.
    pub new_address: String,
}
