//! Finds free ordinals for samples whose second may already have stored ones.

use crate::db::bulk::pad_keys;
use crate::db::pool::run;
use crate::db::samples;
use crate::{Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use sqlx::AssertSqlSafe;
use std::collections::{BTreeSet, HashMap};

/// Number of (module, second) pairs per query for text samples.
const SECONDS_PER_QUERY: usize = 64;
/// Maximum number of blocks or single samples that are read for several pairs at once.
const MAX_ROWS: u32 = 2_000;

/// The pairs are joined with OR, so that each is a range scan of the key.
pub(super) fn texts_sql() -> String {
    let pairs = ["(id_agent_module=? AND utimestamp=?)"; SECONDS_PER_QUERY].join(" OR ");
    format!("SELECT id_agent_module, utimestamp, MAX(n) FROM tagent_data_string WHERE {pairs} GROUP BY 1, 2")
}

impl Store {
    /// Returns the next free ordinal for each pair of module and Unix second. Pairs without a stored sample
    /// are omitted.
    #[boxed]
    pub async fn next_ordinals(
        &self,
        seconds: &[(ModuleId, i64)],
    ) -> Result<HashMap<(ModuleId, i64), u16>, StoreError> {
        let mut next = HashMap::new();
        let mut occupy = |module: ModuleId, at: i64, n: u16| {
            let free: &mut u16 = next.entry((module, at)).or_default();
            *free = n.saturating_add(1).max(*free);
        };
        let mut by_time: Vec<(i64, ModuleId)> = seconds.iter().map(|(module, at)| (*at, *module)).collect();
        by_time.sort_unstable();
        by_time.dedup();
        let mut conn = self.acquire().await?;
        // The seconds are usually close together, so that one read covers them all.
        let mut parts = vec![by_time.as_slice()];
        while let Some(part) = parts.pop() {
            let (Some(first), Some(last)) = (part.first(), part.last()) else { continue };
            let modules = Vec::from_iter(part.iter().map(|pair| pair.1).collect::<BTreeSet<_>>());
            let max_rows = if first.0 == last.0 { u32::MAX } else { MAX_ROWS };
            let stored = run!(conn, "reading stored ordinals", |c| {
                Ok(samples::read(c, &modules, first.0..last.0 + 1, max_rows).await?)
            })?;
            let Some(stored) = stored else {
                let (earlier, later) = part.split_at(part.len() / 2);
                parts.extend([earlier, later]);
                continue;
            };
            for (module, series) in stored {
                for sample in series.iter().filter(|sample| part.binary_search(&(sample.at, module)).is_ok())
                {
                    occupy(module, sample.at, sample.n);
                }
            }
        }
        for chunk in by_time.chunks(SECONDS_PER_QUERY) {
            let rows: Vec<(u32, i64, u16)> = run!(conn, "reading stored ordinals", |c| {
                let mut query = sqlx::query_as(AssertSqlSafe(texts_sql()));
                for (second, module) in pad_keys(chunk, SECONDS_PER_QUERY) {
                    query = query.bind(module.0).bind(*second);
                }
                Ok(query.fetch_all(&mut *c).await?)
            })?;
            for (id, at, n) in rows {
                occupy(ModuleId(id), at, n);
            }
        }
        Ok(next)
    }
}
