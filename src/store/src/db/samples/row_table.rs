//! The table with one row per sample.

use super::sql::{self, Order, RANGES_PER_QUERY, once};
use super::{Key, Layout, Sample};
use crate::db::bulk::{Bulk, delete_samples_sql};
use crate::db::columns::Reader;
use elpis_monitor::ModuleId;
use futures_util::TryStreamExt;
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use std::ops::{Range, RangeInclusive};

const UPSERT: Bulk = Bulk {
    head: "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data)",
    idempotent: true,
};
/// Maximum number of single keys in one statement.
const KEYS_PER_DELETE: usize = 10_000;

/// Returns the table's name, unless all its rows have been converted.
pub(super) async fn in_use(
    c: &mut MySqlConnection,
    layout: Layout,
) -> Result<Option<&'static str>, sqlx::Error> {
    // Conversion starts at the other end, where deleted rows would have to be skipped.
    const HAS_ROWS: &str = "SELECT MAX(id_agent_module) FROM tsample_row";
    let is_used = layout < Layout::Blocks
        || sqlx::query_scalar::<_, Option<u32>>(HAS_ROWS).fetch_one(c).await?.is_some();
    Ok(is_used.then_some(layout.row_table()))
}

pub(super) fn within(modules: &[ModuleId], range: &Range<i64>) -> String {
    let (from, to) = sql::bounds(range);
    format!("{} AND utimestamp>={from} AND utimestamp<{to}", sql::module_in(modules))
}

pub(super) fn select(table: &str, condition: &str, order: Order, limit: usize) -> String {
    format!(
        "(SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE {condition} \
         ORDER BY id_agent_module {0}, utimestamp {0}, n {0} LIMIT {limit})",
        order.sql()
    )
}

/// Runs a [`select`], or a union of several.
pub(super) async fn fetch(
    c: &mut MySqlConnection,
    sql: String,
) -> Result<Vec<(ModuleId, Sample)>, sqlx::Error> {
    let (mut rows, mut samples) = (once(sql).fetch(c), Vec::new());
    while let Some(row) = rows.try_next().await? {
        let mut r = Reader::new(&row);
        samples.push((ModuleId(r.take()?), Sample { at: r.take()?, n: r.take()?, value: r.take()? }));
    }
    Ok(samples)
}

/// Stores samples in [`Layout::Rows`].
pub(super) async fn upsert(
    c: &mut MySqlConnection,
    samples: &[(ModuleId, Sample)],
) -> Result<(), sqlx::Error> {
    UPSERT
        .run(
            c,
            samples,
            |_| 32,
            |q, (module, sample)| {
                q.add(module.0);
                q.add(sample.at);
                q.add(sample.n);
                q.add(sample.value);
            },
        )
        .await
}

/// Deletes ranges of samples, and returns their number.
pub(super) async fn delete(
    c: &mut MySqlConnection,
    table: &str,
    ranges: Vec<(ModuleId, RangeInclusive<Key>)>,
) -> Result<u64, sqlx::Error> {
    let (mut keys, mut conditions, mut deleted) = (Vec::new(), Vec::new(), 0);
    for (ModuleId(module), range) in ranges {
        let ((from, from_n), (to, to_n)) = range.into_inner();
        let (from, to) = (sql::clamp(from), sql::clamp(to));
        if (from, from_n) == (to, to_n) {
            keys.push(format!("[{module},{from},{from_n}]"));
        } else {
            conditions.push(format!(
                "(id_agent_module={module} AND utimestamp BETWEEN {from} AND {to} \
                 AND (utimestamp, n)>=({from}, {from_n}) AND (utimestamp, n)<=({to}, {to_n}))"
            ));
        }
    }
    for keys in keys.chunks(KEYS_PER_DELETE) {
        let query =
            sqlx::query(AssertSqlSafe(delete_samples_sql(table))).bind(format!("[{}]", keys.join(",")));
        deleted += query.execute(&mut *c).await?.rows_affected();
    }
    for conditions in conditions.chunks(RANGES_PER_QUERY) {
        let query = once(format!("DELETE FROM {table} WHERE {}", conditions.join(" OR ")));
        deleted += query.execute(&mut *c).await?.rows_affected();
    }
    Ok(deleted)
}
