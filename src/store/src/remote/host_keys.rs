//! Pins host keys on first use, and resets them.

use super::lifecycle::{audit, lock_session};
use super::target_commands::{CLEAR_HOST_KEY, audit_change, lock_existing, require_managed};
use crate::admin::credentials;
use crate::db::command::denied;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{Applied, AuditAction, Command, CommitError, GroupTargets, Store, StoreError, Writer, boxed};
use async_trait::async_trait;
use elpis_monitor::setting::SettingChange;
use elpis_remote_protocol::{HostKey, Protocol};
use sqlx::mysql::MySqlConnection;

/// The size of the columns for a key's algorithm and fingerprint.
const MAX_KEY_TEXT_BYTES: usize = 100;

statements! {
    LOCK_HOST_KEY = "SELECT t.id, t.key_algorithm, t.key_fingerprint FROM tremote_session s \
        JOIN tremote_target t ON t.id=s.id_target AND t.revision=s.target_revision WHERE s.id=? FOR UPDATE";
    PIN_HOST_KEY = "UPDATE tremote_target SET key_algorithm=?, key_fingerprint=?, key_pinned=? WHERE id=?";
}

/// The result of comparing a presented host key with the pinned one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostKeyVerdict {
    /// No key was pinned, and this one now is.
    Pinned,
    /// It is the pinned key.
    Matches,
    /// This other key is pinned. The session must not continue.
    Differs(HostKey),
    /// The target was changed or deleted after the session began. The session must not continue.
    TargetChanged,
}

impl Store {
    /// Compares the key that a session's device presents with the pinned one. If none is pinned, it pins the key and
    /// writes the audit record `remote host-key pin`. Of concurrent first sessions, only one pins its key.
    #[boxed]
    pub async fn verify_remote_host_key(
        &self,
        w: &Writer,
        session: u64,
        key: &HostKey,
        now: i64,
    ) -> Result<HostKeyVerdict, CommitError> {
        let is_valid = |text: &str| {
            (1..=MAX_KEY_TEXT_BYTES).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        if !is_valid(&key.algorithm) || !is_valid(&key.fingerprint) {
            let text = "the device presented a host key with an invalid type or fingerprint".to_owned();
            return Err(CommitError::NotCommitted(StoreError::invalid(text)));
        }
        Ok(fenced!(self, w, "verifying a host key", |c| verify(c, w, session, key, now).await)?)
    }
}

async fn verify(
    c: &mut MySqlConnection,
    w: &Writer,
    session: u64,
    key: &HostKey,
    now: i64,
) -> Result<HostKeyVerdict, TxAbort> {
    let row: Option<(u32, String, String)> =
        sqlx::query_as(LOCK_HOST_KEY).bind(session).fetch_optional(&mut *c).await?;
    let Some((target, algorithm, fingerprint)) = row else { return Ok(HostKeyVerdict::TargetChanged) };
    // The fingerprint covers the key's type, whereas one RSA key has several algorithm names.
    if fingerprint == key.fingerprint {
        return Ok(HostKeyVerdict::Matches);
    }
    if !fingerprint.is_empty() {
        return Ok(HostKeyVerdict::Differs(HostKey { algorithm, fingerprint }));
    }
    let query = sqlx::query(PIN_HOST_KEY).bind(&key.algorithm).bind(&key.fingerprint);
    query.bind(now).bind(target).execute(&mut *c).await?;
    let text = format!("pinned the host key {} {}", key.algorithm, key.fingerprint);
    let entry = lock_session(c, session).await?.audit_entry("remote host-key pin", &text, false);
    audit(c, w, &[entry], now).await?;
    Ok(HostKeyVerdict::Pinned)
}

/// Forgets a target's pinned host key, so that the next session pins the key that the device presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetHostKey {
    /// The agent's name, alias or `id:ID`.
    pub agent: String,
    /// The protocol.
    pub protocol: Protocol,
}

#[async_trait]
impl Command for ResetHostKey {
    type Output = ();
    const DESCRIPTION: &'static str = "resetting a host key";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let target = lock_existing(c, &self.agent, self.protocol).await?;
        let Some(key) = &target.host_key else { return Ok(Applied { output: (), affected: Vec::new() }) };
        // The next session sends the credential to whichever server answers.
        if !target.credential.is_empty() {
            let credential = credentials::lock_for_use(c, &target.credential).await?;
            require_managed(
                &credential.ok_or_else(|| denied("this target uses a credential that is not yours"))?,
            )?;
        }
        sqlx::query(CLEAR_HOST_KEY).bind(target.id).execute(&mut *c).await?;
        let change = SettingChange { name: "host_key", values: (key.fingerprint.clone(), String::new()) };
        Ok(Applied::single((), audit_change(AuditAction::Changed, &target).with_changes(vec![change])))
    }
}
