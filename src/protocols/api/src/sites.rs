//! Sites: remote networks whose checks pollers run.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A site with its pollers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Site {
    /// Unique name.
    pub name: String,
    /// The group whose users see the site and may assign it; empty = none.
    pub group: String,
    /// Free text.
    pub description: String,
    /// `connected`, `degraded` (a poller is missing, falls behind, lacks a route or has discarded results), `lost`, or `waiting` for its
    /// first poller.
    pub state: String,
    /// What is wrong now, with the remedy; empty = nothing.
    pub problem: String,
    /// The number of its agents that the caller may see.
    pub agents: u64,
    /// Its pollers, sorted by name.
    pub pollers: Vec<SitePoller>,
}

/// A poller, as it was when it was last seen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SitePoller {
    /// Its name within its site.
    pub name: String,
    /// `connected`, `degraded` or `lost`.
    pub state: String,
    /// What is wrong now, with the remedy; empty = nothing.
    pub problem: String,
    /// When it was last connected, in Unix seconds; 0 = never.
    pub last_seen: i64,
    /// The node to which it is connected.
    pub node: String,
    /// The IP address from which it has connected.
    pub address: String,
    /// Its program's version.
    pub version: String,
    /// Whether it runs plugin and WMI checks.
    pub runs_plugins: bool,
    /// The number of its checks.
    pub checks: u32,
    /// The size of the results that are not stored yet, in bytes.
    pub buffered_bytes: u64,
}

/// A new enrollment token for a site's pollers. It is shown only once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SiteToken {
    /// The site's name.
    pub name: String,
    /// The secret token.
    pub token: String,
    /// When it expires, in Unix seconds.
    pub expires_at: i64,
    /// The console to which the command connects, as `HOST:PORT`.
    pub server: String,
    /// The command that enrolls and starts a poller.
    pub command: String,
    /// What else adding the site has changed; may be empty.
    pub notice: String,
}
