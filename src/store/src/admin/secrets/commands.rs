//! Commands that start and stop encryption, and replace or recover the data keys.

use super::status;
use crate::db::encryption::key_cache::KeyCache;
use crate::db::encryption::keys::{self, StoredKey};
use crate::db::entity::Cascade;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, StoreError};
use async_trait::async_trait;
use elpis_secrets::{DataKey, WrappingKey};
use sqlx::mysql::MySqlConnection;
use std::fmt;

statements! {
    SET_ENCRYPT_AT = "INSERT INTO tconfig (token, value) VALUES ('secrets_encrypt_at', ?) \
        ON DUPLICATE KEY UPDATE value=VALUES(value)";
    RETIRE = "UPDATE tdata_key SET retired=GREATEST(?, 1) WHERE retired=0";
    REWRAP = "UPDATE tdata_key SET wrapped_key=? WHERE id=?";
    RELOAD_CHECKS = "INSERT INTO tchange (shard, kind, id, utimestamp) SELECT a.shard, 1, a.id_agent, UNIX_TIMESTAMP() \
        FROM tagent a WHERE EXISTS (SELECT 1 FROM tagent_module m WHERE m.id_agent=a.id_agent AND m.id_module=2)";
}

/// A setting's name with its old and new value.
type Change = (String, String, String);

pub(crate) fn applied<T>(output: T, changes: Vec<Change>) -> Applied<T> {
    let change = AuditChange::new(AuditAction::Changed, "settings", 0, "of credential encryption");
    let affected = if changes.is_empty() { Vec::new() } else { vec![AuditChange { changes, ..change }] };
    Applied { output, affected }
}

fn key_change(before: Option<&StoredKey>, after: &str) -> Change {
    ("data key".to_owned(), before.map_or("none", |key| key.id.as_str()).to_owned(), after.to_owned())
}

async fn lock_and_read(c: &mut MySqlConnection) -> Result<Vec<StoredKey>, sqlx::Error> {
    keys::lock(c).await?;
    keys::read(c).await
}

pub(crate) fn wrapping_key() -> Result<WrappingKey, StoreError> {
    KeyCache::current()?.wrapping_key().ok_or_else(|| {
        let text =
            "this node has not received the cluster's key; use another node, or check `elpis cluster status`";
        StoreError::Conflict(text.to_owned())
    })
}

async fn set_encrypt_at(c: &mut MySqlConnection, at: Option<i64>) -> Result<Option<Change>, sqlx::Error> {
    let before = status::read_encrypt_at(c).await?;
    if before == at {
        return Ok(None);
    }
    sqlx::query(SET_ENCRYPT_AT).bind(at.map(|at| at.to_string()).unwrap_or_default()).execute(c).await?;
    let format = |at: Option<i64>| match at.map(jiff::Timestamp::from_second) {
        Some(Ok(time)) if time.as_second() > 0 => time.to_string(),
        Some(_) => "immediately".to_owned(),
        None => "not scheduled".to_owned(),
    };
    Ok(Some(("start of encryption".to_owned(), format(before), format(at))))
}

/// Makes `supplied`, or else a random key, the active one.
async fn activate(
    c: &mut MySqlConnection,
    keys: &[StoredKey],
    supplied: Option<[u8; 32]>,
    now: i64,
) -> Result<Applied<()>, TxAbort> {
    let key = supplied
        .map_or_else(DataKey::generate, |bytes| Ok(DataKey::from_bytes(bytes)))
        .map_err(StoreError::from)?;
    let existing = keys.iter().find(|stored| stored.id == key.id());
    if existing.is_some_and(|stored| stored.retired.is_none() && stored.key.is_some()) {
        return Ok(applied((), Vec::new()));
    }
    if !keys.is_empty() {
        sqlx::query(RETIRE).bind(now).execute(&mut *c).await?;
    }
    keys::insert(c, &key, &wrapping_key()?, supplied.is_some(), now).await?;
    keys::rewrap_for_backup(c).await?;
    if existing.is_some_and(|stored| stored.key.is_none()) {
        reload_services(c).await?;
    }
    Ok(applied((), vec![key_change(keys::active(keys), key.id())]))
}

/// Makes the services read again the credentials that they cached while a key was unreadable.
async fn reload_services(c: &mut MySqlConnection) -> Result<(), TxAbort> {
    sqlx::query(RELOAD_CHECKS).execute(&mut *c).await?;
    Cascade::SecretsChanged.run(c).await
}

/// Sets the time at which encryption is to start.
#[derive(Clone, Copy, Debug)]
pub struct ScheduleEncryption {
    /// Unix seconds; `None` = it is not scheduled.
    pub at: Option<i64>,
}

#[async_trait]
impl Command for ScheduleEncryption {
    type Output = ();
    const DESCRIPTION: &'static str = "scheduling the encryption of credentials";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        keys::lock(c).await?;
        Ok(applied((), Vec::from_iter(set_encrypt_at(c, self.at).await?)))
    }
}

/// Creates a data key unless one is active. Conversion then encrypts the existing values.
#[derive(Clone, Copy, Debug)]
pub struct EnableEncryption;

#[async_trait]
impl Command for EnableEncryption {
    type Output = ();
    const DESCRIPTION: &'static str = "enabling the encryption of credentials";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let keys = lock_and_read(c).await?;
        if keys::active(&keys).is_some() {
            return Ok(applied((), Vec::new()));
        }
        Ok(activate(c, &keys, None, now).await?)
    }
}

/// Retires the active key, even if it is unreadable, and activates another. Enables encryption if it is off.
#[derive(Clone, Copy)]
pub struct RotateDataKey {
    /// The new key; `None` = generate one.
    pub supplied: Option<[u8; 32]>,
}

impl fmt::Debug for RotateDataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotateDataKey").finish_non_exhaustive()
    }
}

#[async_trait]
impl Command for RotateDataKey {
    type Output = ();
    const DESCRIPTION: &'static str = "rotating the data key";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let keys = lock_and_read(c).await?;
        Ok(activate(c, &keys, self.supplied, now).await?)
    }
}

/// Retires the active key without a successor. Conversion then decrypts the existing values.
#[derive(Clone, Copy, Debug)]
pub struct DisableEncryption {
    /// When encryption is to start again, in Unix seconds.
    pub encrypt_at: i64,
}

#[async_trait]
impl Command for DisableEncryption {
    type Output = ();
    const DESCRIPTION: &'static str = "disabling the encryption of credentials";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let keys = lock_and_read(c).await?;
        let mut changes = Vec::new();
        if let Some(active) = keys::active(&keys) {
            sqlx::query(RETIRE).bind(now).execute(&mut *c).await?;
            changes.push(key_change(Some(active), "none"));
        }
        changes.extend(set_encrypt_at(c, Some(self.encrypt_at)).await?);
        Ok(applied((), changes))
    }
}

/// Wraps the data keys of another cluster with this cluster's key. Fails if it can recover none of the unreadable keys.
#[derive(Clone)]
pub struct RecoverDataKeys {
    /// Private backup keys of the other cluster.
    pub backup_keys: Vec<elpis_age::SecretKey>,
    /// A data key that was supplied to the other cluster.
    pub supplied: Option<[u8; 32]>,
}

impl fmt::Debug for RecoverDataKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoverDataKeys").finish_non_exhaustive()
    }
}

impl RecoverDataKeys {
    fn recover(&self, stored: &StoredKey) -> Option<DataKey> {
        let from_backup = DataKey::from_backup(&stored.backup_wrapped, &self.backup_keys).ok();
        [self.supplied.map(DataKey::from_bytes), from_backup]
            .into_iter()
            .flatten()
            .find(|key| key.id() == stored.id)
    }
}

#[async_trait]
impl Command for RecoverDataKeys {
    /// The number of keys recovered; 0 = all were readable.
    type Output = usize;
    const DESCRIPTION: &'static str = "recovering the data keys";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<usize>, TxAbort> {
        let mut unreadable = lock_and_read(c).await?;
        unreadable.retain(|stored| stored.key.is_none());
        if unreadable.is_empty() {
            return Ok(applied(0, Vec::new()));
        }
        let mut changes = Vec::new();
        for stored in &unreadable {
            let Some(key) = self.recover(stored) else { continue };
            let wrapped = key.wrap(&wrapping_key()?).map_err(StoreError::from)?;
            sqlx::query(REWRAP).bind(wrapped).bind(key.id()).execute(&mut *c).await?;
            changes.push((format!("data key {}", key.id()), "unreadable".to_owned(), "recovered".to_owned()));
        }
        if changes.is_empty() {
            let text = "this key recovers none of the data keys; use the private backup key of the cluster that \
                encrypted the credentials, or the data key that was supplied to it";
            return Err(StoreError::invalid(text).into());
        }
        keys::rewrap_for_backup(c).await?;
        reload_services(c).await?;
        Ok(applied(changes.len(), changes))
    }
}
