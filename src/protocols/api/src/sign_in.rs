//! Sign-in settings, sessions, lockouts and second factors.

use elpis_monitor::SettingValues;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The sign-in settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SignInSettings {
    /// The settings.
    #[serde(flatten)]
    pub settings: SettingValues,
}

/// Selects the sessions or lockouts of a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserQuery {
    /// User name. Only administrators may omit it, to list all users.
    pub user: Option<String>,
    /// Maximum number of rows; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of rows to skip.
    pub offset: Option<u32>,
}

/// An open session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OpenSession {
    /// The session's ID. It cannot be used to sign in.
    pub id: String,
    /// User name.
    pub user: String,
    /// `password`, or the name of the identity provider.
    pub method: String,
    /// `totp`, `passkey`, `recovery code`, or `provider` if the identity provider verified one; empty = none.
    pub second_factor: String,
    /// The address from which the user signed in.
    pub address: String,
    /// The browser or program, as it identified itself; empty = unknown.
    pub browser: String,
    /// When the user signed in, in Unix seconds.
    pub started: i64,
    /// When the user was last active, in Unix seconds, accurate to 30 seconds.
    pub last_activity: i64,
    /// When the session ends without further activity, in Unix seconds.
    pub expires_at: i64,
}

/// The result of ending sessions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EndedSessions {
    /// User name.
    pub user: String,
    /// The number of ended sessions.
    pub ended: u64,
}

/// A lockout after too many failed attempts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Lockout {
    /// User name; empty = all users.
    pub user: String,
    /// What is locked: an IPv4 address, an IPv6 network, `unknown addresses`, `known browser ID`, `second factor` or
    /// `password confirmation`.
    pub source: String,
    /// The end of the lockout, in Unix seconds.
    pub expires_at: i64,
}

/// A request to lift the lockouts of a user, of an address, or both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UnlockRequest {
    /// User name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// IP address. An IPv6 address stands for its /64 network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}

/// The result of lifting lockouts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Unlocked {
    /// Whether any attempts had been recorded.
    pub changed: bool,
}

/// The result of resetting a user's second factors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemovedFactors {
    /// User name.
    pub user: String,
    /// The number of removed factors.
    pub removed: usize,
}
