//! What the consoles report about the encryption of stored credentials: a summary for self-monitoring, whose
//! database account cannot read every credential, and events.

use crate::admin::secrets::SecretStatus;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{Applied, Command, CommitError, Store, StoreError, Writer, boxed};
use async_trait::async_trait;
use elpis_monitor::{AgentId, Event, EventType, GroupId, ModuleId, Severity, Status};
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;

statements! {
    READ_SUMMARY = "SELECT value FROM tconfig WHERE token='secrets_summary'";
    SAVE_SUMMARY = "INSERT INTO tconfig (token, value) VALUES ('secrets_summary', ?) \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
}

/// The result of the latest check of all stored credentials. Stored as JSON: fields may be added, but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EncryptionSummary {
    /// The time of the check, in Unix seconds.
    pub checked_at: i64,
    /// Whether new values are encrypted.
    pub has_active_key: bool,
    /// The number of encrypted values that can be decrypted.
    pub encrypted: u64,
    /// The number of values that still have to be encrypted, re-encrypted or decrypted.
    pub unconverted: u64,
    /// The number of values that cannot be decrypted.
    pub unreadable_values: u64,
    /// Whether this cluster cannot decrypt the active key, so that no credential can be saved.
    pub is_active_key_unreadable: bool,
    /// Why the check, the conversion or the start of encryption failed; empty = nothing failed.
    pub error: String,
}

impl EncryptionSummary {
    /// Seconds between two checks while nothing needs attention.
    pub const CHECK_INTERVAL_S: i64 = 600;

    /// Summarizes a status that was read at `now`.
    pub fn new(status: &SecretStatus, now: i64) -> EncryptionSummary {
        let active_key = status.keys.iter().find(|key| key.retired.is_none());
        let kinds = || status.kinds.iter();
        let encrypted = kinds().map(|kind| kind.encrypted + kind.old_key).sum();
        EncryptionSummary {
            checked_at: now,
            has_active_key: active_key.is_some(),
            encrypted,
            unconverted: match active_key {
                Some(_) => kinds().map(|kind| kind.clear_text + kind.old_key).sum(),
                None => encrypted,
            },
            unreadable_values: kinds().map(|kind| kind.unreadable).sum(),
            is_active_key_unreadable: active_key.is_some_and(|key| !key.is_readable),
            error: String::new(),
        }
    }

    /// Returns whether credentials cannot be read or saved because of a missing key or damaged data.
    pub fn has_unreadable(&self) -> bool {
        self.unreadable_values > 0 || self.is_active_key_unreadable
    }
}

/// Returns an informational event about the cluster itself.
pub(crate) fn system_event(text: String, now: i64) -> Event {
    Event {
        agent: AgentId(0),
        module: ModuleId(0),
        group: GroupId(0),
        event_type: EventType::System,
        severity: Severity::Informational,
        text,
        utimestamp: now,
        validated: true,
        validates_earlier: false,
        data: String::new(),
        status: Status::Normal,
    }
}

/// A command that also raises a system event, in the same transaction, if it changes anything.
#[derive(Debug)]
pub struct WithEvent<C> {
    /// The command.
    pub command: C,
    /// The text of the event.
    pub text: String,
}

#[async_trait]
impl<C: Command> Command for WithEvent<C> {
    type Output = C::Output;
    const DESCRIPTION: &'static str = C::DESCRIPTION;

    fn check(&self) -> Result<(), StoreError> {
        self.command.check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<C::Output>, TxAbort> {
        let applied = self.command.apply(c, now).await?;
        if !applied.affected.is_empty() {
            crate::db::events::insert(c, &[system_event(self.text.clone(), now)]).await?;
        }
        Ok(applied)
    }
}

impl Store {
    /// Returns the latest summary, or `None` if there is none. A corrupt row is treated as missing, and a console
    /// replaces it.
    #[boxed]
    pub async fn encryption_summary(&self) -> Result<Option<EncryptionSummary>, StoreError> {
        read!(self, "reading the encryption summary", |c| {
            let text = sqlx::query_scalar::<_, String>(READ_SUMMARY).fetch_optional(&mut *c).await?;
            Ok(text.and_then(|text| serde_json::from_str(&text).ok()))
        })
    }

    /// Replaces the summary.
    #[boxed]
    pub async fn save_encryption_summary(
        &self,
        w: &Writer,
        summary: &EncryptionSummary,
    ) -> Result<(), CommitError> {
        let invalid =
            |error: serde_json::Error| CommitError::NotCommitted(StoreError::invalid(error.to_string()));
        let text = serde_json::to_string(summary).map_err(invalid)?;
        Ok(fenced!(self, w, "saving the encryption summary", |c| {
            sqlx::query(SAVE_SUMMARY).bind(&text).execute(&mut *c).await?;
            Ok(())
        })?)
    }
}
