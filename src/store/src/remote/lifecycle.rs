//! Tracks open sessions until they end, and writes their audit records.

use super::RemoteSession;
use super::session_list::{decode, not_found, session_columns};
use crate::db::bulk::truncate;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{AuditAction, AuditChange, CommitError, Store, Writer, boxed};
use elpis_monitor::GroupId;
use elpis_monitor::time::format_duration;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;

/// Seconds without an update after which a session counts as lost. A console must end a session that it has been unable
/// to update for this long.
pub const SESSION_STALE_AFTER_S: i64 = 60;

statements! {
    LOCK_SESSION = concat!("SELECT ", session_columns!(), ", s.id_group FROM tremote_session s WHERE s.id=? FOR UPDATE");
    MARK_CONNECTED = "UPDATE tremote_session SET connected=?, last_seen=?, gateway_node=?, address=? WHERE id=?";
    UPDATE_PROGRESS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$[0]', \
        sent BIGINT UNSIGNED PATH '$[1]', received BIGINT UNSIGNED PATH '$[2]')) v \
        STRAIGHT_JOIN tremote_session s ON s.id=v.id SET s.bytes_sent=v.sent, s.bytes_received=v.received, s.last_seen=? \
        WHERE s.ended=0";
    /// Returns a row for each requested session, in the same order.
    SESSION_STATUSES = "SELECT s.ended, s.end_requested_by, a.id_group, t.revision=s.target_revision, \
        EXISTS (SELECT 1 FROM tsession l WHERE l.token=s.login_session AND l.expires>?) \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, id BIGINT UNSIGNED PATH '$')) v \
        LEFT JOIN tremote_session s ON s.id=v.id LEFT JOIN tagent a ON a.id_agent=s.id_agent \
        LEFT JOIN tremote_target t ON t.id=s.id_target ORDER BY v.n";
    FINISH_SESSION = "UPDATE tremote_session SET ended=?, last_seen=?, end_reason=?, bytes_sent=?, bytes_received=? WHERE id=?";
    /// Needs no idempotency key, because each entry is written together with a change that happens only once.
    INSERT_AUDIT_ENTRIES = "INSERT INTO taudit (order_key, utimestamp, id_user, means, address, node, operation, refused, \
        objects, summary, detail) SELECT UNHEX(v.order_key), ?, v.user, 'page', v.address, ?, v.operation, v.refused, 1, \
        v.summary, v.detail FROM JSON_TABLE(?, '$[*]' COLUMNS (order_key CHAR(32) PATH '$.key', \
        user VARCHAR(150) CHARACTER SET utf8mb4 PATH '$.user', address VARCHAR(64) CHARACTER SET utf8mb4 PATH '$.address', \
        operation VARCHAR(100) PATH '$.operation', refused TINYINT PATH '$.refused', \
        summary TEXT CHARACTER SET utf8mb4 PATH '$.summary', detail TEXT CHARACTER SET utf8mb4 PATH '$.detail')) v";
}

/// The traffic of a session so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionProgress {
    /// The session's ID.
    pub id: u64,
    /// Total bytes from the browser to the device.
    pub bytes_sent: u64,
    /// Total bytes from the device to the browser.
    pub bytes_received: u64,
}

/// Why an open session must end. The message is meant for the user and the audit log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndReason {
    /// This user has ended it.
    #[error("the session was ended by {0}")]
    EndedBy(String),
    /// Remote access was turned off.
    #[error("remote access was turned off")]
    RemoteAccessOff,
    /// The agent was deleted.
    #[error("the agent was deleted")]
    AgentDeleted,
    /// The target was deleted.
    #[error("the remote target was deleted")]
    TargetDeleted,
    /// The target's destination, user or credential was changed.
    #[error("the remote target or its credential was changed")]
    TargetChanged,
    /// The database has no such open session: it was closed as lost, or the database was restored.
    #[error("the cluster no longer lists the session as open")]
    NotOpen,
}

/// What the database knows about a session that a console holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStatus {
    /// The session's ID.
    pub id: u64,
    /// Why it must end; `None` = it may continue, if its user still has the permission in `group`.
    pub end_reason: Option<EndReason>,
    /// The agent's current group; 0 = unknown.
    pub group: GroupId,
    /// Whether the login session in which it was opened still exists and has not expired.
    pub is_signed_in: bool,
}

/// A row of `SESSION_STATUSES`.
type StatusRow = (Option<i64>, Option<String>, Option<u32>, Option<i32>, i32);

fn to_status(id: u64, row: StatusRow, is_enabled: bool) -> SessionStatus {
    let (ended, requested_by, group, is_same_target, is_signed_in) = row;
    let end_reason = match (requested_by.filter(|user| !user.is_empty()), is_same_target) {
        _ if ended != Some(0) => Some(EndReason::NotOpen),
        (Some(user), _) => Some(EndReason::EndedBy(user)),
        _ if !is_enabled => Some(EndReason::RemoteAccessOff),
        _ if group.is_none() => Some(EndReason::AgentDeleted),
        (None, None) => Some(EndReason::TargetDeleted),
        (None, Some(0)) => Some(EndReason::TargetChanged),
        (None, Some(_)) => None,
    };
    SessionStatus { id, end_reason, group: GroupId(group.unwrap_or(0)), is_signed_in: is_signed_in != 0 }
}

impl RemoteSession {
    /// Returns an audit log entry in the name of the session's user, for [`audit`].
    pub(super) fn audit_entry(&self, operation: &str, text: &str, is_refused: bool) -> Value {
        let name = format!("{} ({} to {})", self.id, self.protocol.label(), self.destination);
        let summary = format!("remote session {name} of {}: {text}", self.agent_name);
        let change = AuditChange::new(AuditAction::Changed, "remote session", 0, &name);
        let detail = json!([change.with_agent(&self.agent_name).with_summary(text.to_owned())]).to_string();
        json!({ "user": self.user, "address": self.client_address, "operation": operation,
            "refused": u8::from(is_refused), "summary": summary, "detail": detail })
    }

    /// Returns the last audit log entry of a session that has ended.
    pub(super) fn final_audit_entry(&self) -> Value {
        if self.connected_at.is_none() {
            return self.audit_entry("remote connect", &format!("not connected: {}", self.end_reason), true);
        }
        let (duration, sent, received) =
            (format_duration(self.duration_s()), self.bytes_sent, self.bytes_received);
        let text = format!(
            "ended after {duration}, {sent} bytes sent, {received} bytes received: {}",
            self.end_reason
        );
        self.audit_entry("remote disconnect", &text, false)
    }
}

/// Writes audit log entries.
pub(super) async fn audit(
    c: &mut MySqlConnection,
    w: &Writer,
    entries: &[Value],
    now: i64,
) -> Result<(), TxAbort> {
    let mut entries = entries.to_vec();
    for entry in &mut entries {
        let mut key = [0; 16];
        aws_lc_rs::rand::fill(&mut key).map_err(|_| {
            crate::StoreError::Conflict("the system's random number generator failed".to_owned())
        })?;
        entry["key"] = format!("{:032x}", u128::from_be_bytes(key)).into();
    }
    let query = sqlx::query(INSERT_AUDIT_ENTRIES).bind(now).bind(truncate(w.node(), 100));
    query.bind(Value::from(entries).to_string()).execute(c).await?;
    Ok(())
}

pub(super) async fn lock_session(c: &mut MySqlConnection, id: u64) -> Result<RemoteSession, TxAbort> {
    let row = sqlx::query(LOCK_SESSION).bind(id).fetch_optional(c).await?;
    Ok(decode(&row.ok_or_else(|| not_found(id))?)?)
}

impl Store {
    /// Records that the gateway of `node` has logged in to `address`, and writes the audit record `remote connect`.
    #[boxed]
    pub async fn mark_remote_session_connected(
        &self,
        w: &Writer,
        id: u64,
        node: &str,
        address: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        let (node, address) = (truncate(node, 100), truncate(address, 64));
        Ok(fenced!(self, w, "recording a remote connection", |c| {
            let session = lock_session(c, id).await?;
            if session.ended_at.is_some() {
                return Err(crate::StoreError::Conflict(EndReason::NotOpen.to_string()).into());
            }
            if session.connected_at.is_some() {
                return Ok(());
            }
            sqlx::query(MARK_CONNECTED)
                .bind(now)
                .bind(now)
                .bind(node)
                .bind(address)
                .bind(id)
                .execute(&mut *c)
                .await?;
            let recorded = if session.is_recorded { ", with recording" } else { "" };
            let text = format!("connected to {address} from the node {node}{recorded}");
            audit(c, w, &[session.audit_entry("remote connect", &text, false)], now).await
        })?)
    }

    /// Saves the traffic of all of a console's sessions, including those that are still connecting, and returns the
    /// status of each, in the same order. It runs three statements, however many sessions there are.
    #[boxed]
    pub async fn update_remote_sessions(
        &self,
        w: &Writer,
        sessions: &[SessionProgress],
        now: i64,
    ) -> Result<Vec<SessionStatus>, CommitError> {
        let ids: Vec<u64> = sessions.iter().map(|one| one.id).collect();
        let mut progress: Vec<[u64; 3]> =
            sessions.iter().map(|one| [one.id, one.bytes_sent, one.bytes_received]).collect();
        // Rows are locked in key order.
        progress.sort_unstable();
        Ok(fenced!(self, w, "updating remote sessions", |c| {
            sqlx::query(UPDATE_PROGRESS).bind(json!(progress).to_string()).bind(now).execute(&mut *c).await?;
            let is_enabled = crate::admin::settings::remote::read(c).await?.is_enabled;
            let query = sqlx::query_as(SESSION_STATUSES).bind(now).bind(json!(ids).to_string());
            let rows: Vec<StatusRow> = query.fetch_all(&mut *c).await?;
            Ok(ids.iter().zip(rows).map(|(id, row)| to_status(*id, row, is_enabled)).collect())
        })?)
    }

    /// Ends a session, and writes the audit record `remote disconnect` or, if it never connected, a failed
    /// `remote connect`. Does nothing if it has already ended.
    #[boxed]
    pub async fn finish_remote_session(
        &self,
        w: &Writer,
        progress: SessionProgress,
        reason: &str,
        now: i64,
    ) -> Result<(), CommitError> {
        let (SessionProgress { id, bytes_sent, bytes_received }, reason) = (progress, truncate(reason, 1000));
        Ok(fenced!(self, w, "ending a remote session", |c| {
            let session = lock_session(c, id).await?;
            if session.ended_at.is_some() {
                return Ok(());
            }
            let query = sqlx::query(FINISH_SESSION).bind(now).bind(now).bind(reason);
            query.bind(bytes_sent).bind(bytes_received).bind(id).execute(&mut *c).await?;
            let (ended_at, end_reason) = (Some(now), reason.to_owned());
            let session = RemoteSession { ended_at, end_reason, bytes_sent, bytes_received, ..session };
            audit(c, w, &[session.final_audit_entry()], now).await
        })?)
    }
}
