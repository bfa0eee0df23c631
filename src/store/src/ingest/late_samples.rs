//! Reads the stored samples around late samples, which must be merged into the existing series.

use super::sample_marks::{self, MAX_MARKS};
use crate::db::bulk::{delete_samples_sql, pad_keys};
use crate::db::pool::run;
use crate::db::schema_state::is_schema_outdated;
use crate::{Store, StoreError, boxed};
use elpis_monitor::{ModuleId, StoredSeries, Value};
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// Number of modules per query.
pub(super) const MODULES_PER_QUERY: usize = 16;
/// Maximum number of rows read per module after the given time. The limit for text samples is lower because
/// they are large.
const MAX_NUMERIC_ROWS: u32 = 5_000;
const MAX_TEXT_ROWS: u32 = 300;

/// Builds the query for the last row up to a time and the rows after it.
fn adjacent_samples_sql(table: &str, max_rows: u32) -> String {
    let per_module = format!(
        "(SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE id_agent_module=? AND utimestamp<=? \
         ORDER BY utimestamp DESC, n DESC LIMIT 1) UNION ALL (SELECT id_agent_module, utimestamp, n, data \
         FROM {table} WHERE id_agent_module=? AND utimestamp>? ORDER BY utimestamp, n LIMIT {max_rows})"
    );
    vec![per_module.as_str(); MODULES_PER_QUERY].join(" UNION ALL ")
}

#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    let for_table = |table, max_rows| [adjacent_samples_sql(table, max_rows), delete_samples_sql(table)];
    [for_table("tagent_data", MAX_NUMERIC_ROWS), for_table("tagent_data_string", MAX_TEXT_ROWS)].concat()
}

/// Deletes rows that late samples made redundant. During a rolling update the DELETE privilege may be
/// missing. That is harmless, because such a row only repeats the preceding value.
pub(crate) async fn delete_redundant(
    c: &mut MySqlConnection,
    rows: &[(ModuleId, i64, u16)],
) -> Result<(), sqlx::Error> {
    if rows.is_empty() {
        return Ok(());
    }
    let list: Vec<(u32, i64, u16)> = rows.iter().map(|(module, at, n)| (module.0, *at, *n)).collect();
    let json = serde_json::to_string(&list).unwrap_or_default();
    for table in ["tagent_data", "tagent_data_string"] {
        match sqlx::query(AssertSqlSafe(delete_samples_sql(table))).bind(&json).execute(&mut *c).await {
            Err(error) if is_schema_outdated(&error) => {
                tracing::debug!(%error, "redundant samples were not deleted");
            }
            other => {
                other?;
            }
        }
    }
    Ok(())
}

impl Store {
    /// Returns each module's stored samples since a time (Unix seconds), including the last sample before it.
    /// `text` selects text modules.
    #[boxed]
    pub async fn stored_since(
        &self,
        modules: &[(ModuleId, i64)],
        text: bool,
    ) -> Result<HashMap<ModuleId, StoredSeries>, StoreError> {
        let (table, max_rows) =
            if text { ("tagent_data_string", MAX_TEXT_ROWS) } else { ("tagent_data", MAX_NUMERIC_ROWS) };
        let mut found: HashMap<ModuleId, StoredSeries> =
            modules.iter().map(|(module, _)| (*module, StoredSeries::default())).collect();
        if modules.is_empty() {
            return Ok(found);
        }
        let mut conn = self.acquire().await?;
        for chunk in modules.chunks(MODULES_PER_QUERY) {
            let rows: Vec<(u32, i64, u16, Value)> =
                run!(conn, "reading samples adjacent to late samples", |c| {
                    let mut query = sqlx::query(AssertSqlSafe(adjacent_samples_sql(table, max_rows)));
                    for (module, since) in pad_keys(chunk, MODULES_PER_QUERY) {
                        query = query.bind(module.0).bind(*since).bind(module.0).bind(*since);
                    }
                    let value = |row: &sqlx::mysql::MySqlRow| {
                        let mut r = crate::db::columns::Reader::new(row);
                        let (id, at, n) = (r.take()?, r.take()?, r.take()?);
                        let value = if text { Value::Text(r.take()?) } else { Value::Number(r.take()?) };
                        Ok::<_, sqlx::Error>((id, at, n, value))
                    };
                    Ok(query.fetch_all(&mut *c).await?.iter().map(value).collect::<Result<Vec<_>, _>>()?)
                })?;
            for (id, at, n, value) in rows {
                found.entry(ModuleId(id)).or_default().rows.push(((at, n), value));
            }
            let marks = run!(conn, "reading the gaps around late samples", |c| Ok(sample_marks::read(
                c, chunk
            )
            .await?))?;
            for (module, mark) in marks {
                found.entry(module).or_default().marks.push(mark);
            }
        }
        for StoredSeries { rows, marks, truncated_at } in found.values_mut() {
            // A short chunk is padded with its last module, which produces duplicate rows.
            rows.sort_by_key(|(at, _)| *at);
            rows.dedup_by_key(|(at, _)| *at);
            marks.sort_by_key(|mark| mark.sample.time);
            marks.dedup();
            let last_row = rows.get(max_rows as usize - 1).map(|(at, _)| at.0);
            let last_mark = marks.get(MAX_MARKS - 1).map(|mark| mark.sample.time);
            *truncated_at = last_row.into_iter().chain(last_mark).min();
        }
        Ok(found)
    }
}
