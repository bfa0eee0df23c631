//! Paths and JSON bodies of the agents' HTTPS API on the console's port. Every request carries a
//! [signature](crate::request).
//!
//! A failed request returns [`ErrorResponse`]. Status 401 means that the key is unknown or revoked, or the token
//! invalid. After 429, a 5xx status or a connection error, an agent tries another node or retries later. Status 400 or
//! 413 for a report means that no node will ever accept it.

use crate::update::{UpdateOffer, UpdateStatus};
use crate::{EncryptionKey, Pin, PublicKey};
use serde::{Deserialize, Serialize};

/// `POST` [`EnrollRequest`], signed with the key to enroll. Returns [`Enrollment`]. Repeating it is harmless.
pub const ENROLL_PATH: &str = "/agent/v1/enroll";
/// `POST` [`CheckInRequest`] at startup and every hour. Returns [`Enrollment`], with a renewed certificate when it is due.
pub const CHECK_IN_PATH: &str = "/agent/v1/check-in";
/// `PUT` a signed report to this prefix followed by its file name. Returns 204 once it is in the spool.
pub const REPORTS_PREFIX: &str = "/agent/v1/reports/";
/// `POST` [`ConfigStatus`] once per interval, and after a change of status. Returns [`ConfigOffer`].
pub const CONFIG_PATH: &str = "/agent/v1/config";
/// `GET` a file of a collection from this prefix followed by its SHA-256 digest in hex.
pub const FILES_PREFIX: &str = "/agent/v1/files/";
/// `POST` an empty object. Returns [`ReportStatus`].
pub const REPORT_STATUS_PATH: &str = "/agent/v1/report-status";
/// `POST` an empty object to undo a recent enrollment, so that unsigned reports are accepted again. Returns an empty
/// object, or status 409 if only an operator can delete the identity.
pub const WITHDRAW_PATH: &str = "/agent/v1/withdraw";

/// What the database holds about an agent's reports. Times are cluster time in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportStatus {
    /// The current time.
    pub time: i64,
    /// When the last report in the agent's name was stored.
    pub last_stored: Option<i64>,
    /// The agent's group; `None` = the agent does not exist yet.
    pub group: Option<String>,
    /// Whether its reports are ignored, because an operator has disabled it.
    pub is_disabled: bool,
}

/// The body of an error response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// What happened, and what to do.
    pub error: String,
}

/// The program that an agent runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentInfo {
    /// Version of `elpis-agent`.
    pub version: String,
    /// Operating system and architecture, such as `linux-x86_64`.
    pub platform: String,
}

/// The body of a check-in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckInRequest {
    /// The agent's program.
    #[serde(flatten)]
    pub info: AgentInfo,
    /// The pin of the last of the [`Enrollment::trusted_keys`] that the agent has saved; `None` = not stated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_pin: Option<Pin>,
}

/// One generation of the keys by which an agent recognizes its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// The pin of the certificate that the nodes present.
    pub pin: Pin,
    /// The key that signs remote configurations.
    pub authority_key: PublicKey,
}

/// A request to register the signing key for an agent name.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrollRequest {
    /// The enrollment token.
    pub token: String,
    /// The agent name that its reports will have.
    pub name: String,
    /// The key to which remote configurations are encrypted.
    pub encryption_key: EncryptionKey,
    /// The agent's program.
    pub info: AgentInfo,
}

impl std::fmt::Debug for EnrollRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EnrollRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An agent's registration, and how to reach the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrollment {
    /// The agent name that the key is registered for.
    pub name: String,
    /// The X.509 client certificate for the signing key, in PEM.
    pub certificate: String,
    /// End of the certificate's validity, in Unix seconds.
    pub certificate_expires: i64,
    /// The key that signs remote configurations.
    pub authority_key: PublicKey,
    /// The keys to trust from now on: the current ones and, during a rotation, the next. Empty = no change.
    #[serde(default)]
    pub trusted_keys: Vec<ClusterKeys>,
    /// The consoles of all nodes, as `HOST:PORT`.
    pub https_servers: Vec<String>,
    /// The Tentacle servers of all nodes, as `HOST:PORT`.
    pub tentacle_servers: Vec<String>,
    /// Cluster time in Unix milliseconds.
    pub time_ms: i64,
}

/// The state of an agent's remote configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigStatus {
    /// Whether the agent's own file has switched remote configuration off.
    pub is_disabled_locally: bool,
    /// The version in use; `None` = only the local file.
    pub running_version: Option<u32>,
    /// SHA-256 (hex) of the encrypted configuration that the agent last received, whether it applied it or not.
    pub received_sha256: Option<String>,
    /// Why the agent refused or rolled back the configuration that it last received.
    pub failure: Option<String>,
    /// The state of its updates; `None` = it does not update itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updates: Option<UpdateStatus>,
    /// A random number that identifies the process, if that keeps running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<u32>,
}

/// What an agent should do about its remote configuration or its program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum ConfigOffer {
    /// Nothing is new.
    Unchanged,
    /// Verify, decrypt and try this configuration.
    Update {
        /// The result of [`encrypt`](crate::remote_config::encrypt).
        encrypted: String,
    },
    /// Verify, download and try this release. Only an agent that has sent [`ConfigStatus::updates`] gets this.
    UpdateProgram(UpdateOffer),
    /// Nothing is new, but the previous status came from another [`ConfigStatus::instance`].
    OtherInstance,
}
