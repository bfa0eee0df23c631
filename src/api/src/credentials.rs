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
