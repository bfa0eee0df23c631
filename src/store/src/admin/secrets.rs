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
pub use old_node::{LEVEL_ZERO_GRACE_S, OLD_NODE_WARNING, OldNodeProblem};
pub use status::{DataKeyInfo, EncryptionSchedule, SecretCounts, SecretStatus};

use crate::DbRole::{Console, Data, Worker};
pub use crate::db::encryption::codec::is_unreadable;
pub use crate::db::encryption::placeholder::{UNREADABLE_LABEL, redact_stored_target, require_readable};
use crate::db::entity::Entity;
use crate::db::statements::by_role;

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tdata_key", &[(Data, "S"), (Worker, "S"), (Console, "SIUD")])],
    statements: by_role! {
        Data | Worker: crate::db::encryption::keys::KEYS, crate::db::encryption::keys::LOCK_SHARED;
        Worker: status::STATEMENTS, report::READ_SUMMARY;
        Console: crate::db::encryption::keys::STATEMENTS, status::STATEMENTS, commands::STATEMENTS,
            convert::STATEMENTS, old_node::STATEMENTS, column_statements(), report::STATEMENTS;
    },
    ..Entity::EMPTY
};

#[cfg(feature = "testdb")]
fn column_statements() -> Vec<String> {
    crate::db::encryption::columns::ALL
        .iter()
        .flat_map(|column| [scan::sql(column), convert::update_sql(column)])
        .chain([scan::NEXT_MODULE.to_owned()])
        .collect()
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
                let page = scan::read_page(c, column, scan::Selection::All, &mut cursor).await?;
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
