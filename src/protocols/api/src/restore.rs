//! The activities that a restore from a backup pauses.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is still paused since a restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestoreStatus {
    /// Whether requests to the heartbeat URL are paused.
    pub heartbeat_paused: bool,
    /// Number of notifications that were queued in the backup and need review.
    pub held_notifications: i64,
    /// What is paused, and what to do about it.
    pub notice: Option<String>,
}

/// A request to resume after a restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResumeRequest {
    /// What to do with the notifications that were queued in the backup.
    #[schemars(with = "String", extend("enum" = ["keep", "resend", "dismiss"]))]
    pub notifications: RestoredNotifications,
}

/// What to do with the notifications that were queued in a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RestoredNotifications {
    /// Leave them for individual review.
    #[default]
    Keep,
    /// Send them, marked as possible duplicates.
    Resend,
    /// Cancel them.
    Dismiss,
}
