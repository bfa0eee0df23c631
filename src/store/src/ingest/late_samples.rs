//! Reads the stored samples around late samples, which must be merged into the existing series.

use super::sample_marks::{self, MAX_MARKS};
use crate::admin::lost_samples::{self, Losses};
use crate::db::bulk::{delete_samples_sql, pad_keys};
use crate::db::pool::run;
use crate::db::samples::{self, Sample};
use crate::{Store, StoreError, boxed};
use elpis_monitor::{ModuleId, SampleKey, StoredSeries, Value};
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap};

/// Number of modules per query.
pub(super) const MODULES_PER_QUERY: usize = 16;
/// Maximum number of rows read per module after the given time. The limit for text samples is lower because
/// they are large.
const MAX_NUMERIC_ROWS: u32 = 5_000;
const MAX_TEXT_ROWS: u32 = 300;

const TEXT_TABLE: &str = "tagent_data_string";

type StoredRows = Vec<(ModuleId, SampleKey, Value)>;

/// Builds the query for the last text up to a time and the texts after it.
fn adjacent_texts_sql() -> String {
    let select =
        format!("SELECT id_agent_module, utimestamp, n, data FROM {TEXT_TABLE} WHERE id_agent_module=?");
    let per_module = format!(
        "({select} AND utimestamp<=? ORDER BY utimestamp DESC, n DESC LIMIT 1) UNION ALL \
         ({select} AND utimestamp>? ORDER BY utimestamp, n LIMIT {MAX_TEXT_ROWS})"
    );
    [per_module.as_str(); MODULES_PER_QUERY].join(" UNION ALL ")
}

#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    vec![adjacent_texts_sql(), delete_samples_sql(TEXT_TABLE)]
}

async fn adjacent_texts(
    c: &mut MySqlConnection,
    modules: &[(ModuleId, i64)],
) -> Result<StoredRows, sqlx::Error> {
    let mut query = sqlx::query_as(AssertSqlSafe(adjacent_texts_sql()));
    for (module, since) in pad_keys(modules, MODULES_PER_QUERY) {
        query = query.bind(module.0).bind(*since).bind(module.0).bind(*since);
    }
    let rows: Vec<(u32, i64, u16, String)> = query.fetch_all(c).await?;
    Ok(rows.into_iter().map(|(id, at, n, text)| (ModuleId(id), (at, n), Value::Text(text))).collect())
}

/// Reads each module's last number up to its time, the numbers after it, and where some are lost.
async fn adjacent_numbers(
    c: &mut MySqlConnection,
    modules: &[(ModuleId, i64)],
) -> Result<(StoredRows, Losses), sqlx::Error> {
    let mut losses = lost_samples::load(c, &Vec::from_iter(modules.iter().map(|module| module.0))).await?;
    let mut by_time: BTreeMap<i64, Vec<ModuleId>> = BTreeMap::new();
    for (module, since) in modules {
        by_time.entry(since + 1).or_default().push(*module);
    }
    let row = |module, sample: Sample| (module, sample.key(), Value::Number(sample.value));
    let mut rows = StoredRows::new();
    // The modules of a report nearly always have the same time.
    for (start, modules) in by_time {
        let before = samples::last_each(c, &modules, i64::MIN..start).await?;
        rows.extend(before.into_iter().map(|(module, sample)| row(module, sample)));
        let all = samples::read(c, &modules, start..i64::MAX, MAX_NUMERIC_ROWS).await?;
        for module in modules {
            let (after, damaged) = match all.as_ref().map(|all| all.get(&module)) {
                Some(Some(series)) => {
                    (Vec::from_iter(series.iter().take(MAX_NUMERIC_ROWS as usize)), series.damaged.clone())
                }
                Some(None) => continue,
                None => samples::first_with_damage(c, module, start..i64::MAX, MAX_NUMERIC_ROWS).await?,
            };
            rows.extend(after.into_iter().map(|sample| row(module, sample)));
            losses.entry(module).or_default().extend(damaged);
        }
    }
    Ok((rows, losses))
}

/// Deletes texts that late samples made redundant. During a rolling update the DELETE privilege may be
/// missing. That is harmless, because such a row only repeats the preceding value.
pub(crate) async fn delete_redundant_texts(
    c: &mut MySqlConnection,
    rows: &[(ModuleId, i64, u16)],
) -> Result<(), sqlx::Error> {
    if rows.is_empty() {
        return Ok(());
    }
    let list: Vec<(u32, i64, u16)> = rows.iter().map(|(module, at, n)| (module.0, *at, *n)).collect();
    let json = crate::db::json::encode(&list);
    sqlx::query(AssertSqlSafe(delete_samples_sql(TEXT_TABLE))).bind(&json).execute(c).await.map(drop)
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
        let max_rows = if text { MAX_TEXT_ROWS } else { MAX_NUMERIC_ROWS };
        let mut found: HashMap<ModuleId, StoredSeries> =
            modules.iter().map(|(module, _)| (*module, StoredSeries::default())).collect();
        if modules.is_empty() {
            return Ok(found);
        }
        let mut conn = self.acquire().await?;
        for chunk in modules.chunks(MODULES_PER_QUERY) {
            let (rows, losses) = run!(conn, "reading samples adjacent to late samples", |c| {
                Ok(match text {
                    true => (adjacent_texts(c, chunk).await?, Losses::new()),
                    false => adjacent_numbers(c, chunk).await?,
                })
            })?;
            for (module, times) in losses {
                found.entry(module).or_default().losses.extend(times);
            }
            for (module, key, value) in rows {
                found.entry(module).or_default().rows.push((key, value));
            }
            let marks = run!(conn, "reading the gaps around late samples", |c| Ok(sample_marks::read(
                c, chunk
            )
            .await?))?;
            for (module, mark) in marks {
                found.entry(module).or_default().marks.push(mark);
            }
        }
        for StoredSeries { rows, marks, truncated_at, .. } in found.values_mut() {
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
