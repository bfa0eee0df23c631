//! Audit log entries for security events that are not commands, such as sign-ins and denied requests.

use super::random_audit_key;
use crate::app::App;
use elpis_store::AuditContext;
use std::time::Duration;

/// How long a request waits for its entry to be written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// An event for the audit log. No field may contain a secret.
#[derive(Clone, Copy, Debug)]
pub struct SecurityEvent<'a> {
    pub user: &'a str,
    /// The interface: `page`, `api` or `command`.
    pub source: &'static str,
    /// The client's IP address; empty for the local socket.
    pub address: &'a str,
    pub operation: &'a str,
    pub is_refused: bool,
    pub summary: &'a str,
}

/// Writes an event to the audit log. If the database is unavailable, only the journal records it.
pub async fn record(app: &App, event: SecurityEvent<'_>) {
    let SecurityEvent { user, source, address, operation, is_refused, summary } = event;
    let write = async {
        let (user, address, operation) = (user.to_owned(), address.to_owned(), operation.to_owned());
        let (audit, now) =
            (&AuditContext { user, source, address, operation, key: random_audit_key()? }, app.now());
        let write = app.db.write(|store, writer| async move {
            match is_refused {
                true => store.record_rejection(&writer, audit, summary, now).await,
                false => store.record_operation(&writer, audit, summary, now).await,
            }
        });
        write.await
    };
    let why = match tokio::time::timeout(WRITE_TIMEOUT, write).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.message,
        Err(_) => "the database did not respond".to_owned(),
    };
    tracing::warn!(
        user,
        address,
        operation,
        is_refused,
        summary,
        why,
        "cannot write the event to the audit log"
    );
}
