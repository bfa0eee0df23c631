//! On-call rotations and their overrides.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Who is on call in a rotation, now and next.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OnCall {
    /// Name of the rotation's channel.
    pub rotation: String,
    /// The schedule, as in the channel's `to` setting.
    pub schedule: String,
    /// Whether the rotation is disabled and notifies nobody.
    pub disabled: bool,
    /// The channel that is on call; null = nobody.
    pub on_call: Option<String>,
    /// ID of the override that applies now.
    #[serde(rename = "override")]
    pub override_id: Option<u32>,
    /// When another channel takes over, in Unix seconds; null = not within a year.
    pub until: Option<i64>,
    /// The channel that takes over then; null = nobody.
    pub next: Option<String>,
}

/// A time during which another channel is on call in a rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OnCallOverride {
    /// Override ID. Where overrides overlap, the highest one applies.
    pub id: u32,
    /// Name of the rotation.
    pub rotation: String,
    /// The channel that is on call instead; empty if it was deleted.
    pub channel: String,
    /// Whether the override is ignored because its channel is disabled or was deleted.
    pub ignored: bool,
    /// Start, in Unix seconds.
    pub from: i64,
    /// End, in Unix seconds.
    pub to: i64,
    /// The user who added the override.
    pub user: String,
}

/// A request to put another channel on call for a time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(extend("required" = ["rotation", "channel"]))]
pub struct OverrideRequest {
    /// Name of the rotation.
    pub rotation: String,
    /// The channel that is on call instead.
    pub channel: String,
    /// Start time, as Unix seconds or a time such as sat 09:00; by default now.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// Duration, such as 8 h, instead of an end time.
    #[serde(rename = "for", skip_serializing_if = "TimeInput::is_empty")]
    #[schemars(extend("x-duration" = true))]
    pub length: TimeInput,
}

/// An override that was added.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedOverride {
    /// Override ID.
    pub id: u32,
    /// How the times were interpreted.
    pub summary: String,
}

/// The result of deleting an override.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeletedOverride {
    /// Override ID.
    pub deleted: u32,
}
