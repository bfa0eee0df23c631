//! The lasting records of problems.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filter and the page of the list of resolved problems.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ResolvedQuery {
    /// Only problems whose module, agent, cause, owner or latest note contains all these words.
    pub search: Option<String>,
    /// Filter by worst severity: `critical`, `alert_fired`, `warning` or `unknown`.
    pub severity: Option<String>,
    /// Filter by agent group, including its subgroups.
    pub group: Option<String>,
    /// Filter by agent: its name, or an ID such as id:12.
    pub agent: Option<String>,
    /// Only problems that ended at or after this time: Unix seconds, or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// Only problems that began at or before this time.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// Maximum number of problems, up to 10,000; the default is 100.
    pub limit: Option<u32>,
    /// Number of problems to skip.
    pub offset: Option<u32>,
}

/// The record of an open or resolved problem.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProblemRecord {
    /// Record ID. Its page is /problems/RECORD.
    pub record: String,
    /// Agent name.
    pub agent: String,
    /// The agent's display name.
    pub alias: String,
    /// Name of the agent's group.
    pub group: String,
    /// Module name; null = the whole agent.
    pub module: Option<String>,
    /// Name of the problem, for people.
    pub title: String,
    /// The name with its agent, unless that adds nothing.
    pub full_title: String,
    /// The worst status, or `alert_fired` if it stayed normal.
    pub status: String,
    /// `down` if the agent stopped reporting and its host gave no other sign of life, and otherwise null.
    pub host_state: Option<String>,
    /// Time of the first failing sample, in Unix seconds.
    pub began: i64,
    /// End of the problem, in Unix seconds; null = it is open.
    pub ended: Option<i64>,
    /// Seconds from the start to the end, or to now.
    pub duration: i64,
    /// The error, or else the value and its threshold, for people.
    pub cause: String,
    /// The error with which the module reached its worst status; may be empty.
    pub error: String,
    /// The value at that time, as it was reported.
    pub value: String,
    /// The threshold that the value crossed; may be empty.
    pub threshold: String,
    /// Why the problem ended, if the module did not recover; otherwise empty.
    pub resolution: String,
    /// Whether it ended because its object no longer exists.
    pub removed: bool,
    /// The user who acknowledged the problem last.
    pub acknowledged_by: Option<String>,
    /// The latest note; may be empty.
    pub latest_note: String,
}

/// A problem with its timeline and what else changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProblemDetail {
    /// The record.
    pub problem: ProblemRecord,
    /// Status changes, notifications, acknowledgements and notes, oldest first.
    pub timeline: Vec<ProblemStep>,
    /// What else changed on the agent when the problem began.
    pub changes: RelatedChanges,
    /// The status that the problem list shows now; null = it is not listed, as after its end.
    pub current_status: Option<String>,
    /// The cause that it shows, for people.
    pub current_cause: Option<String>,
}

/// An entry of a problem's timeline, or a configuration change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProblemStep {
    /// Time, in Unix seconds.
    pub at: i64,
    /// `began`, `event`, `notification`, `acknowledged`, `unacknowledged`, `dismissed`, `note`, `ended` or `configuration`.
    pub kind: String,
    /// What happened, for people.
    pub text: String,
    /// The note, the cause or the result; may be empty.
    pub detail: String,
}

/// What else changed on an agent when a problem began.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RelatedChanges {
    /// The numeric modules that left their usual range, the largest deviation first.
    pub deviations: Vec<ModuleDeviation>,
    /// The number of modules that had enough data to be compared.
    pub compared: usize,
    /// The top processes at the start, and the text modules that had just changed.
    pub texts: Vec<ModuleText>,
    /// The agent's audit entries from one day before the start; null = the caller may not read the audit log.
    pub configuration: Option<Vec<ProblemStep>>,
    /// Why the comparison is incomplete.
    pub warnings: Vec<String>,
}

/// A numeric module that left its usual range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleDeviation {
    /// Module ID.
    pub id: u32,
    /// Module name.
    pub module: String,
    /// The median before the problem.
    pub usual: f64,
    /// The value that was farthest from it.
    pub peak: f64,
    /// Both values with their unit, for people.
    pub summary: String,
}

/// The value that a text module had.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleText {
    /// Module ID.
    pub id: u32,
    /// Module name.
    pub module: String,
    /// Time of the sample, in Unix seconds.
    pub at: i64,
    /// The value.
    pub value: String,
}

/// A request to add a note to a problem.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProblemNoteRequest {
    /// Text of the note, up to 1,000 characters.
    pub note: String,
}
