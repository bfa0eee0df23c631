//! Reads the stored samples around late samples, which must be merged into the existing series.

use crate::error::{DENIED, number};
use crate::load::fill;
use crate::pool::run;
use crate::{Store, StoreError};
use elpis_monitor::{ModuleId, Value};
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// Number of modules per query.
const MODULES: usize = 16;
/// Maximum number of rows read per module after the given time. The limit for text samples is lower because
/// they are large.
const NUMBERS: u32 = 5_000;
const TEXTS: u32 = 300;

/// A module's rows as ((time, ordinal), value), and whether the list is complete (`false` = there are later
/// rows).
pub type StoredRows = (Vec<((i64, u16), Value)>, bool);

/// Builds the query for the last row up to a time and the rows after it.
fn around(table: &str, most: u32) -> String {
    let one = format!(
        "(SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE id_agent_module=? AND utimestamp<=? \
         ORDER BY utimestamp DESC, n DESC LIMIT 1) UNION ALL (SELECT id_agent_module, utimestamp, n, data \
         FROM {table} WHERE id_agent_module=? AND utimestamp>? ORDER BY utimestamp, n LIMIT {most})"
    );
    vec![one.as_str(); MODULES].join(" UNION ALL ")
}

pub(crate) fn needless(table: &str) -> String {
    format!(
        "DELETE d FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]', \
         n SMALLINT UNSIGNED PATH '$[2]')) v STRAIGHT_JOIN {table} d \
         ON d.id_agent_module=v.id AND d.utimestamp=v.t AND d.n=v.n"
    )
}

#[cfg(feature = "testdb")]
pub(crate) fn texts() -> Vec<String> {
    let of = |table, most| [around(table, most), needless(table)];
    [of("tagent_data", NUMBERS), of("tagent_data_string", TEXTS)].concat()
}

/// Deletes rows that late samples made redundant. During a rolling update the DELETE privilege may be
/// missing. That is harmless, because such a row only repeats the preceding value.
pub(crate) async fn drop_needless(
    c: &mut MySqlConnection,
    rows: &[(ModuleId, i64, u16)],
) -> Result<(), sqlx::Error> {
    if rows.is_empty() {
        return Ok(());
    }
    let list: Vec<(u32, i64, u16)> = rows.iter().map(|(module, at, n)| (module.0, *at, *n)).collect();
    let json = serde_json::to_string(&list).unwrap_or_default();
    for table in ["tagent_data", "tagent_data_string"] {
        match sqlx::query(AssertSqlSafe(needless(table))).bind(&json).execute(&mut *c).await {
            Err(error) if number(&error) == Some(DENIED) => {
                tracing::debug!(%error, "redundant samples were not deleted")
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
    pub async fn stored_since(
        &self,
        modules: &[(ModuleId, i64)],
        text: bool,
    ) -> Result<HashMap<ModuleId, StoredRows>, StoreError> {
        let (table, most) = if text { ("tagent_data_string", TEXTS) } else { ("tagent_data", NUMBERS) };
        let mut found: HashMap<ModuleId, StoredRows> =
            modules.iter().map(|(module, _)| (*module, (Vec::new(), true))).collect();
        if modules.is_empty() {
            return Ok(found);
        }
        let mut conn = self.acquire().await?;
        for chunk in modules.chunks(MODULES) {
            let rows: Vec<(u32, i64, u16, Value)> =
                run!(conn, "reading samples adjacent to late samples", |c| {
                    let mut query = sqlx::query(AssertSqlSafe(around(table, most)));
                    for (module, since) in fill(chunk, MODULES) {
                        query = query.bind(module.0).bind(*since).bind(module.0).bind(*since);
                    }
                    let value = |row: &sqlx::mysql::MySqlRow| {
                        let mut r = crate::columns::Reader::new(row);
                        let (id, at, n) = (r.take()?, r.take()?, r.take()?);
                        let value = if text { Value::Text(r.take()?) } else { Value::Number(r.take()?) };
                        Ok::<_, sqlx::Error>((id, at, n, value))
                    };
                    Ok(query.fetch_all(&mut *c).await?.iter().map(value).collect::<Result<Vec<_>, _>>()?)
                })?;
            for (id, at, n, value) in rows {
                if let Some((rows, _)) = found.get_mut(&ModuleId(id)) {
                    rows.push(((at, n), value));
                }
            }
        }
        for (rows, whole) in found.values_mut() {
            // A short chunk is padded with its last module, which produces duplicate rows.
            rows.sort_by_key(|(at, _)| *at);
            rows.dedup_by_key(|(at, _)| *at);
            *whole = rows.len() < most as usize;
        }
        Ok(found)
    }
}
