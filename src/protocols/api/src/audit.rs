//! The audit log.

use crate::common::Changes;
use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filter of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditQuery {
    /// Filter by user.
    pub user: Option<String>,
    /// Only entries older than the one with this ID.
    pub before: Option<u64>,
    /// Maximum number of entries.
    pub limit: Option<u32>,
    /// Number of entries to skip.
    pub offset: Option<u32>,
    /// Only entries whose operation or summary contains this text, or whose client has this address.
    pub search: Option<String>,
    /// Only rejected requests and failed sign-ins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<bool>,
    /// Only entries that affected the object with this name, or an object of the agent with this name.
    pub object: Option<String>,
    /// Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
}

/// An entry of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditEntry {
    /// Audit entry ID.
    pub id: u64,
    /// Time of the operation, in Unix seconds.
    pub timestamp: i64,
    /// User name.
    pub user: String,
    /// The interface that was used: `page`, `api`, `command` or `cluster`.
    #[serde(rename = "means")]
    pub source: String,
    /// Client address; empty = the node itself.
    pub address: String,
    /// The node whose console handled the request.
    pub node: String,
    /// Name of the operation.
    pub operation: String,
    /// Whether the operation was rejected.
    pub refused: bool,
    /// Number of affected objects.
    pub objects: u32,
    /// Summary of the result.
    pub summary: String,
}

/// The result of undoing a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Undone {
    /// The changes.
    #[serde(flatten)]
    pub changes: Changes,
    /// Whether the change included secrets, which are not reverted.
    #[serde(rename = "secrets_stay")]
    pub secrets_unchanged: bool,
}
