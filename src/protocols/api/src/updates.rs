//! The versions of agents and pollers, and their updates.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An agent or a poller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HostVersion {
    /// Its name.
    pub name: String,
    /// `agent`, `poller`, or `unenrolled` for an agent without an identity, such as Pandora FMS's.
    pub program: String,
    /// An agent's group.
    pub group: String,
    /// A poller's site.
    pub site: String,
    /// The version that it runs.
    pub version: String,
    /// `current`; `outdated`; `pending` or `failed` for a requested update; or `manual` if it does not update itself.
    pub state: String,
    /// Why its last update has failed; empty = it has not.
    pub problem: String,
}

/// Selects agents and pollers. Exactly one field must be set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UpdateSelection {
    /// The agents of this group and its subgroups.
    pub group: String,
    /// The pollers of this site.
    pub site: String,
    /// All agents and pollers.
    pub all: bool,
}

/// The result of starting or cancelling updates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestedUpdates {
    /// The version to which the hosts update; empty for a cancellation.
    pub version: String,
    /// The number of hosts whose update was started or cancelled.
    pub hosts: usize,
    /// The number of older hosts that were left out, because they do not update themselves.
    pub manual: usize,
}
