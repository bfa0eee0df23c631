//! Discovery tasks and the hosts that they find.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A discovery task with the state of its latest scan. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DiscoveryTask {
    /// The task's ID.
    pub id: u32,
    /// The unique name.
    pub name: String,
    /// The networks, ranges and addresses to scan.
    pub network: String,
    /// The group that owns the task and gets its agents.
    pub group: String,
    /// All settings by name, in the form in which they are entered.
    pub settings: std::collections::BTreeMap<String, String>,
    /// `idle` (never scanned), `queued`, `running`, `completed`, `failed`, `cancelled`, `stalled` (no worker is handling a
    /// scan that is requested or due) or `paused` (after a restore).
    pub status: String,
    /// Whether a scan has been requested and has not ended.
    pub active: bool,
    /// The progress of the latest scan, from 0 to 100.
    pub percent: u8,
    /// The number of addresses that the task covers.
    pub addresses: u32,
    /// The number of those that the latest scan has probed.
    pub scanned: u32,
    /// The number of hosts that responded to the latest scan.
    pub found: u32,
    /// Why the latest scan failed, or why the task is stalled or paused; empty = neither applies.
    pub error: String,
    /// What the latest scan could not do.
    pub warnings: Vec<String>,
    /// When a scan last started; `null` = never.
    pub started_at: Option<i64>,
    /// When a scan last ended; `null` = never.
    pub finished_at: Option<i64>,
    /// When the next scheduled scan is due; `null` = the task has no interval, or is paused.
    pub next_run_at: Option<i64>,
    /// The number of hosts that wait for review.
    pub new: u32,
    /// The number of hosts for which this task created an agent.
    pub accepted: u32,
    /// The number of hosts that have another agent.
    pub monitored: u32,
    /// The number of ignored hosts.
    pub ignored: u32,
    /// The number of hosts that no longer respond.
    pub gone: u32,
}

/// A host that a discovery task has found. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DiscoveredHost {
    /// The host's ID.
    pub id: u32,
    /// The IP address at which it responded.
    pub address: String,
    /// All of its addresses, beginning with that one.
    pub addresses: Vec<String>,
    /// The name from SNMP or the DNS, or else its address.
    pub name: String,
    /// `new`, `accepted`, `monitored` (it has an agent that this task did not create), `ignored` or `gone`.
    pub state: String,
    /// `router`, `switch`, `firewall`, `access_point`, `ups`, `printer`, `linux`, `windows` or `host`.
    pub device_type: String,
    /// The open TCP ports.
    pub ports: Vec<u16>,
    /// Whether it responded to ping.
    pub ping: bool,
    /// The SNMP version to which it responded; `null` = none.
    pub snmp_version: Option<String>,
    /// Its own description (`sysDescr`).
    pub description: String,
    /// The suggested templates.
    pub templates: Vec<SuggestedTemplate>,
    /// The open ports that no suggested template monitors. Accepting the host adds a TCP check for each.
    pub port_checks: Vec<u16>,
    /// The name of its parent; `null` = none is known.
    pub parent: Option<String>,
    /// The ID of its agent; `null` = it has none.
    pub agent_id: Option<u32>,
    /// The alias of that agent.
    pub agent: Option<String>,
    /// What differs from the previous scan.
    pub changes: Vec<String>,
    /// What could not be read from it.
    pub notes: Vec<String>,
    /// When it was first found.
    pub first_seen: i64,
    /// When it last responded.
    pub last_seen: i64,
}

/// A template that fits a discovered host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SuggestedTemplate {
    /// The template's name.
    pub name: String,
    /// The checks that returned a value.
    pub checks: Vec<TrialCheck>,
    /// The checks that returned none, and are not created.
    pub excluded: Vec<TrialCheck>,
    /// The names of its tables, such as `Interfaces`. The checks of their rows are added after acceptance.
    pub tables: Vec<String>,
}

/// A check that was tried during a scan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrialCheck {
    /// The check's name.
    pub name: String,
    /// The value, or the reason why there was none.
    pub result: String,
}

/// The selection of a task's hosts to list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DiscoveredHostQuery {
    /// Only hosts in this state: `new`, `accepted`, `monitored`, `ignored` or `gone`.
    pub state: Option<String>,
    /// The maximum number of rows; all by default.
    pub limit: Option<u32>,
    /// The number of rows to skip.
    pub offset: Option<u32>,
}

/// The hosts to accept or ignore. Set either `all` or `hosts`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HostSelection {
    /// Selects all new hosts; when unignoring, all ignored ones.
    pub all: bool,
    /// The addresses or names of the hosts.
    pub hosts: Vec<String>,
}

/// The result of accepting or ignoring hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HostsChanged {
    /// The number of agents that were created, or of hosts that were ignored or unignored.
    pub changed: usize,
    /// The number of selected hosts that were skipped because of their state.
    pub skipped: usize,
}

/// Something that probing a host has found: a check that is proposed, one that is not, or a warning.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HostFinding {
    /// The proposed name of the agent.
    pub agent: String,
    /// The proposed group.
    pub group: String,
    /// The check's template; empty for an open port and for a warning.
    pub template: String,
    /// The name of the check or SNMP table; empty for a warning.
    pub check: String,
    /// Whether adding the host creates the check.
    pub proposed: bool,
    /// The current value, the reason why there is none, or the warning.
    pub result: String,
}
