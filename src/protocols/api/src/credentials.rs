//! Named credentials, which checks refer to as `${credential:NAME}`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A credential, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Credential {
    /// Unique name.
    pub name: String,
    /// What the credential is for.
    pub description: String,
    /// The user name; empty = none.
    pub user: String,
    /// The host names, addresses and ranges to which it may be sent, separated by commas; `*` = any.
    pub targets: String,
    /// The group that owns it; empty = none.
    pub group: String,
    /// `ok`, or `undecryptable` if the secret cannot be decrypted.
    pub state: String,
    /// The number of checks that refer to it.
    pub checks: u64,
    /// The first 20 of those checks.
    pub used_by: Vec<CredentialUse>,
    /// Whether the secret is an SSH private key, which only remote targets can use.
    pub is_private_key: bool,
    /// Whether the secret is a TLS client certificate with its key, for web and certificate checks.
    pub is_client_certificate: bool,
    /// The number of remote targets that use it.
    pub remote_targets: u64,
    /// The first 20 of those targets.
    pub used_by_remote_targets: Vec<CredentialTargetUse>,
}

/// A remote target that uses a credential.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CredentialTargetUse {
    /// Agent ID.
    pub agent_id: u32,
    /// The agent's alias.
    pub agent: String,
    /// `ssh` or `vnc`.
    pub protocol: String,
}

/// A check that refers to a credential.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CredentialUse {
    /// Module ID.
    pub id: u32,
    /// The alias of the check's agent.
    pub agent: String,
    /// The check's name.
    pub name: String,
}
