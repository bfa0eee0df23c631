//! Converts stored values to the active key, or to clear text if there is none, and deletes unused keys.

use super::scan::{self, Cursor, Selection, StoredValue};
use crate::db::encryption::columns::{self, SecretColumn};
use crate::db::encryption::keys::{self, StoredKey};
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_agent_protocol::sha256_hex;
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;

/// Seconds for which a retired key remains, so that a reader that has just fetched a value can still load its key.
const RETIRED_KEY_GRACE_S: i64 = 60;

statements! {
    DELETE_KEY = "DELETE FROM tdata_key WHERE id=? AND retired=?";
}

/// The result of one conversion step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConversionProgress {
    /// The number of values that this step converted.
    pub converted: u64,
    /// Whether nothing is left that can be converted. Unreadable values and recently retired keys may remain.
    pub is_complete: bool,
}

/// The place where this process continues a pass over all columns.
#[derive(Default)]
pub(crate) struct Position {
    /// The ID of the key that the pass converts to; `None` = clear text.
    target: Option<String>,
    column: usize,
    cursor: Cursor,
}

/// Replaces only values that are unchanged since they were read, so concurrent edits and conversions are safe.
pub(super) fn update_sql(column: &SecretColumn) -> String {
    let SecretColumn { table, column, key, row, .. } = column;
    format!(
        "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (v_key VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$[0]', \
         v_row TEXT CHARACTER SET utf8mb4 PATH '$[1]', v_old CHAR(64) PATH '$[2]', v_new LONGTEXT PATH '$[3]')) v \
         STRAIGHT_JOIN {table} t ON t.{key}=v.v_key SET t.{column}=UNHEX(v.v_new) \
         WHERE CAST({row} AS BINARY)=CAST(v.v_row AS BINARY) AND UNHEX(SHA2(t.{column}, 256))=UNHEX(v.v_old)"
    )
}

/// Returns the value to store instead, or `None` if the value must stay as it is.
fn convert_value(
    column: &SecretColumn,
    value: &StoredValue,
    keys: &[StoredKey],
) -> Result<Option<Vec<u8>>, StoreError> {
    let Some((clear_text, _)) = value.decrypt(column, keys) else { return Ok(None) };
    let converted = match keys::active(keys).map(|active| &active.key) {
        None => clear_text,
        Some(None) => return Ok(None),
        Some(Some(key)) => key.encrypt_bytes(column.location(&value.row), &clear_text)?.into_bytes(),
    };
    if converted.len() > column.max_bytes {
        tracing::warn!(credential = value.label.as_str(), "a value is too long to be encrypted; shorten it");
        return Ok(None);
    }
    Ok(Some(converted).filter(|converted| *converted != value.bytes))
}

/// Returns the parameter of [`update_sql`] for these values, and moves the cursor past them.
fn convert_page(
    column: &SecretColumn,
    values: &[StoredValue],
    keys: &[StoredKey],
    cursor: &mut Cursor,
) -> Result<String, StoreError> {
    let mut rows = Vec::new();
    for value in values {
        let converted = convert_value(column, value, keys)?;
        cursor.advance(value, converted.is_none());
        if let Some(converted) = converted {
            rows.push([
                value.key.clone(),
                value.row.clone(),
                sha256_hex(&value.bytes),
                hex::encode(&converted),
            ]);
        }
    }
    Ok(serde_json::json!(rows).to_string())
}

/// Stores converted values and returns their number, or `None` if `target` is no longer the active key.
async fn save_page(
    c: &mut MySqlConnection,
    column: &SecretColumn,
    rows: &str,
    target: Option<&str>,
) -> Result<Option<u64>, TxAbort> {
    if keys::active(&keys::read_shared(c).await?).map(|active| active.id.as_str()) != target {
        return Ok(None);
    }
    Ok(Some(sqlx::query(AssertSqlSafe(update_sql(column))).bind(rows).execute(c).await?.rows_affected()))
}

impl Store {
    /// Performs one bounded step of converting all credentials to the active key, or to clear text if there is none.
    /// The last step deletes the retired keys that no value uses. Several processes may do this at once.
    #[boxed]
    pub async fn convert_secrets(&self, w: &Writer, now: i64) -> Result<ConversionProgress, CommitError> {
        let keys = self.read_data_keys().await.map_err(CommitError::NotCommitted)?;
        if keys.is_empty() {
            return Ok(ConversionProgress { converted: 0, is_complete: true });
        }
        let target = keys::active(&keys).map(|active| active.id.clone());
        let selection = target.as_deref().map_or(Selection::Encrypted, Selection::WithoutKey);
        let mut position = self.replace_position(Position::default());
        if position.target != target {
            position = Position { target: target.clone(), ..Position::default() };
        }
        let mut converted = 0;
        while let Some(column) = columns::ALL.get(position.column) {
            let page = self.read_secrets(column, selection, &mut position.cursor).await?;
            if !page.values.is_empty() {
                // Outside the transaction, which the server ends if it is idle for a second.
                let rows = convert_page(column, &page.values, &keys, &mut position.cursor)
                    .map_err(CommitError::NotCommitted)?;
                let saved = fenced!(self, w, "converting stored credentials", |c| {
                    save_page(c, column, &rows, target.as_deref()).await
                })?;
                let Some(count) = saved else {
                    return Ok(ConversionProgress { converted, is_complete: false });
                };
                converted += count;
            }
            if page.has_more {
                self.replace_position(position);
                return Ok(ConversionProgress { converted, is_complete: false });
            }
            (position.column, position.cursor) = (position.column + 1, Cursor::default());
        }
        if converted == 0 {
            self.delete_unused_keys(w, &keys, now).await?;
        }
        Ok(ConversionProgress { converted, is_complete: converted == 0 })
    }

    fn replace_position(&self, position: Position) -> Position {
        std::mem::replace(&mut self.0.entities.conversion.lock(), position)
    }

    async fn read_data_keys(&self) -> Result<Vec<StoredKey>, StoreError> {
        read!(self, "reading the data keys", |c| Ok(keys::read(c).await?))
    }

    async fn read_secrets(
        &self,
        column: &SecretColumn,
        selection: Selection<'_>,
        cursor: &mut Cursor,
    ) -> Result<scan::Page, TxAbort> {
        Ok(read!(self, "reading stored credentials", |c| {
            Ok(scan::read_page(c, column, selection, cursor).await?)
        })?)
    }

    async fn is_key_used(&self, id: &str) -> Result<bool, TxAbort> {
        for column in columns::ALL {
            let (mut cursor, mut has_more) = (Cursor::default(), true);
            while has_more {
                let page = self.read_secrets(column, Selection::WithKey(id), &mut cursor).await?;
                if !page.values.is_empty() {
                    return Ok(true);
                }
                has_more = page.has_more;
            }
        }
        Ok(false)
    }

    async fn delete_unused_keys(&self, w: &Writer, keys: &[StoredKey], now: i64) -> Result<(), TxAbort> {
        for key in keys {
            let Some(retired) = key.retired else { continue };
            if now - retired >= RETIRED_KEY_GRACE_S && !self.is_key_used(&key.id).await? {
                fenced!(self, w, "deleting a retired data key", |c| {
                    keys::lock(c).await?;
                    sqlx::query(DELETE_KEY).bind(&key.id).bind(retired).execute(c).await?;
                    Ok(())
                })?;
            }
        }
        Ok(())
    }
}
