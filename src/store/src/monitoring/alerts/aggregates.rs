//! Reads the aggregates of stored samples that alert rules test.

use crate::db::pool::QUERY_TIMEOUT;
use crate::monitoring::graphs::samples::scan::{ScanLimits, scan_timeout};
use crate::{Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use elpis_monitor::alert::{Aggregate, AggregateBuilder, AggregateValue};

/// Maximum number of modules that share one timeout. Each may have a month of samples.
pub const MAX_AGGREGATE_MODULES: usize = 32;
/// How far back to search for the value in effect at a given time, in seconds. An unchanged value is stored
/// again after a day, so its last sample is no older than this.
const LOOKBACK_S: i64 = 2 * 86_400;
/// How far after the end of a period samples still count, in seconds, because an agent's clock may be ahead.
const LOOKAHEAD_S: i64 = 86_400;

impl Store {
    /// Returns an aggregate for each of at most [`MAX_AGGREGATE_MODULES`] modules, in their order, over a period
    /// in Unix seconds, both ends included. Samples that were archived to the history database are not read.
    #[boxed]
    pub async fn aggregates(
        &self,
        function: Aggregate,
        modules: &[ModuleId],
        (from, to): (i64, i64),
    ) -> Result<Vec<AggregateValue>, StoreError> {
        let reader = self.sample_reader();
        let carried = reader.last_unarchived(modules, from - LOOKBACK_S..from).await?;
        let builder = |id| {
            AggregateBuilder::new(
                function,
                (from, to),
                carried.get(&id).copied().flatten().map(|sample| sample.value),
            )
        };
        let sinks: Vec<_> = modules.iter().map(|id| (*id, builder(*id))).collect();
        let limits = ScanLimits { total: QUERY_TIMEOUT, history: None };
        let (scanned, _) = reader.scan(sinks, &carried, from..to + LOOKAHEAD_S, limits).await?;
        if scanned.iter().any(|one| one.truncated) {
            return Err(scan_timeout());
        }
        if scanned.iter().any(|one| one.is_damaged) {
            let text = "some of the module's samples are damaged; run `elpis job run compaction`, then `elpis database show`";
            return Err(crate::db::samples::damaged(text.to_owned()).into());
        }
        Ok(scanned.into_iter().map(|one| one.sink.finish()).collect())
    }
}
