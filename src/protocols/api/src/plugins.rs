//! Plugins: programs that the nodes run for checks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An uploaded or built-in plugin, without its file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Plugin {
    /// Unique name, which checks refer to.
    pub name: String,
    /// `uploaded`, or `built-in` for one of the Monitoring Plugins.
    pub origin: String,
    /// What the plugin measures.
    pub description: String,
    /// The output format: `value` or `nagios`.
    pub output: String,
    /// The argument template; may be empty.
    pub parameters: String,
    /// Maximum run time in seconds; 0 = the check's timeout.
    pub timeout: u32,
    /// SHA-256 of the file, in hex; empty if it is built in.
    pub sha256: String,
    /// The file's size in bytes; null if it is built in.
    pub size: Option<u32>,
    /// The user who uploaded the file; empty if it is built in.
    pub uploader: String,
    /// When the file was uploaded, in Unix seconds; null if it is built in.
    pub uploaded_at: Option<i64>,
    /// The number of checks in the caller's groups that run the plugin.
    pub checks: u64,
    /// The first 20 of those checks.
    pub used_by: Vec<PluginUse>,
}

/// A check that runs a plugin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PluginUse {
    /// Module ID.
    pub id: u32,
    /// The alias of the check's agent.
    pub agent: String,
    /// The check's name.
    pub name: String,
}

/// The file of an uploaded plugin or alert command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PluginContent {
    /// SHA-256 of the content, in hex.
    pub sha256: String,
    /// The content, in Base64.
    pub content: String,
}
