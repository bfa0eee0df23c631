//! Running beside Pandora FMS: the comparison, and enabling what was imported.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to compare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportComparisonQuery {
    /// Start of the period whose alerts are compared; default 24 hours before its end.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End of that period; default now.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// By how many percent two numbers may differ, from 0 to 100; default 10.
    pub tolerance: Option<u32>,
}

/// The differences between Pandora FMS and Elpis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportComparison {
    /// `same`, `different`, or `incomplete` if nothing differs but something could not be compared.
    pub result: String,
    /// When the comparison began, in Unix seconds.
    pub compared_at: i64,
    /// Start of the period whose alerts were compared, in Unix seconds.
    pub from: i64,
    /// End of that period, in Unix seconds.
    pub to: i64,
    /// By how many percent two numbers could differ.
    pub tolerance: u32,
    /// The numbers of modules, except those that are disabled in both systems.
    pub module_counts: ComparedCounts,
    /// The numbers of alerts that fired in the period.
    pub alert_counts: ComparedCounts,
    /// The modules that differ, up to 5,000 for each kind of difference.
    pub modules: Vec<ModuleDifference>,
    /// The alerts that differ, newest first, up to 5,000.
    pub alerts: Vec<AlertDifference>,
    /// The modules that could not be compared, by reason.
    pub not_compared: Vec<NotCompared>,
    /// The limits that this comparison has reached.
    pub warnings: Vec<String>,
}

/// How many objects agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ComparedCounts {
    /// Those that agree.
    pub same: u64,
    /// Those that differ.
    pub different: u64,
    /// Those that could not be compared.
    pub not_compared: u64,
}

/// A module that differs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleDifference {
    /// Module ID in Elpis.
    pub id: u32,
    /// The agent's alias.
    pub agent: String,
    /// Module name.
    pub module: String,
    /// `status`, `value`, or `only_pandora` or `only_elpis` if only that system has current data.
    pub difference: String,
    /// The state in Pandora FMS.
    pub pandora: ComparedState,
    /// The state in Elpis.
    pub elpis: ComparedState,
    /// Why Elpis's last check or sample failed; empty = it did not.
    pub error: String,
}

/// A module's state in one system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ComparedState {
    /// A module status, `stale` if the next sample is overdue, or `disabled`.
    pub status: String,
    /// The last value, in up to 200 characters.
    pub value: String,
    /// The value as the console shows it, with its unit.
    pub display_value: String,
    /// When the value arrived, in Unix seconds; 0 = never.
    pub time: i64,
}

/// An alert that fired in one system when it did not in the other. Firings on standby count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertDifference {
    /// Module ID in Elpis; 0 = Elpis lacks the module, or the alert is for a whole agent.
    pub module_id: u32,
    /// The agent's alias, or its name in Pandora FMS if Elpis lacks the module.
    pub agent: String,
    /// Module name; empty = the whole agent.
    pub module: String,
    /// The name of the rule, or of the alert template if the alert was not imported.
    pub alert: String,
    /// `only_pandora`, `only_elpis`, or `times` if both fired, but not always together.
    pub difference: String,
    /// Number of firings in Pandora FMS.
    pub pandora: u64,
    /// Number of firings in Elpis.
    pub elpis: u64,
    /// The latest firing without a counterpart, in Unix seconds.
    pub time: i64,
}

/// The modules that could not be compared for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NotCompared {
    /// `paused`, `not_reporting`, `no_data`, `disabled_in_pandora`, `not_imported` or `deleted`.
    pub reason: String,
    /// The reason as text.
    pub label: String,
    /// What to do.
    pub advice: String,
    /// Number of modules.
    pub modules: u64,
    /// Their agents, up to 5,000. Empty for modules that only one system has.
    pub agents: Vec<NotComparedAgent>,
}

/// An agent with modules that could not be compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NotComparedAgent {
    /// Agent ID in Elpis.
    pub id: u32,
    /// The agent's alias.
    pub agent: String,
    /// Number of such modules.
    pub modules: u64,
}

/// The imported objects that wait to be enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportWaiting {
    /// Number of paused checks.
    pub checks: u64,
    /// Number of alert rules and trap rules on standby.
    pub rules: u64,
}

/// The result of enabling imported checks or rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportEnabled {
    /// Number of objects that were enabled.
    pub enabled: u64,
    /// What is still waiting.
    pub waiting: ImportWaiting,
    /// The result as text.
    pub summary: String,
}
