//! Reads the recent samples for the sparklines in notifications. One query covers all notifications that the
//! dispatcher is about to send.

use crate::db::bulk::placeholders;
use crate::db::pool::read;
use crate::{Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use elpis_monitor::graph::{Graph, GraphBuilder, Window};
use sqlx::AssertSqlSafe;
use std::collections::{BTreeSet, HashMap};

/// Maximum number of modules in one query.
const MAX_MODULES: usize = 128;
/// Maximum number of samples in one query: enough for 128 modules with one sample a minute for six hours.
const MAX_SAMPLES: usize = 50_000;
/// How far back to search for the initial value, in seconds. An unchanged value is stored again after this
/// time.
const LOOKBACK_S: i64 = 86_400;

/// Builds the query for each module's value at the start of the window, reported at time 0, and its samples
/// within the window.
pub(crate) fn samples_sql() -> String {
    format!(
        "(SELECT v.id AS id, 0 AS at, (SELECT b.data FROM tagent_data b WHERE b.id_agent_module=v.id AND b.utimestamp>=? \
         AND b.utimestamp<? ORDER BY b.utimestamp DESC, b.n DESC LIMIT 1) AS data \
         FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v) UNION ALL \
         (SELECT d.id_agent_module, d.utimestamp, d.data FROM tagent_data d WHERE d.id_agent_module IN ({}) \
         AND d.utimestamp>=? AND d.utimestamp<? LIMIT {MAX_SAMPLES}) ORDER BY id, at",
        placeholders(MAX_MODULES)
    )
}

impl Store {
    /// Returns graphs of the numeric samples of these modules for a window within the last few days. Modules
    /// without samples are omitted. The result is empty if there are too many samples.
    #[boxed]
    pub async fn sparklines(
        &self,
        modules: &[ModuleId],
        window: Window,
    ) -> Result<HashMap<ModuleId, Graph>, StoreError> {
        let ids: BTreeSet<u32> = modules.iter().take(MAX_MODULES).map(|module| module.0).collect();
        let Some(last) = ids.last().copied() else { return Ok(HashMap::new()) };
        let (from, to) = window.span();
        let rows: Vec<(u32, i64, Option<f64>)> = read!(self, "reading samples for sparklines", |c| {
            let json = serde_json::Value::from_iter(ids.iter().copied()).to_string();
            let query =
                sqlx::query_as(AssertSqlSafe(samples_sql())).bind(from - LOOKBACK_S).bind(from).bind(json);
            let marks = ids.iter().copied().chain(std::iter::repeat(last)).take(MAX_MODULES);
            let query = marks.fold(query, |query, id| query.bind(id));
            Ok(query.bind(from).bind(to).fetch_all(&mut *c).await?)
        })?;
        if rows.len() >= MAX_SAMPLES {
            return Ok(HashMap::new());
        }
        let to_graph = |rows: &[(u32, i64, Option<f64>)]| {
            let (id, _, initial) = rows.first().copied()?;
            let mut fold = GraphBuilder::new(window, initial.map(|value| (from, value)), None);
            rows.iter().skip(1).for_each(|(_, at, value)| fold.push(*at, value.unwrap_or_default()));
            Some((ModuleId(id), fold.finish(None))).filter(|(_, graph)| !graph.buckets.is_empty())
        };
        Ok(rows.chunk_by(|a, b| a.0 == b.0).filter_map(to_graph).collect())
    }
}
