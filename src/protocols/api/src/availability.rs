//! Availability and SLA metrics. Times are Unix seconds, and durations seconds.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The modules, the period and the rules of an availability report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AvailabilityQuery {
    /// Agent names or aliases, separated by commas and with * as a wildcard, tags such as tag:env:prod, or an ID such as id:12.
    pub agent: Option<String>,
    /// Module names, separated by commas and with * as a wildcard, tags such as tag:env:prod, or an ID such as id:34.
    pub module: Option<String>,
    /// A group, including its subgroups.
    pub group: Option<String>,
    /// A duration that ends now (30d by default), a month such as 2026-11, or today, yesterday, this-week, last-week,
    /// this-month, last-month, this-year or last-year.
    pub period: Option<String>,
    /// Start time instead of a period, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time; now by default.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// The SLA target in percent, such as 99.9.
    pub target: Option<String>,
    /// all, any or average. The default is all for the modules of one agent, and otherwise average.
    pub combination: Option<String>,
    /// The statuses that count as down besides critical, separated by commas: warning, unknown.
    pub down: Option<String>,
    /// Business days, such as mon-fri.
    pub days: Option<String>,
    /// Business hours in the cluster's time zone, such as 08:00-18:00.
    pub hours: Option<String>,
    /// The lowest value that counts as up. With min or max, the values decide instead of the status.
    pub min: Option<String>,
    /// The highest value that counts as up.
    pub max: Option<String>,
}

/// How a period divides into available, unavailable and other time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AvailabilityMetrics {
    /// up / (up + down), rounded down to four decimals; null if nothing was measured.
    pub availability_percent: Option<f64>,
    /// The measured share of the time that counts; null if no time counts.
    pub coverage_percent: Option<f64>,
    /// Time that counts as available.
    pub up_s: i64,
    /// Time that counts as unavailable.
    pub down_s: i64,
    /// Time without data, including time in which the module was not monitored.
    pub unknown_s: i64,
    /// Time without data while Elpis itself was down.
    pub monitoring_outage_s: i64,
    /// Time in scheduled downtimes.
    pub downtime_s: i64,
    /// Time outside business hours.
    pub outside_hours_s: i64,
    /// Number of outages.
    pub outage_count: u64,
    /// Mean time to recovery; null if no outage has ended.
    pub mttr_s: Option<i64>,
    /// Whether the availability reaches the target; null without a target or if nothing was measured.
    pub target_met: Option<bool>,
    /// The down time that the target allows, including that for the rest of an unfinished period.
    pub error_budget_s: Option<i64>,
    /// The error budget minus the down time; negative if it is exceeded.
    pub error_budget_remaining_s: Option<i64>,
}

/// The availability of one module of a report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleAvailability {
    /// Module ID.
    pub id: u32,
    /// Alias of the module's agent.
    pub agent: String,
    /// Module name.
    pub module: String,
    /// The module's metrics.
    #[serde(flatten)]
    pub metrics: AvailabilityMetrics,
}

/// The time from a failure until the next recovery.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OutageEntry {
    /// Start of the first down time.
    pub from: i64,
    /// End of the last down time.
    pub to: i64,
    /// The time that counts as down. Unknown and excluded time within the outage does not.
    pub down_s: i64,
    /// Whether the recovery lies within the period.
    pub recovered: bool,
    /// The IDs of up to five modules that were down at the start.
    pub modules: Vec<u32>,
}

/// An availability report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AvailabilityReport {
    /// Start of the period.
    pub from: i64,
    /// End of the period, or the current time if that is earlier.
    pub to: i64,
    /// The cluster's time zone.
    pub timezone: String,
    /// The SLA target.
    pub target_percent: Option<f64>,
    /// all, any or average. The durations of an average are means per module.
    pub combination: String,
    /// The metrics of the combination.
    #[serde(flatten)]
    pub metrics: AvailabilityMetrics,
    /// Whether the metrics are based on downsampled or incomplete samples.
    pub estimated: bool,
    /// What limits the accuracy of the metrics.
    pub notes: Vec<String>,
    /// The metrics of each module.
    pub modules: Vec<ModuleAvailability>,
    /// The latest 1,000 outages, newest first.
    pub outages: Vec<OutageEntry>,
}

/// The coverage below which an availability needs a warning, in percent.
const LOW_COVERAGE: f64 = 90.0;

/// Returns whether too little was measured to rely on an availability.
pub fn is_low_coverage(coverage_percent: Option<f64>) -> bool {
    coverage_percent.is_some_and(|coverage| coverage < LOW_COVERAGE)
}

/// Formats an availability or a coverage, which is `n/a` if nothing was measured.
pub fn format_percent(percent: Option<f64>) -> String {
    percent.map_or_else(|| "n/a".to_owned(), |percent| format!("{percent}%"))
}

/// Formats seconds in up to two units, such as `43 min 12 s`.
pub fn format_seconds(seconds: i64) -> String {
    let (sign, s) = (if seconds < 0 { "-" } else { "" }, seconds.unsigned_abs());
    let ((major, major_unit), (minor, minor_unit)) = match s {
        0..60 => ((s, "s"), (0, "")),
        60..3600 => ((s / 60, "min"), (s % 60, "s")),
        3600..86_400 => ((s / 3600, "h"), (s % 3600 / 60, "min")),
        _ => ((s / 86_400, "d"), (s % 86_400 / 3600, "h")),
    };
    match minor {
        0 => format!("{sign}{major} {major_unit}"),
        _ => format!("{sign}{major} {major_unit} {minor} {minor_unit}"),
    }
}
