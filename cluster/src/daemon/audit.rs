//! Audit log of cluster actions. It is stored in Raft, because these actions must work without the database.
//! Also stores the signed head of the database's audit log.

use super::member::Member;
use super::sock::HttpError;
use crate::state::{AuditRecord, Command};
use elpis_node_api::{AUDIT_CHAIN_LEVEL, AuditSealUpdate};
use hyper::StatusCode;
use serde::Deserialize;

/// Maximum length of a user name or description, in characters.
const MAX_FIELD_CHARS: usize = 500;

/// Body of `POST /v1/audit`: an action that the console performed, and the user who requested it.
#[derive(Debug, Deserialize)]
pub(super) struct AuditRequest {
    who: String,
    what: String,
}

/// Handles `GET /v1/audit`. Returns the entries, oldest first.
pub(super) fn entries(member: &Member) -> Vec<AuditRecord> {
    member.state().audit.clone()
}

/// Records an entry on behalf of the console, which knows the requesting user.
pub(super) async fn record_for_user(member: &Member, request: AuditRequest) -> Result<(), HttpError> {
    if request.who.is_empty() || request.what.is_empty() {
        return Err(HttpError::bad_request("an audit entry requires both `who` and `what`"));
    }
    let truncate = |text: String| text.chars().take(MAX_FIELD_CHARS).collect();
    let (who, what) = (truncate(request.who), truncate(request.what));
    member.node.propose(Command::Audit { at_ms: member.cluster_now_ms(), who, what }).await?;
    Ok(())
}

/// Handles `POST /v1/audit-seal`.
pub(super) async fn seal(member: &Member, update: AuditSealUpdate) -> Result<(), HttpError> {
    let level = member.lease.borrow().level;
    if level < AUDIT_CHAIN_LEVEL {
        let why = "a node runs a version that cannot store the head of the audit log; update it";
        return Err(HttpError(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned()));
    }
    member.node.propose(Command::seal_audit(update)).await?;
    Ok(())
}

/// Records an action of the daemon itself. A failure is only logged, because the action has already taken
/// effect.
pub(super) async fn record(member: &Member, what: &str) {
    let who = format!("node {}", member.id());
    let entry = Command::Audit { at_ms: member.cluster_now_ms(), who, what: what.to_owned() };
    if let Err(error) = member.node.propose(entry).await {
        tracing::warn!(%error, what, "failed to record the action in the audit log");
    }
}
