//! Encryption of stored credentials.
//!
//! Values are encrypted in place, in the columns that `columns` lists, while `tdata_key` has an active key. Readers
//! accept both clear text and ciphertext. A value that cannot be decrypted is read as a placeholder
//! ([`is_unreadable`]), which matches no password and leaves the stored value unchanged when its row is saved.
//!
//! A transaction that encrypts holds a shared lock on the `tconfig` row `secrets_lock`, and one that changes the keys
//! holds an exclusive lock. A key therefore gains no values once it is retired.

pub(crate) mod commands;
mod convert;
mod old_node;
pub(crate) mod report;
pub(crate) mod scan;
mod status;

pub use commands::{DisableEncryption, EnableEncryption, RecoverDataKeys, RotateDataKey, ScheduleEncryption};
pub use convert::ConversionProgress;
pub(crate) use convert::Position as ConversionPosition;
pub use old_node::{LEVEL_ZERO_GRACE_S, OLD_NODE_WARNING};
pub use status::{DataKeyInfo, EncryptionSchedule, SecretCounts, SecretStatus};

pub use crate::db::encryption::codec::is_unreadable;
pub use crate::db::encryption::placeholder::{UNREADABLE_LABEL, redact_stored_target, require_readable};
use crate::db::grants::TablePrivileges;

pub(crate) const PRIVILEGES: TablePrivileges = &[("tdata_key", ["S", "", "S", "SIUD"])];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    use crate::DbRole;
    let reads = [
        ("KEYS", crate::db::encryption::keys::KEYS),
        ("LOCK_SHARED", crate::db::encryption::keys::LOCK_SHARED),
    ];
    let fixed = match role {
        DbRole::Network => Vec::new(),
        DbRole::Data => reads.to_vec(),
        DbRole::Worker => [&reads, status::STATEMENTS].concat(),
        DbRole::Console => [
            crate::db::encryption::keys::STATEMENTS,
            status::STATEMENTS,
            commands::STATEMENTS,
            convert::STATEMENTS,
            crate::recovery::discard_secrets::STATEMENTS,
            old_node::STATEMENTS,
        ]
        .concat(),
    };
    let mut all: Vec<_> =
        fixed.iter().map(|(name, sql)| (format!("SECRETS_{name}"), (*sql).to_owned())).collect();
    for column in crate::db::encryption::columns::ALL.iter().filter(|_| role == DbRole::Console) {
        let name = format!("{}.{}", column.table, column.column);
        all.extend([(name.clone(), scan::sql(column)), (name, convert::update_sql(column))]);
    }
    all
}

/// Returns the clear text of every value that can be decrypted, sorted.
#[cfg(feature = "testdb")]
pub(crate) async fn all_clear_texts(store: &crate::Store) -> Result<Vec<String>, crate::StoreError> {
    let (mut conn, mut texts) = (store.acquire().await?, Vec::new());
    crate::db::pool::run!(conn, "reading stored credentials", |c| {
        let keys = crate::db::encryption::keys::read(c).await?;
        for column in crate::db::encryption::columns::ALL {
            let (mut cursor, mut has_more) = (scan::Cursor::default(), true);
            while has_more {
                let page = scan::read_page(c, column, scan::Selection::All, &cursor).await?;
                for value in &page.values {
                    let clear_text = value.decrypt(column, &keys);
                    texts.extend(clear_text.map(|(bytes, _)| String::from_utf8_lossy(&bytes).into_owned()));
                    cursor.advance(value, true);
                }
                has_more = page.has_more;
            }
        }
        Ok(())
    })?;
    texts.sort();
    Ok(texts)
}

impl From<elpis_secrets::SecretError> for crate::StoreError {
    fn from(error: elpis_secrets::SecretError) -> crate::StoreError {
        crate::StoreError::Conflict(format!("cannot encrypt: {error}; try again"))
    }
}
