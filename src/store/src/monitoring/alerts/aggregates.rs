//! Reads the aggregates of stored samples that alert rules test.

use crate::db::bulk::{pad_keys, placeholders};
use crate::db::pool::read;
use crate::{Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use elpis_monitor::alert::{Aggregate, SampleSummary};
use sqlx::AssertSqlSafe;
use std::collections::HashMap;

/// Maximum number of modules in one query. Each may have a month of samples.
pub const MAX_AGGREGATE_MODULES: usize = 32;
/// How far back to search for the value in effect at a given time, in seconds. An unchanged value is stored
/// again after a day, so its last sample is no older than this.
const LOOKBACK_S: i64 = 2 * 86_400;

const VALUES_AT_START: &str = "SELECT v.id, (SELECT b.data FROM tagent_data b WHERE b.id_agent_module=v.id AND b.utimestamp>=? \
    AND b.utimestamp<? ORDER BY b.utimestamp DESC, b.n DESC LIMIT 1) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v";

/// Selects module, time of the first sample, total and last value. Binds the modules and the start of the period; for the
/// average, its end comes first. Samples after the end count too: an agent's clock may be slightly ahead.
fn totals(function: Aggregate) -> String {
    let rows = format!(
        "FROM tagent_data WHERE id_agent_module IN ({}) AND utimestamp>=?",
        placeholders(MAX_AGGREGATE_MODULES)
    );
    let plain = |name: &str| {
        format!("SELECT id_agent_module, MIN(utimestamp), {name}(data), 0e0 {rows} GROUP BY id_agent_module")
    };
    match function {
        Aggregate::Sum => plain("SUM"),
        Aggregate::Min => plain("MIN"),
        Aggregate::Max => plain("MAX"),
        Aggregate::Avg => format!(
            "SELECT id, MIN(at), SUM(data*GREATEST(LEAST(COALESCE(next_at, 9e15), ?)-at, 0)), SUM(IF(next_at IS NULL, data, 0e0)) FROM \
             (SELECT id_agent_module AS id, utimestamp AS at, data, \
             LEAD(utimestamp) OVER (PARTITION BY id_agent_module ORDER BY utimestamp, n) AS next_at {rows}) d GROUP BY id"
        ),
    }
}

#[cfg(feature = "testdb")]
pub(crate) fn test_statements() -> Vec<String> {
    let all = [Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Avg];
    all.map(totals).into_iter().chain([VALUES_AT_START.to_owned()]).collect()
}

impl Store {
    /// Returns an aggregate for each of at most [`MAX_AGGREGATE_MODULES`] modules over a period in Unix
    /// seconds, both ends included. Modules without a value in the period are omitted. Samples that were
    /// archived to the history database are not read.
    #[boxed]
    pub async fn aggregates(
        &self,
        function: Aggregate,
        modules: &[ModuleId],
        (from, to): (i64, i64),
    ) -> Result<HashMap<ModuleId, f64>, StoreError> {
        let ids: Vec<u32> = modules.iter().map(|module| module.0).collect();
        read!(self, "reading aggregates", |c| {
            let query = sqlx::query_as(VALUES_AT_START).bind(from - LOOKBACK_S).bind(from);
            let carried: Vec<(u32, Option<f64>)> =
                query.bind(serde_json::Value::from(ids.clone()).to_string()).fetch_all(&mut *c).await?;
            let mut query = sqlx::query_as(AssertSqlSafe(totals(function)));
            if function == Aggregate::Avg {
                query = query.bind(to);
            }
            for id in pad_keys(&ids, MAX_AGGREGATE_MODULES) {
                query = query.bind(*id);
            }
            let totals: Vec<(u32, i64, f64, f64)> = query.bind(from).fetch_all(&mut *c).await?;
            let aggregate = |(id, carried): (u32, Option<f64>)| {
                let summary = match totals.iter().find(|(row_id, ..)| *row_id == id) {
                    Some(&(_, first_at, total, last)) => {
                        SampleSummary { carried, first_at: Some(first_at), total, last }
                    }
                    None => SampleSummary { carried, ..SampleSummary::default() },
                };
                Some((ModuleId(id), function.compute(summary, (from, to))?))
            };
            Ok(carried.into_iter().filter_map(aggregate).collect())
        })
    }
}
