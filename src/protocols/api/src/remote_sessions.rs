//! Tickets for remote sessions, and connection tests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request for a ticket that opens one remote session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoteTicketRequest {
    /// Agent name, alias, or ID such as id:12.
    pub agent: String,
    /// The protocol: ssh, telnet or vnc.
    pub protocol: String,
    /// A node whose gateway is used only if no other can reach the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub avoid_node: Option<String>,
}

/// A single-use ticket. It is valid only for the sign-in session that requested it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteTicket {
    /// The value to send in the first message on the WebSocket `/remote/socket`.
    pub ticket: String,
    /// Seconds until the ticket expires.
    pub expires_in_s: u32,
}

/// A request to connect to a device and read its greeting, without logging in.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoteTestRequest {
    /// Agent name, alias, or ID such as id:12.
    pub agent: String,
    /// The protocol: ssh, telnet or vnc.
    pub protocol: String,
    /// TCP port. Defaults to the port of the agent's remote target, or else to the protocol's standard port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// The result of a connection test.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteTestResult {
    /// Agent name.
    pub agent: String,
    /// The protocol: `ssh`, `telnet` or `vnc`.
    pub protocol: String,
    /// Whether at least one node reached the device.
    pub is_reachable: bool,
    /// Whether the tested address and port are those of the agent's remote target.
    pub is_configured: bool,
    /// One attempt for each node.
    pub attempts: Vec<RemoteAttempt>,
    /// The connection method that fits the result: `direct`, `repeater` or `broker`.
    pub suggested_method: String,
    /// Why that method is suggested.
    pub suggestion: String,
}

/// One node's attempt to connect to a device.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteAttempt {
    /// The node whose gateway made the attempt.
    pub node: String,
    /// The address and port that it tried.
    pub address: String,
    /// Whether the device responded in the expected protocol.
    pub is_success: bool,
    /// The first text from the server; may be empty.
    pub greeting: String,
    /// How long the attempt took, in milliseconds.
    pub elapsed_ms: u32,
    /// The category of the failure, such as `refused` or `timeout`; empty on success.
    pub kind: String,
    /// What happened; empty on success.
    pub message: String,
    /// What to try next; empty on success.
    pub advice: String,
}
