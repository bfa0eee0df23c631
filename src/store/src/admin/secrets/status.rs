//! Reports the state of the data keys and of the stored credentials.

use super::scan::{self, Cursor, Selection, StoredValue};
use crate::db::encryption::columns::{self, SecretColumn};
use crate::db::encryption::keys::{self, StoredKey};
use crate::db::pool::{read, run};
use crate::db::scoped::reads;
use crate::db::statements::statements;
use crate::{ScopedStore, Store, StoreError, boxed};
use sqlx::mysql::MySqlConnection;

const MAX_UNREADABLE_OBJECTS: usize = 20;

statements! {
    ENCRYPT_AT = "SELECT value FROM tconfig WHERE token='secrets_encrypt_at'";
    SCHEDULE = "SELECT EXISTS (SELECT 1 FROM tdata_key WHERE retired=0), EXISTS (SELECT 1 FROM tdata_key WHERE retired<>0)";
}

/// A data key, without its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataKeyInfo {
    /// The key's ID.
    pub id: String,
    /// Whether an operator supplied the key.
    pub is_supplied: bool,
    /// When it was stored, in Unix seconds.
    pub created: i64,
    /// When it was retired; `None` for the active key.
    pub retired: Option<i64>,
    /// Whether this cluster can unwrap it.
    pub is_readable: bool,
    /// Whether it is also wrapped to the current backup key.
    pub has_backup_copy: bool,
}

/// The stored values of one kind. Each value is counted in one field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretCounts {
    /// The kind's name for operators, such as `SNMP communities`.
    pub kind: &'static str,
    /// Values that are encrypted with the active key.
    pub encrypted: u64,
    /// Values in clear text.
    pub clear_text: u64,
    /// Values that are encrypted with a retired key.
    pub old_key: u64,
    /// Values that cannot be decrypted.
    pub unreadable: u64,
}

/// The state of the data keys and of all stored credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretStatus {
    /// The data keys, oldest first.
    pub keys: Vec<DataKeyInfo>,
    /// See [`EncryptionSchedule::encrypt_at`].
    pub encrypt_at: Option<i64>,
    /// The counts of every kind, including those without values.
    pub kinds: Vec<SecretCounts>,
    /// Descriptions of at most 20 values that cannot be decrypted.
    pub unreadable_objects: Vec<String>,
    /// The number of checks that refer to named credentials.
    pub credential_checks: u64,
}

impl SecretStatus {
    fn count(&mut self, column: &SecretColumn, value: &StoredValue, keys: &[StoredKey]) {
        let Some(counts) = self.kinds.iter_mut().find(|counts| counts.kind == column.kind) else { return };
        match value.decrypt(column, keys) {
            Some((_, None)) => counts.clear_text += 1,
            Some((_, Some(key))) if key.retired.is_none() => counts.encrypted += 1,
            Some(_) => counts.old_key += 1,
            None => {
                counts.unreadable += 1;
                if self.unreadable_objects.len() < MAX_UNREADABLE_OBJECTS {
                    self.unreadable_objects.push(value.label.clone());
                }
            }
        }
    }
}

/// Whether encryption is on, and when it is to start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EncryptionSchedule {
    /// Whether new values are encrypted.
    pub has_active_key: bool,
    /// Whether retired keys exist that conversion has not deleted yet.
    pub has_retired_keys: bool,
    /// When encryption is to start, in Unix seconds; `None` = it is not scheduled.
    pub encrypt_at: Option<i64>,
}

pub(super) async fn read_encrypt_at(c: &mut MySqlConnection) -> Result<Option<i64>, sqlx::Error> {
    let text: Option<String> = sqlx::query_scalar(ENCRYPT_AT).fetch_optional(c).await?;
    Ok(text.and_then(|text| text.parse().ok()))
}

async fn read_keys_and_schedule(c: &mut MySqlConnection) -> Result<SecretStatus, sqlx::Error> {
    let recipient = keys::backup_recipient(c).await?.map(|recipient| recipient.encode());
    let info = |key: StoredKey| DataKeyInfo {
        is_readable: key.key.is_some(),
        has_backup_copy: recipient.as_ref() == Some(&key.backup_recipient),
        id: key.id,
        is_supplied: key.is_supplied,
        created: key.created,
        retired: key.retired,
    };
    let keys = keys::read(c).await?.into_iter().map(info).collect();
    Ok(SecretStatus { keys, encrypt_at: read_encrypt_at(c).await?, ..SecretStatus::default() })
}

impl Store {
    /// Returns the state of the keys and credentials. Reads every credential, so it is not for frequent calls. Needs
    /// the console's database account.
    #[boxed]
    pub async fn secret_status(&self) -> Result<SecretStatus, StoreError> {
        let mut conn = self.acquire().await?;
        let mut status = run!(conn, "reading the data keys", |c| Ok(read_keys_and_schedule(c).await?))?;
        status.credential_checks = run!(conn, "counting the uses of credentials", |c| Ok(
            crate::admin::credentials::usage::count_checks(c).await?
        ))?;
        for column in columns::ALL {
            if status.kinds.iter().all(|counts| counts.kind != column.kind) {
                status.kinds.push(SecretCounts { kind: column.kind, ..SecretCounts::default() });
            }
            let (mut cursor, mut has_more) = (Cursor::default(), true);
            while has_more {
                let (page, keys) = run!(conn, "reading stored credentials", |c| {
                    let page = scan::read_page(c, column, Selection::All, &mut cursor).await?;
                    // A rotation may have added a key since the previous page.
                    let keys = if page.values.is_empty() { Vec::new() } else { keys::read(c).await? };
                    Ok((page, keys))
                })?;
                for value in &page.values {
                    status.count(column, value, &keys);
                    cursor.advance(value, true);
                }
                has_more = page.has_more;
            }
        }
        Ok(status)
    }

    /// Returns whether encryption is on, and when it is to start. Cheap enough for polling.
    #[boxed]
    pub async fn encryption_schedule(&self) -> Result<EncryptionSchedule, StoreError> {
        read!(self, "reading the encryption schedule", |c| {
            let (active, retired): (i64, i64) = sqlx::query_as(SCHEDULE).fetch_one(&mut *c).await?;
            let encrypt_at = read_encrypt_at(c).await?;
            Ok(EncryptionSchedule { has_active_key: active != 0, has_retired_keys: retired != 0, encrypt_at })
        })
    }
}

impl ScopedStore {
    reads! {
        Store, |store| store;
        encryption_schedule() -> Result<EncryptionSchedule, StoreError>;
        secret_status() -> Result<SecretStatus, StoreError>;
    }
}
