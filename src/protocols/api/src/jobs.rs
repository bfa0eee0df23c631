//! Cluster-wide jobs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A cluster-wide job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Job {
    /// Job name.
    pub name: String,
    /// What the job does.
    pub description: String,
    /// The node that the job is assigned to.
    pub node: String,
    /// Status of the latest run, such as `running`, `done` or `failed`.
    pub state: String,
    /// Start of the latest run, in Unix seconds.
    pub started: i64,
    /// Duration of the latest run, in milliseconds.
    #[serde(rename = "took_ms")]
    pub duration_ms: u64,
    /// Result of the latest run, or why it failed.
    pub result: String,
    /// When the next run is due, in Unix seconds.
    pub next_run: i64,
    /// When an immediate run was requested, in Unix seconds; 0 = no pending request.
    #[serde(rename = "asked")]
    pub requested_at: i64,
}

/// The result of requesting a run of a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobRun {
    /// Job name.
    pub run: String,
}

/// A request to run housekeeping now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HousekeepingRequest {
    /// If housekeeping is already running, run it again afterwards.
    pub force: bool,
    /// Skip downsampling.
    pub no_compaction: bool,
}

/// The result of requesting housekeeping.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HousekeepingRun {
    /// Names of the started jobs. The job list shows their results.
    pub jobs: Vec<String>,
}
