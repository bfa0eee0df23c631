//! Sync remotes: collection points in isolated networks, from which the cluster fetches reports.

use elpis_monitor::SettingValues;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A sync remote with its status. Times are Unix seconds, and 0 = never.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SyncRemote {
    /// Unique name.
    pub name: String,
    /// `host:port`.
    pub address: String,
    /// Whether connections use TLS.
    pub encrypted: bool,
    /// `reachable`, `degraded` (some reports cannot be fetched), `retrying`, `failed`, `unknown` or `disabled`.
    pub state: String,
    /// Whether the last poll succeeded; null if that is unknown.
    pub reachable: Option<bool>,
    /// The number of reports on the remote at the last contact; null if there has been none.
    pub waiting: Option<u64>,
    /// When the remote last responded as expected.
    pub last_contact: i64,
    /// When a report was last fetched.
    pub last_fetch: i64,
    /// What is wrong now, with the remedy; empty = nothing.
    pub problem: String,
    /// The most recent error, even if it has been overcome.
    pub last_error: String,
    /// When that error occurred.
    pub last_error_at: i64,
    /// The node that polls the remote.
    pub node: String,
    /// The remote's product and version; empty if it does not say, like Pandora FMS's server.
    pub version: String,
    /// The settings, except the password and the private key.
    pub settings: SettingValues,
}

/// The result of connecting to a remote and listing its files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SyncTest {
    /// Whether reports can be fetched.
    pub reachable: bool,
    /// What was found, or the error with its remedy.
    pub summary: String,
    /// The number of reports on the remote; null after an error.
    pub waiting: Option<u64>,
    /// The node that ran the test.
    pub node: String,
}
