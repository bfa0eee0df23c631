//! The event log.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filter and format of the event list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct EventQuery {
    /// Filter by agent: its name, or an ID such as id:12.
    pub agent: Option<String>,
    /// Maximum number of events.
    pub limit: Option<u32>,
    /// Number of events to skip.
    pub offset: Option<u32>,
    /// Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// Filter by type: states, alerts, cluster or agents.
    pub kind: Option<String>,
    /// Filter by severity: critical, warning, unknown (or minor), normal or notice.
    pub severity: Option<String>,
    /// Only events that contain this text.
    pub search: Option<String>,
    /// Only events older than the one with this ID.
    pub before: Option<u64>,
    /// Output format: json (default) or csv.
    pub format: Option<String>,
}

/// Returns the name of an event's severity number, as the `severity` filter accepts it.
pub fn severity_name(severity: u8) -> &'static str {
    match severity {
        4 | 6 => "critical",
        3 => "warning",
        2 => "normal",
        5 => "minor",
        _ => "notice",
    }
}

/// Returns the severity that people read. The events of missing data are stored as minor.
pub fn severity_label(severity: u8, event_type: &str) -> &'static str {
    match event_type {
        "going_unknown" => "unknown",
        "going_down_normal" => "normal",
        _ => severity_name(severity),
    }
}

/// An event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Event {
    /// Event ID.
    pub id: u64,
    /// Time of the event, in Unix seconds.
    pub timestamp: i64,
    /// Event type, such as `going_up_critical`.
    #[serde(rename = "type")]
    pub event_type: String,
    /// Severity, numbered as in Pandora FMS: 2 = normal, 3 = warning, 4 = critical, among others.
    pub severity: u8,
    /// Former name of `severity`.
    #[schemars(extend("deprecated" = true))]
    pub criticity: u8,
    /// The agent's display name; empty if the agent was deleted or the event has none.
    pub agent: String,
    /// Module name; empty if the module was deleted or the event has none.
    pub module: String,
    /// 0 = new, 1 = validated, 2 = in progress.
    pub status: u8,
    /// Description of the event.
    #[serde(rename = "event")]
    pub text: String,
    /// Description for people, with the unit or the error. Its wording may change.
    pub summary: String,
    /// The users' notes, oldest first.
    pub notes: Vec<EventNote>,
    /// Whether the event exists only in the history database, where it is read-only.
    #[serde(rename = "moved")]
    pub archived: bool,
}

/// A user's note on an event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EventNote {
    /// User name.
    pub user: String,
    /// When the note was written, in Unix seconds.
    pub at: i64,
    /// Text of the note.
    pub note: String,
}

/// A request to set the status of events or to add a note to them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MarkRequest {
    /// New status: validated, in_process or new; empty = unchanged.
    pub state: String,
    /// Note for other users.
    pub note: String,
}

/// The result of updating events.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarkedEvents {
    /// Event IDs.
    pub ids: Vec<u64>,
}
