//! The administration of remote access: targets, the session log, recording and the gateways' status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filter of the list of remote targets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteTargetQuery {
    /// Only the targets of this agent.
    pub agent: Option<String>,
    /// Maximum number of rows; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of rows to skip.
    pub offset: Option<u32>,
}

/// The address at which an agent accepts remote sessions of one protocol.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteTarget {
    /// Agent ID.
    pub agent_id: u32,
    /// Agent name.
    pub agent: String,
    /// `ssh`, `telnet` or `vnc`.
    pub protocol: String,
    /// Host name or IP address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// `direct` or `repeater`.
    pub method: String,
    /// The repeater's host name or IP address; empty = none.
    pub repeater_host: String,
    /// The repeater's port for viewers; null = no repeater.
    pub repeater_port: Option<u16>,
    /// The server's ID at the repeater (mode II); null = none.
    pub repeater_id: Option<u32>,
    /// The user name; empty = that of the credential, or entered when connecting.
    pub user: String,
    /// The name of the stored credential; empty = none.
    pub credential: String,
    /// The node that is tried first; empty = none.
    pub node: String,
    /// Whether SSH may use the weak key exchange `diffie-hellman-group1-sha1`.
    pub legacy_algorithms: bool,
    /// The type of the pinned host key, such as `ssh-ed25519`; empty = no key is pinned.
    pub host_key_algorithm: String,
    /// The fingerprint of the pinned host key; empty = no key is pinned.
    pub host_key_fingerprint: String,
}

/// The filter of the list of remote sessions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteSessionQuery {
    /// Only sessions to this agent.
    pub agent: Option<String>,
    /// Only sessions of this user.
    pub user: Option<String>,
    /// Only sessions with this protocol: ssh, telnet or vnc.
    pub protocol: Option<String>,
    /// Only sessions that have not ended (true), or that have (false).
    pub open: Option<bool>,
    /// Maximum number of rows, by default 100; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of rows to skip.
    pub offset: Option<u32>,
}

/// An open or past remote session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteSession {
    /// Session ID.
    pub id: u64,
    /// The console user who opened it.
    pub user: String,
    /// The IP address of the user's browser.
    pub client_address: String,
    /// Agent ID.
    pub agent_id: u32,
    /// The agent's name when the session was opened.
    pub agent: String,
    /// `ssh`, `telnet` or `vnc`.
    pub protocol: String,
    /// The address and port of the device.
    pub address: String,
    /// The node whose gateway connected to the device.
    pub node: String,
    /// `connecting`, `open`, `ending`, `ended`, `failed`, `cancelled` if a user ended it before the login, or `lost` if
    /// its console has stopped reporting it.
    pub state: String,
    /// Start time, in Unix seconds.
    pub started: i64,
    /// End time, in Unix seconds; null = the session has not ended.
    pub ended: Option<i64>,
    /// Why the session ended; empty while it is open.
    pub end_reason: String,
    /// Bytes sent to the device.
    pub bytes_sent: u64,
    /// Bytes received from the device.
    pub bytes_received: u64,
    /// Whether the session has a recording.
    pub is_recorded: bool,
}

/// The result of ending a remote session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EndedRemoteSession {
    /// Session ID. If it was open, its connection closes within a few seconds.
    pub ended: u64,
}

/// The request to turn the recording of terminal sessions on or off for a group and its subgroups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetRecordingRequest {
    /// Whether to record terminal output.
    pub enabled: bool,
}

/// The state of remote access in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteStatus {
    /// Whether remote access is turned on.
    pub is_enabled: bool,
    /// The gateway of each node; empty while remote access is off.
    pub gateways: Vec<RemoteGateway>,
    /// The groups for which recording is turned on. It also applies to their subgroups.
    pub recorded_groups: Vec<String>,
}

/// The state of a node's gateway.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteGateway {
    /// Node name.
    pub node: String,
    /// `up`, `down`, or `unknown` if the node has not reported recently.
    pub state: String,
    /// The number of open sessions; null unless the gateway is up.
    pub sessions: Option<u32>,
    /// Why the gateway is down or its state is unknown.
    pub message: String,
    /// When the node last reported, in Unix seconds; null = never.
    pub checked: Option<i64>,
}
