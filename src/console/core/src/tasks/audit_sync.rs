//! Copies the cluster's audit log to the database. Cluster commands must work without the database, so they
//! are audited in Raft first. Every node's console copies the entries; a key derived from each entry prevents
//! duplicates.

use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use aws_lc_rs::digest;
use elpis_node_api::Method;
use elpis_store::AuditContext;
use elpis_store::audit_integrity::RETENTION_S;
use elpis_tasks::Next;
use serde::Deserialize;
use std::collections::HashSet;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(10);

/// An entry of the cluster's audit log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
struct ClusterAuditEntry {
    /// Cluster time, in Unix milliseconds.
    at_ms: i64,
    who: String,
    what: String,
}

impl ClusterAuditEntry {
    fn audit_context(&self) -> AuditContext {
        let text = format!("{}\0{}\0{}", self.at_ms, self.who, self.what);
        let hash = digest::digest(&digest::SHA256, text.as_bytes());
        let mut key = [0; 16];
        key.copy_from_slice(&hash.as_ref()[..16]);
        let (user, address) = (self.who.clone(), String::new());
        AuditContext { user, source: "cluster", address, operation: "cluster order".to_owned(), key }
    }
}

/// Returns the entries that have not been copied yet, and forgets those that the cluster's log no longer has. Times cannot
/// tell which entries are new: several may share a millisecond, and they may be committed out of order. Expired
/// entries are skipped, because retention has deleted their copies.
fn pending(
    mut entries: Vec<ClusterAuditEntry>,
    copied: &mut HashSet<ClusterAuditEntry>,
    now: i64,
) -> Vec<ClusterAuditEntry> {
    entries.retain(|entry| entry.at_ms / 1000 >= now - RETENTION_S);
    let (known, new): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| copied.contains(entry));
    *copied = known.into_iter().collect();
    new
}

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("copy the cluster's audit log", SYNC_INTERVAL);
    let mut copied = HashSet::new();
    loop {
        task.finish_step(copy_new_entries(app, db, &mut copied).await).await;
    }
}

async fn copy_new_entries(
    app: &App,
    db: &SystemDb,
    copied: &mut HashSet<ClusterAuditEntry>,
) -> Result<Next, ApiError> {
    if !app.db.can_write() {
        return Ok(Next::Interval);
    }
    let entries = elpis_node_api::request(&app.node.socket, Method::GET, "/v1/audit", None::<&()>).await?;
    for entry in &pending(entries, copied, app.now()) {
        let (audit, at) = (&entry.audit_context(), entry.at_ms / 1000);
        db.write(
            |store, writer| async move { store.record_operation(&writer, audit, &entry.what, at).await },
        )
        .await?;
        copied.insert(entry.clone());
    }
    Ok(Next::Interval)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_entries_are_not_copied_again() {
        let log =
            [999, 1000].map(|at_ms| ClusterAuditEntry { at_ms, who: "kim".into(), what: "drain n1".into() });
        assert_eq!(pending(log.to_vec(), &mut HashSet::new(), RETENTION_S + 1), log[1..]);
    }

    #[test]
    fn entries_with_the_same_or_an_earlier_time_are_not_skipped() {
        let entry = |at_ms, what: &str| ClusterAuditEntry { at_ms, who: "kim".into(), what: what.into() };
        let mut copied = HashSet::from([entry(1, "expired"), entry(5, "drain n1")]);
        let log = vec![entry(5, "drain n1"), entry(5, "drain n2"), entry(4, "drain n3")];
        assert_eq!(pending(log.clone(), &mut copied, 0), log[1..]);
        assert_eq!(copied, HashSet::from([entry(5, "drain n1")]));
    }
}
