//! Network checks and their run history.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A network check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Check {
    /// Module ID.
    pub id: u32,
    /// Name of the check's agent.
    pub agent: String,
    /// Check name.
    pub name: String,
    /// Module type, such as `remote_icmp`.
    #[serde(rename = "type")]
    pub module_type: String,
    /// The host, and the port if the check has one.
    pub target: String,
    /// Interval between runs, in seconds.
    pub interval: u32,
    /// Current status.
    pub status: String,
    /// Whether the status may be out of date, because Elpis is behind with the check.
    pub delayed: bool,
}

/// A request to add a check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddCheckRequest {
    /// Check definition, such as a URL, ping 10.0.0.1 or tcp mail:25.
    pub check: String,
    /// Agent to add the check to, created if necessary. Defaults to an agent named after the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// Name of the check. Defaults to the check definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Interval between runs, in seconds or as a duration such as 5m. Defaults to the agent's interval.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    #[schemars(extend("x-duration" = true))]
    pub interval_s: TimeInput,
    /// Fail instead of creating the agent if it does not exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub existing_agent: bool,
    /// The steps of a web transaction, for the definition http script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub script: Option<String>,
    /// PEM certificates that a web or certificate check trusts in addition to the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The site whose pollers run the check. An agent without checks gets it, and the default agent is `TARGET@SITE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// A request to run a check once without saving it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TestCheckRequest {
    /// Check definition, such as a URL, ping 10.0.0.1 or tcp mail:25.
    pub check: String,
    /// Agent that the check would be added to. Defaults to an agent named after the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// The steps of a web transaction, for the definition http script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub script: Option<String>,
    /// PEM certificates that a web or certificate check trusts in addition to the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The site whose poller runs the test. The default is the agent's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// The result of a check's test run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CheckTest {
    /// Status that the check would have: normal, warning, critical, or unknown if it has no value.
    pub status: String,
    /// The value. For a rate, it is the counter's reading.
    pub value: Option<String>,
    /// Why the check is down or has no value; otherwise empty.
    pub error: String,
    /// The value or the error as one line of text.
    pub summary: String,
    /// Duration of the run, in milliseconds.
    pub duration_ms: u64,
    /// Node that ran the test; empty if its name is unavailable.
    pub node: String,
    /// Name of the agent that the check would be added to.
    pub agent: String,
    /// Whether that agent exists.
    pub agent_exists: bool,
    /// If the agent does not exist, a notice that it will be created; otherwise empty.
    pub notice: String,
    /// If the agent is pinned to nodes other than the one that ran the test, a warning about that; otherwise empty.
    pub pin_warning: String,
    /// The series that a metrics check would store.
    pub series: Vec<TestedSeries>,
    /// The template that a metrics check has applied; empty if there is none.
    pub exporter: String,
    /// The metrics that the exporter offers; at most 2,000.
    pub metrics: Vec<OfferedMetric>,
}

/// One of an exporter's metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OfferedMetric {
    /// The value of the setting select that stores it.
    pub select: String,
    /// The exporter's description; may be empty.
    pub description: String,
    /// Number of modules that it yields.
    pub modules: usize,
}

/// A series that a metrics check would store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TestedSeries {
    /// The name of its module, after the check's name.
    pub name: String,
    /// Its value; null if it is undefined, or is a rate, which needs two runs.
    pub value: Option<f64>,
    /// The value with its unit, or why there is none.
    pub summary: String,
}

/// A check that was added or already existed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedCheck {
    /// Module ID.
    pub id: u32,
    /// Name of the check's agent.
    pub agent: String,
    /// Name of that agent's group.
    pub group: String,
    /// Check name.
    pub name: String,
    /// False if the check already existed and nothing was changed.
    pub new: bool,
    /// Names of the further checks that were created for a URL: its response time and its certificate.
    pub also_added: Vec<String>,
    /// Whether the agent did not exist and was created.
    pub agent_created: bool,
    /// Says if the agent was created, or if a threshold is probably a mistake; otherwise empty.
    pub notice: String,
    /// The secret URL of a push check; empty for other checks.
    pub url: String,
}

/// A request to add several checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BulkAddRequest {
    /// List of checks, each with the same fields as a single check.
    pub checks: Vec<AddCheckRequest>,
    /// Only parse the checks and look up their agents. Nothing is added, and the counts in the response are 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub validate_only: bool,
}

/// The result of adding several checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedChecks {
    /// Number of requested checks that now exist.
    pub added: usize,
    /// Number of those that were created.
    pub new: usize,
    /// Names of the agents that did not exist and were created.
    pub created_agents: Vec<String>,
}

/// Runs scheduled within this many seconds may not have reached the run history yet.
pub const RUN_HISTORY_LAG_S: i64 = 30;

/// The check runs that were due in a time range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunHistoryReport {
    /// Start of the range in Unix seconds, inclusive.
    pub from: i64,
    /// End of the range in Unix seconds, exclusive.
    pub to: i64,
    /// Number of runs that were due: recorded plus missed.
    pub due: u64,
    /// Number of recorded runs, including forced ones.
    pub recorded: u64,
    /// Number of scheduled runs that were not recorded.
    pub missed: u64,
    /// Number of scheduled runs that were recorded more than once.
    pub recorded_twice: u64,
    /// Longest time between two recorded runs of a check with a missed run in between, in milliseconds.
    pub longest_gap_ms: i64,
    /// Number of runs by node.
    pub by_node: BTreeMap<String, u64>,
    /// The latest missed runs, newest first; at most 100 entries.
    #[serde(default)]
    pub missed_runs: Vec<MissedRuns>,
}

/// Consecutive runs that a check has missed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MissedRuns {
    /// Agent name; null if the check has been deleted.
    pub agent: Option<String>,
    /// Module name; null if the check has been deleted.
    pub module: Option<String>,
    /// Module ID.
    pub module_id: u32,
    /// When the first of these runs was due, in Unix seconds.
    pub slot: i64,
    /// Number of runs.
    pub count: u64,
}

impl MissedRuns {
    /// Returns how many of the `total` missed runs are not in the list.
    pub fn unlisted(listed: &[MissedRuns], total: u64) -> u64 {
        listed.iter().fold(total, |rest, runs| rest.saturating_sub(runs.count))
    }
}
