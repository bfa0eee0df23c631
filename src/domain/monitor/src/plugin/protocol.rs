//! The messages between a probe and the plugin server. A connection carries one request and one response, each a line
//! of JSON. The server stops the plugin if the connection closes earlier.

use super::OutputFormat;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Maximum size of a request or response, in bytes.
pub const MAX_MESSAGE_BYTES: u64 = 1 << 20;

/// Returns the default path of the plugin server's socket, given the path of the node's `node.sock`.
pub fn default_socket_path(node_socket: &Path) -> PathBuf {
    node_socket.with_file_name("plug.sock")
}

/// A request to run a plugin.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunRequest {
    /// The plugin's name.
    pub plugin: String,
    /// The check's arguments.
    pub arguments: Vec<String>,
    /// The values of the macros, by their names with underscores. Other macros remain text.
    pub macros: BTreeMap<String, String>,
    /// The value of `ELPIS_PLUGIN_USER`.
    pub user: String,
    /// The value of `ELPIS_PLUGIN_PASSWORD`.
    pub password: String,
    /// The data for standard input.
    pub input: String,
    /// The check's timeout in seconds; 0 = none.
    pub timeout_s: u32,
}

impl std::fmt::Debug for RunRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RunRequest").field("plugin", &self.plugin).finish_non_exhaustive()
    }
}

/// The response: what a plugin left when it exited, or the reason why it did not start or was stopped.
pub type RunResponse = Result<PluginExit, String>;

/// The result of a plugin that exited within its limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginExit {
    /// The format in the plugin's definition.
    pub format: OutputFormat,
    /// The exit code.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
    /// Whether the plugin left processes running, which the server killed.
    pub left_processes: bool,
}
