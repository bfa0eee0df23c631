//! Agents that wait for approval.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A sender that is not enrolled and whose agent does not exist yet. What it reports about itself is not verified.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PendingAgent {
    /// Agent name.
    pub name: String,
    /// `pending`, `approved` (until the agent is created and its held reports are processed) or `rejected`.
    pub state: String,
    /// The reported display name.
    pub alias: String,
    /// The reported address.
    pub address: String,
    /// The reported group.
    pub group: String,
    /// The group chosen on approval; empty = the reported one.
    pub approved_group: String,
    /// The reported operating system.
    pub os: String,
    /// The reported agent version.
    pub agent_version: String,
    /// Time of the first report, in Unix seconds.
    pub first_contact: i64,
    /// Time of the latest report, in Unix seconds.
    pub last_contact: i64,
    /// Number of held reports.
    pub held_reports: u64,
    /// Total size of the held reports, in bytes.
    pub held_bytes: u64,
}

/// A request to approve pending agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveAgentsRequest {
    /// The exact names of the agents.
    pub names: Vec<String>,
    /// The group to create them in; by default, the one in their reports.
    pub group: Option<String>,
}

/// A selection of pending agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PendingAgentsRequest {
    /// The exact names of the agents.
    pub names: Vec<String>,
}
