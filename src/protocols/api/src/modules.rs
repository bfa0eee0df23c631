//! Modules, their samples and their time series.

use crate::time::TimeInput;
use elpis_monitor::SettingValues;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The filter of the module list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentQuery {
    /// Filter by agent: its name, or an ID such as id:12.
    pub agent: Option<String>,
    /// Only modules that have all these tags, or whose agent has them, such as env:prod,db; * is a wildcard, and !db excludes.
    pub tag: Option<String>,
    /// Maximum number of rows; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of rows to skip.
    pub offset: Option<u32>,
}

/// A module and its current state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Module {
    /// Module ID.
    pub id: u32,
    /// Name of the module's agent.
    pub agent: String,
    /// Module name.
    pub name: String,
    /// Module type, such as `generic_data`.
    #[serde(rename = "type")]
    pub module_type: String,
    /// Current status.
    pub status: String,
    /// Last value.
    pub value: String,
    /// Unit of the value; may be empty.
    pub unit: String,
    /// Time of the last sample, in Unix seconds.
    pub timestamp: i64,
    /// The node that last ran the module; empty = none yet.
    pub running_by: String,
    /// Why the last check or sample failed; empty if it did not.
    pub remark: String,
    /// Why data is missing, such as `no_longer_reported`, `no_first_value`, `no_series` or `limit_reached`; null = none is, or the
    /// module has merely timed out.
    pub missing_data: Option<String>,
    /// Whether the module has a fired alert that is unacknowledged.
    pub alert_fired: bool,
    /// Whether the status may be out of date, because Elpis is behind with the module's check or reports.
    pub delayed: bool,
    /// The tags that operators or templates have given the module. It also has those of its agent.
    pub tags: Vec<String>,
    /// The tags that the agent reports for the module.
    pub reported_tags: Vec<String>,
}

/// A module with its settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleDetail {
    /// The fields of the module list.
    #[serde(flatten)]
    pub module: Module,
    /// The settings that apply to the module, except secrets.
    pub settings: SettingValues,
    /// The policy that manages the module, with the overridden settings; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<crate::policies::ModuleOrigin>,
}

/// The selection of stored samples.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryQuery {
    /// Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// Maximum number of samples.
    pub limit: Option<u32>,
}

/// A stored sample.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Sample {
    /// Time of the sample, in Unix seconds.
    pub timestamp: i64,
    /// The value.
    pub value: SampleValue,
}

/// The value of a sample.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum SampleValue {
    /// The value of a numeric or boolean module.
    Number(f64),
    /// The value of a text module.
    Text(String),
}

/// The range, resolution and format of a time series.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SeriesQuery {
    /// Start time, as Unix seconds or a time such as 2h ago. Defaults to one day before the end.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time. Defaults to now.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// Maximum number of points, from 1 to 5000.
    pub points: Option<u32>,
    /// Output format: json (default) or csv.
    pub format: Option<String>,
}

/// A module's history as a time series.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Series {
    /// Module ID.
    pub id: u32,
    /// Name of the module's agent.
    pub agent: String,
    /// Module name.
    pub name: String,
    /// Module type.
    #[serde(rename = "type")]
    pub module_type: String,
    /// Unit of the values.
    pub unit: String,
    /// Start of the range, in Unix seconds.
    pub from: i64,
    /// End of the range, in Unix seconds.
    pub to: i64,
    /// The points, oldest first.
    pub points: Vec<Point>,
    /// Whether the points are individual samples rather than aggregated intervals.
    pub stored: bool,
    /// Periods in which the module was unknown, each as start and end in Unix seconds.
    pub unknown: Vec<(i64, i64)>,
    /// Whether the points begin after the start of the range, because no value was stored in the 48 hours before it.
    pub no_earlier_data: bool,
    /// Time-weighted 95th percentile.
    pub p95: Option<f64>,
    /// Whether `p95` is an estimate, usually too low, because the range includes downsampled data.
    pub p95_estimated: bool,
    /// The value at the end of the range.
    pub last: Option<f64>,
    /// Whether the range has too many samples, so that the latest ones are missing.
    #[serde(rename = "cut")]
    pub truncated: bool,
    /// Whether stored samples are damaged. Their periods are among the unknown ones.
    pub damaged: bool,
    /// Whether damaged samples were discarded. Their periods are among the unknown ones.
    pub discarded: bool,
    /// Whether the history database is unreachable, so that the oldest samples are missing.
    #[serde(rename = "history_away")]
    pub history_unreachable: bool,
}

/// An interval of a time series.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Point {
    /// Start, in Unix seconds.
    pub from: i64,
    /// End, in Unix seconds.
    pub to: i64,
    /// Minimum value.
    pub min: f64,
    /// Average, weighted by how long each value lasted.
    pub mean: f64,
    /// Maximum value.
    pub max: f64,
}

/// How often a module would have changed its status in the last day.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ThresholdPreview {
    /// Number of times it would have become critical.
    pub critical: u32,
    /// Number of times it would have entered warning.
    pub warning: u32,
}

/// A request to change several modules, selected by ID or by name pattern.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BulkSetRequest {
    /// Module name pattern; * is a wildcard.
    #[serde(default)]
    pub name: String,
    /// Agent name pattern; * is a wildcard.
    #[serde(default)]
    pub agent: String,
    /// Select only network checks.
    #[serde(default)]
    pub checks: bool,
    /// Module IDs, instead of name patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<u32>,
    /// Setting values by name.
    pub settings: Value,
    /// Show what would change without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of requesting a run of a check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleRun {
    /// Module ID.
    pub run: u32,
}

/// The result of deleting a module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeletedModule {
    /// Module ID.
    pub deleted: u32,
}
