//! The archiver's access to text samples, in either database.

use super::archiver::{Batch, MODULE_RANGE, Sample, SampleKey};
use crate::db::bulk::{Binder, Bulk, delete_samples_sql, placeholders};
use elpis_monitor::Value;
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;

/// Maximum number of samples in a batch, because they are large.
const MAX_BATCH_SIZE: u32 = 300;

const TABLE: &str = "tagent_data_string";
/// Reads only the index. A query for a list of modules could too, but with stale statistics the optimizer scans all
/// samples for it.
const NEXT_MODULE: &str = "SELECT MIN(id_agent_module) FROM tagent_data_string WHERE id_agent_module>?";
const REMAINING: &str = "SELECT id_agent_module, utimestamp, n, data FROM tagent_data_string WHERE id_agent_module=? \
    AND utimestamp<? AND (utimestamp>? OR (utimestamp=? AND n>?)) ORDER BY utimestamp, n LIMIT ?";
const IN_SAME_SECONDS: &str = "SELECT d.id_agent_module, d.utimestamp, d.n, d.data FROM JSON_TABLE(?, '$[*]' COLUMNS \
    (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]')) v \
    STRAIGHT_JOIN tagent_data_string d ON d.id_agent_module=v.id AND d.utimestamp=v.t";
const INSERT: Bulk = Bulk {
    head: "INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data)",
    idempotent: true,
};

fn old_samples_sql() -> String {
    format!(
        "SELECT id_agent_module, utimestamp, n, data FROM {TABLE} WHERE id_agent_module IN ({}) AND utimestamp<? \
         ORDER BY id_agent_module, utimestamp, n LIMIT ?",
        placeholders(MODULE_RANGE as usize)
    )
}

/// Returns the statements that run in the main database.
#[cfg(feature = "testdb")]
pub(super) fn test_statements() -> [String; 4] {
    [NEXT_MODULE.to_owned(), REMAINING.to_owned(), old_samples_sql(), delete_samples_sql(TABLE)]
}

fn keyed(rows: Vec<(u32, i64, u16, String)>) -> Vec<Sample> {
    rows.into_iter().map(|(module, at, n, text)| ((module, at, n), Value::Text(text))).collect()
}

/// Returns the next module that has samples.
pub(super) async fn next_module(c: &mut MySqlConnection, after: u32) -> Result<Option<u32>, sqlx::Error> {
    sqlx::query_scalar(NEXT_MODULE).bind(after).fetch_one(c).await
}

/// Reads the samples before `cutoff` of `first` and the following modules.
pub(super) async fn read_modules(
    c: &mut MySqlConnection,
    first: u32,
    cutoff: i64,
    batch_size: u32,
) -> Result<Batch, sqlx::Error> {
    let (mut query, limit) =
        (sqlx::query_as(AssertSqlSafe(old_samples_sql())), batch_size.min(MAX_BATCH_SIZE));
    for offset in 0..MODULE_RANGE {
        query = query.bind(first.saturating_add(offset));
    }
    let rows = keyed(query.bind(cutoff).bind(limit).fetch_all(c).await?);
    Ok(Batch::of_modules(rows, limit, first.saturating_add(MODULE_RANGE - 1)))
}

/// Reads a module's next samples before `cutoff`.
pub(super) async fn read_module(
    c: &mut MySqlConnection,
    after: SampleKey,
    cutoff: i64,
    batch_size: u32,
) -> Result<Batch, sqlx::Error> {
    let ((module, at, n), limit) = (after, batch_size.min(MAX_BATCH_SIZE));
    let query = sqlx::query_as(REMAINING).bind(module).bind(cutoff).bind(at).bind(at).bind(n).bind(limit);
    Ok(Batch::of_modules(keyed(query.fetch_all(c).await?), limit, module))
}

/// Returns all samples that have the module and the second of one of these ascending keys.
pub(super) async fn in_same_seconds(
    c: &mut MySqlConnection,
    keys: &[SampleKey],
) -> Result<Vec<Sample>, sqlx::Error> {
    let mut seconds: Vec<(u32, i64)> = keys.iter().map(|key| (key.0, key.1)).collect();
    seconds.dedup();
    Ok(keyed(
        sqlx::query_as(IN_SAME_SECONDS).bind(serde_json::json!(seconds).to_string()).fetch_all(c).await?,
    ))
}

/// Stores text samples.
pub(super) async fn insert(c: &mut MySqlConnection, rows: &[&Sample]) -> Result<(), sqlx::Error> {
    let mut texts = Vec::new();
    for row in rows {
        if let (key, Value::Text(text)) = row {
            texts.push((*key, text.as_str()));
        }
    }
    let bind = |q: &mut Binder, &((module, at, n), text): &(SampleKey, &str)| {
        q.add(module);
        q.add(at);
        q.add(n);
        q.add(text);
    };
    INSERT.run(c, &texts, |row: &(SampleKey, &str)| 32 + row.1.len(), bind).await
}

/// Deletes these samples, and returns their number.
pub(super) async fn delete(c: &mut MySqlConnection, keys: &[SampleKey]) -> Result<u64, sqlx::Error> {
    let query =
        sqlx::query(AssertSqlSafe(delete_samples_sql(TABLE))).bind(serde_json::json!(keys).to_string());
    Ok(query.execute(c).await?.rows_affected())
}
