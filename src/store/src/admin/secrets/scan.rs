//! Reads the stored values of a secret column in pages of bounded size.

use crate::db::encryption::codec::as_ciphertext;
use crate::db::encryption::columns::SecretColumn;
use crate::db::encryption::keys::StoredKey;
use elpis_secrets::{ENCRYPTED_PREFIX, key_id};
use futures_util::TryStreamExt;
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;

const PAGE_ROWS: usize = 500;
/// A page ends with the value that reaches this size.
const PAGE_BYTES: usize = 1 << 20;
/// Number of module IDs that a page spans at most. Few modules have credentials, so a page could otherwise search all of
/// them, which takes longer than a query may.
const PAGE_MODULE_IDS: u64 = 100_000;
pub(super) const NEXT_MODULE: &str =
    "SELECT MIN(id_agent_module) FROM tagent_module WHERE id_agent_module>=?";

/// The values to read. Empty values are never read.
#[derive(Clone, Copy)]
pub(crate) enum Selection<'a> {
    All,
    Encrypted,
    WithKey(&'a str),
    WithoutKey(&'a str),
}

/// The place where the next page starts.
#[derive(Clone, Default)]
pub(crate) struct Cursor {
    key: String,
    /// The number of selected rows with this key that have already been read.
    skip: u64,
}

impl Cursor {
    /// Moves past a value. `is_still_selected` is false if it has been changed so that no page contains it.
    pub(crate) fn advance(&mut self, value: &StoredValue, is_still_selected: bool) {
        if self.key != value.key {
            *self = Cursor { key: value.key.clone(), skip: 0 };
        }
        self.skip += u64::from(is_still_selected);
    }
}

/// A value with the results of its column's SQL expressions.
pub(crate) struct StoredValue {
    pub(crate) key: String,
    pub(crate) row: String,
    pub(crate) label: String,
    pub(crate) bytes: Vec<u8>,
}

impl StoredValue {
    /// Returns the clear text and the key that encrypts it, if any; `None` if the value is unreadable.
    pub(crate) fn decrypt<'k>(
        &self,
        column: &SecretColumn,
        keys: &'k [StoredKey],
    ) -> Option<(Vec<u8>, Option<&'k StoredKey>)> {
        let Some(text) = as_ciphertext(&self.bytes) else { return Some((self.bytes.clone(), None)) };
        let stored = keys.iter().find(|stored| key_id(text) == Some(stored.id.as_str()))?;
        Some((stored.key.as_ref()?.decrypt_bytes(column.location(&self.row), text).ok()?, Some(stored)))
    }
}

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) values: Vec<StoredValue>,
    pub(crate) has_more: bool,
}

fn is_of_modules(column: &SecretColumn) -> bool {
    column.table == "tagent_module"
}

pub(super) fn sql(column: &SecretColumn) -> String {
    let end = if is_of_modules(column) { "AND t.id_agent_module<?" } else { "" };
    let SecretColumn { table, column, key, row, label, filter, .. } = column;
    format!(
        "SELECT CAST(t.{key} AS BINARY), CAST({row} AS BINARY), CAST({label} AS BINARY), CAST(t.{column} AS BINARY) \
         FROM {table} t WHERE t.{key}>=? {end} AND LENGTH(t.{column})>0 AND {filter} \
         AND (CAST(LEFT(t.{column}, 32) AS BINARY) LIKE ?)=? ORDER BY t.{key} LIMIT {PAGE_ROWS} OFFSET ?"
    )
}

/// Reads the page at the cursor. The caller advances the cursor past its values. An empty page need not be the last, and
/// advances the cursor itself.
pub(crate) async fn read_page(
    c: &mut MySqlConnection,
    column: &SecretColumn,
    selection: Selection<'_>,
    cursor: &mut Cursor,
) -> Result<Page, sqlx::Error> {
    let (pattern, must_match) = match selection {
        Selection::All => ("%".to_owned(), true),
        Selection::Encrypted => (format!("{ENCRYPTED_PREFIX}%"), true),
        Selection::WithKey(id) => (format!("{ENCRYPTED_PREFIX}{id}$%"), true),
        Selection::WithoutKey(id) => (format!("{ENCRYPTED_PREFIX}{id}$%"), false),
    };
    let query = sqlx::query_as::<_, (Vec<u8>, Vec<u8>, Vec<u8>, Vec<u8>)>(AssertSqlSafe(sql(column)));
    // The first page has an empty key.
    let end = is_of_modules(column).then(|| cursor.key.parse::<u64>().unwrap_or(0) + PAGE_MODULE_IDS);
    let mut query = query.bind(cursor.key.clone());
    if let Some(end) = end {
        query = query.bind(end);
    }
    let mut rows = query.bind(pattern).bind(must_match).bind(cursor.skip).fetch(&mut *c);
    let (mut values, mut size) = (Vec::new(), 0);
    while let Some((key, row, label, bytes)) = rows.try_next().await? {
        if size < PAGE_BYTES {
            size += bytes.len();
            let [key, row, label] = [key, row, label].map(|text| String::from_utf8_lossy(&text).into_owned());
            values.push(StoredValue { key, row, label, bytes });
        }
    }
    drop(rows);
    let is_full = size >= PAGE_BYTES || values.len() == PAGE_ROWS;
    let next: Option<u32> = match end.filter(|_| !is_full) {
        Some(end) => sqlx::query_scalar(NEXT_MODULE).bind(end).fetch_one(c).await?,
        None => None,
    };
    if let Some(next) = next.filter(|_| values.is_empty()) {
        *cursor = Cursor { key: next.to_string(), skip: 0 };
    }
    Ok(Page { has_more: is_full || next.is_some(), values })
}
