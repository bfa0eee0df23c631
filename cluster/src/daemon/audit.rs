//! Audit log of cluster actions. It is stored in Raft, because these actions must work without the database.

use super::member::Member;
use super::sock::No;
use crate::state::{AuditLine, Command};
use serde::Deserialize;

/// Maximum length of a user name or description, in characters.
const LONGEST: usize = 500;

/// Body of `POST /v1/audit`: an action that the console performed, and the user who requested it.
#[derive(Debug, Deserialize)]
pub(super) struct Note {
    who: String,
    what: String,
}

/// Handles `GET /v1/audit`. Returns the entries, oldest first.
pub(super) fn lines(member: &Member) -> Vec<AuditLine> {
    member.state().audit.clone()
}

/// Records an entry on behalf of the console, which knows the requesting user.
pub(super) async fn note(member: &Member, note: Note) -> Result<(), No> {
    if note.who.is_empty() || note.what.is_empty() {
        return Err(No::bad("an audit entry requires both `who` and `what`"));
    }
    let short = |text: String| text.chars().take(LONGEST).collect();
    let (who, what) = (short(note.who), short(note.what));
    member.node.propose(Command::Audit { at_ms: member.cluster_now_ms(), who, what }).await?;
    Ok(())
}

/// Records an action of the daemon itself. A failure is only logged, because the action has already taken
/// effect.
pub(super) async fn record(member: &Member, what: &str) {
    let who = format!("node {}", member.id());
    let line = Command::Audit { at_ms: member.cluster_now_ms(), who, what: what.to_owned() };
    if let Err(error) = member.node.propose(line).await {
        tracing::warn!(%error, what, "failed to record the action in the audit log");
    }
}
