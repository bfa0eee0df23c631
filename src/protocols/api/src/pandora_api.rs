//! The administration of the API that is compatible with Pandora FMS.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings of the Pandora FMS API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PandoraApiSettings {
    /// Whether `api.php` is served.
    pub enabled: bool,
    /// Whether scripts must send an API password together with a user's password.
    pub has_password: bool,
    /// The allowed clients, separated by commas; empty = any.
    pub addresses: String,
}

/// How often one user at one address has made a call that Elpis does not support.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UnsupportedCall {
    /// The call, such as `get policies`, or `plain HTTP`.
    pub call: String,
    /// The user and any token; empty for plain HTTP.
    pub user: String,
    /// The client's IP address.
    pub address: String,
    /// The number of requests.
    pub count: u64,
    /// The time of the last request, in Unix seconds.
    pub timestamp: i64,
}
