//! Messages of `/v1/audit-seal`: the signed head of the audit log's hash chain, which the cluster stores in Raft.

use crate::{Method, NodeApiError, request};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// From this compatibility level on, the audit log is chained and its head is stored in Raft.
pub const AUDIT_CHAIN_LEVEL: u16 = 4;

const PATH: &str = "/v1/audit-seal";

/// A signed position in the hash chain. The node daemon does not interpret the hash or the signature.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditHead {
    /// The sequence number of the last link.
    pub sequence: u64,
    /// The hash of that link, in hex.
    pub hash: String,
    /// Every audit record with an ID up to this one is in the chain.
    pub settled_id: u64,
    /// When the head was signed, in Unix seconds.
    pub signed_at: i64,
    /// The Ed25519 public key, in hex.
    pub public_key: String,
    /// The signature, in hex.
    pub signature: String,
}

/// An operator's action that may have removed committed rows from the database, such as a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseRecovery {
    /// The Raft index of the action.
    pub index: u64,
    pub description: String,
    /// Whether the database was restored from a backup, which another cluster may have created.
    #[serde(default)]
    pub is_restore: bool,
}

/// The latest head of the chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditSeal {
    pub head: AuditHead,
    /// The latest recovery, until a head includes its checkpoint.
    #[serde(default)]
    pub recovery: Option<DatabaseRecovery>,
}

/// Body of `POST /v1/audit-seal`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditSealUpdate {
    pub head: AuditHead,
    /// The index of the recovery whose checkpoint the head includes.
    #[serde(default)]
    pub recovery_index: Option<u64>,
}

/// Returns the latest head, or `None` if the audit log has never been sealed.
pub async fn read_audit_seal(socket: &Path) -> Result<Option<AuditSeal>, NodeApiError> {
    request(socket, Method::GET, PATH, None::<&()>).await
}

/// Commits a head to Raft. Fails if the cluster has a later one.
pub async fn write_audit_seal(socket: &Path, update: &AuditSealUpdate) -> Result<(), NodeApiError> {
    request::<serde_json::Value>(socket, Method::POST, PATH, Some(update)).await.map(drop)
}
