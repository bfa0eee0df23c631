//! Why a connection failed.

use serde::{Deserialize, Serialize};

/// The category of a failure, which determines the advice for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    /// The [policy](crate::policy) does not allow the address.
    Forbidden,
    /// The host name cannot be resolved.
    NameNotFound,
    /// Nothing listens on the port.
    Refused,
    /// The device did not respond in time.
    Timeout,
    /// There is no route to the device.
    Unreachable,
    /// The server speaks another protocol, or violates this one.
    WrongProtocol,
    /// The server offers no algorithm or security type that the gateway supports.
    Unsupported,
    /// The repeater could not reach the server, or no server is connected under the ID.
    Repeater,
    /// The server rejected the credentials, or they are unusable.
    Authentication,
    /// The host key differs from the pinned one.
    HostKeyChanged,
    /// An established connection was lost.
    ConnectionLost,
    /// The gateway has reached its session limit.
    Busy,
    /// The gateway, or the node that runs it, cannot be reached.
    GatewayUnavailable,
    /// No poller of the device's site relays the session.
    SiteUnavailable,
    /// A category of a later version.
    #[serde(other)]
    Other,
}

impl FailureKind {
    /// Returns whether the gateway of another node might succeed.
    pub fn depends_on_node(self) -> bool {
        use FailureKind::{Busy, GatewayUnavailable, NameNotFound, Refused, Timeout, Unreachable};
        matches!(self, NameNotFound | Refused | Timeout | Unreachable | Busy | GatewayUnavailable)
    }
}

/// A failed connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The category.
    pub kind: FailureKind,
    /// What was tried and what happened, such as "10.0.0.5:22 refused the connection". It contains no advice.
    pub message: String,
    /// Whether the device accepts only keys, and none was offered. Read it with [`Failure::requires_key`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_key: Option<bool>,
}

impl Failure {
    /// Creates a failure.
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Failure {
        Failure { kind, message: message.into(), lacks_key: None }
    }

    /// Returns whether the login needs a private key. A gateway of 0.4.0 says so only in its message.
    pub fn requires_key(&self) -> bool {
        self.lacks_key.unwrap_or_else(|| self.message.contains("requires a private key"))
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
