//! Export targets: other servers to which the cluster sends the samples of selected modules.

use elpis_monitor::SettingValues;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An export target with its status. Times are Unix seconds, and 0 = never.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExportTarget {
    /// Unique name.
    pub name: String,
    /// `prometheus`, `influxdb1`, `influxdb2` or `tentacle`.
    pub protocol: String,
    /// A URL, or for Tentacle a list of `host:port`.
    pub address: String,
    /// `active`, `waiting` (nothing has been sent yet), `behind`, `failing`, `paused`, `restored` or `unknown`.
    pub state: String,
    /// What is wrong now, with the remedy; empty = nothing.
    pub problem: String,
    /// Seconds for which samples have been waiting; 0 = the queue is empty.
    pub lag_s: u64,
    /// The number of samples in the queue, as of a few seconds ago.
    pub queued: u64,
    /// The size of the queue in bytes, as of a few seconds ago.
    pub queued_bytes: u64,
    /// The number of samples that the target has accepted.
    pub sent: u64,
    /// The number of samples that the target has refused permanently.
    pub refused: u64,
    /// The number of samples that were deleted because the queue was too large or too old.
    pub dropped: u64,
    /// The number of samples that the protocol cannot carry, or whose module was deleted.
    pub skipped: u64,
    /// When the target last accepted samples.
    pub last_sent: i64,
    /// The most recent temporary error, even if it has been overcome.
    pub last_error: String,
    /// When that error occurred.
    pub last_error_at: i64,
    /// The reason for the most recent permanent refusal.
    pub last_refusal: String,
    /// When that refusal occurred.
    pub last_refusal_at: i64,
    /// The node that sends the samples.
    pub node: String,
    /// The settings, except the password or token.
    pub settings: SettingValues,
}

/// The result of connecting to a target without sending samples.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExportTest {
    /// Whether the target accepts this cluster's requests.
    pub reachable: bool,
    /// What was found, or the error with its remedy.
    pub summary: String,
    /// The node that ran the test.
    pub node: String,
}
