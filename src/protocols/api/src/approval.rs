//! Changes to plugins, alert commands and collections that await a second user's approval.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether changes to plugins and alert commands need a second user's approval, and those that await it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProgramApproval {
    /// Whether they need it.
    pub required: bool,
    /// The user who has asked to switch approval off, which another user must confirm; empty = nobody.
    pub disable_requested_by: String,
    /// The changes that await approval.
    pub pending: Vec<PendingChange>,
}

/// A new or changed program that awaits approval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PendingChange {
    /// `plugin` or `alert command`.
    pub kind: String,
    /// The program's name.
    pub name: String,
    /// The user who made the change.
    pub requested_by: String,
}

/// How a version that awaits approval differs from the active one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangeReview {
    /// The user who made the change.
    pub requested_by: String,
    /// Identifies this version in the request that approves it. For a collection's file, it is the SHA-256 hash.
    pub fingerprint: String,
    /// The unified diff of the settings and the file's hash.
    pub settings_diff: String,
    /// The unified diff of the file; empty if it is unchanged; null if it is not text or exceeds 512 KiB.
    pub file_diff: Option<String>,
}

/// The approval of a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveChangeRequest {
    /// The fingerprint of the version that you reviewed
    pub fingerprint: String,
}
