//! Reads the recent samples for the sparklines in notifications and lists.

use crate::monitoring::graphs::samples::scan::ScanLimits;
use crate::{Store, StoreError, boxed};
use elpis_monitor::ModuleId;
use elpis_monitor::graph::{Graph, GraphBuilder, Window};
use std::collections::HashMap;
use std::time::Duration;

/// Maximum number of sparklines that are read at once.
const MAX_MODULES: usize = 128;
/// Sparklines must not delay the page or notification that they illustrate.
const LIMITS: ScanLimits = ScanLimits { total: Duration::from_millis(500), history: None };
/// How far back to search for the initial value, in seconds. An unchanged value is stored again after this
/// time.
const LOOKBACK_S: i64 = 86_400;

impl Store {
    /// Returns graphs of the numeric samples of these modules for a window within the last few days. Modules
    /// without samples are omitted, and so are those that could not be read quickly.
    #[boxed]
    pub async fn sparklines(
        &self,
        modules: &[ModuleId],
        window: Window,
    ) -> Result<HashMap<ModuleId, Graph>, StoreError> {
        let (modules, (from, to)) = (&modules[..modules.len().min(MAX_MODULES)], window.span());
        let reader = self.sample_reader();
        let carried = reader.last_unarchived(modules, from - LOOKBACK_S..from).await?;
        let builder = |id| {
            let before = carried.get(&id).copied().flatten().map(|sample| (sample.at, sample.value));
            GraphBuilder::new(window, before, None).without_percentile()
        };
        let sinks: Vec<_> = modules.iter().map(|id| (*id, builder(*id))).collect();
        let (scanned, _) = reader.scan(sinks, &carried, from..to, LIMITS).await?;
        let complete = modules.iter().zip(scanned).filter(|(_, one)| !one.truncated);
        let graphs = complete.map(|(id, one)| (*id, one.sink.finish(None)));
        Ok(graphs.filter(|(_, graph)| !graph.buckets.is_empty()).collect())
    }
}
