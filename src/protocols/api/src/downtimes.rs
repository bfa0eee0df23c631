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
    /// `active`, `scheduled` or `ended`.
    pub status: String,
    /// Start of the active or next occurrence, or of a downtime that has ended, in Unix seconds.
    pub start: i64,
    /// End of that occurrence, in Unix seconds.
    pub end: i64,
    /// The schedule, as text.
    pub summary: String,
}

/// A request to schedule a downtime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(extend("required" = ["for"]))]
pub struct DowntimeRequest {
    /// Agent name pattern; * is a wildcard, and tag:env:prod selects by tag.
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
    /// Only report the times and the number of matching agents and modules.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// Changes to a downtime. Omitted fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DowntimeChanges {
    /// Agent name pattern; empty = all agents.
    pub agent: Option<String>,
    /// Module name pattern; empty = all modules.
    pub module: Option<String>,
    /// Agent group, including its subgroups; empty = all groups.
    pub group: Option<String>,
    /// Duration, counted from the start, such as 30 min, 1h30m or 1 d.
    #[serde(rename = "for", skip_serializing_if = "TimeInput::is_empty")]
    #[schemars(extend("x-duration" = true))]
    pub length: TimeInput,
    /// Start time, as Unix seconds or a time such as +2h or 2026-12-26 22:00.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// Repeat, such as daily 02:00; empty = one-time.
    pub every: Option<String>,
    /// Reason for the downtime, shown to other users.
    pub reason: Option<String>,
    /// Only report the changes and the number of matching agents and modules.
    pub dry_run: bool,
}

/// A request to extend a downtime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(extend("required" = ["by"]))]
pub struct ExtendRequest {
    /// The time to add, such as 30 min or 2 h.
    #[schemars(extend("x-duration" = true))]
    pub by: TimeInput,
}

/// A downtime that was extended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExtendedDowntime {
    /// Downtime ID. An extended occurrence of a recurring downtime becomes a one-time downtime with a new ID.
    pub id: u32,
    /// The new end, in Unix seconds.
    pub end: i64,
    /// The new schedule, as text.
    pub summary: String,
}

/// A downtime that was scheduled.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedDowntime {
    /// Downtime ID; 0 after a dry run.
    pub id: u32,
    /// How the schedule was interpreted, and how many agents and modules match.
    pub summary: String,
}

/// The result of ending or cancelling a downtime.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EndedDowntime {
    /// Downtime ID.
    pub ended: u32,
}
