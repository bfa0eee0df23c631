//! Scheduled downtimes.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A scheduled downtime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Downtime {
    /// Downtime ID.
    pub id: u32,
    /// Reason for the downtime.
    pub reason: String,
    /// The user who scheduled it.
    pub user: String,
    /// Agent name pattern.
    pub agent: String,
    /// Module name pattern.
    pub module: String,
    /// Agent group; empty = all groups.
    pub group: String,
    /// Start, in Unix seconds. For a recurring downtime, the earliest start.
    pub from: i64,
    /// End, in Unix seconds; 0 = no end.
    pub to: i64,
    /// Cron pattern of a recurring downtime; empty = one-time.
    pub every: String,
    /// Duration of each occurrence, in seconds.
    #[serde(rename = "for")]
    pub length_s: i64,
    /// Whether the downtime is active now.
    #[serde(rename = "on")]
    pub active: bool,
    /// End of the current occurrence, in Unix seconds.
    pub until: Option<i64>,
    /// The schedule, as text.
    pub summary: String,
}

/// A request to schedule a downtime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(extend("required" = ["for"]))]
pub struct DowntimeRequest {
    /// Agent name pattern; * is a wildcard.
    pub agent: String,
    /// Module name pattern, to limit the downtime to some of the agents' modules.
    pub module: String,
    /// Agent group, including its subgroups.
    pub group: String,
    /// Duration, such as 30 min, 1h30m or 1 d.
    #[serde(rename = "for", skip_serializing_if = "TimeInput::is_empty")]
    #[schemars(extend("x-duration" = true))]
    pub length: TimeInput,
    /// Start time, as Unix seconds or a time such as +2h or 2026-12-26 22:00; 0 = now.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// Repeat: daily 02:00, mon-fri 22:00, 1 02:00 (the first of each month), last 23:00 or a cron pattern.
    pub every: String,
    /// Reason for the downtime, shown to other users.
    pub reason: String,
}

/// A downtime that was scheduled.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedDowntime {
    /// Downtime ID.
    pub id: u32,
    /// How the schedule was interpreted.
    pub summary: String,
}

/// The result of ending or cancelling a downtime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EndedDowntime {
    /// Downtime ID.
    pub ended: u32,
}
