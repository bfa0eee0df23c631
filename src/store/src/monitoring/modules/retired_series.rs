//! Deletes the modules of series that an exporter no longer has, so that changing labels do not fill an agent.

use crate::db::transaction::fenced;
use crate::monitoring::agents::delete::delete_modules;
use crate::{CommitError, Store, Writer};
use elpis_monitor::check::metrics::RETIRED;
use elpis_monitor::{ModuleId, ModuleType};

/// Maximum number of modules in one transaction.
const BATCH_SIZE: u32 = 500;

pub(crate) const RETIRED_BEFORE: &str = "SELECT s.id_agent_module FROM tmodule_state s STRAIGHT_JOIN tagent_module m \
    ON m.id_agent_module=s.id_agent_module WHERE s.status=4 AND s.last_status_change<? AND s.last_error=? \
    AND m.id_type_module=? AND m.delete_pending=0 LIMIT ?";

impl Store {
    /// Deletes series that retired before `cutoff`. Returns whether more may remain.
    pub(crate) async fn delete_retired_series(
        &self,
        w: &Writer,
        cutoff: i64,
        now: i64,
    ) -> Result<bool, CommitError> {
        Ok(fenced!(self, w, "deleting retired series", |c| {
            let query = sqlx::query_scalar(RETIRED_BEFORE).bind(cutoff).bind(RETIRED);
            let ids: Vec<u32> =
                query.bind(ModuleType::SERIES.id()).bind(BATCH_SIZE).fetch_all(&mut *c).await?;
            let modules: Vec<ModuleId> = ids.into_iter().map(ModuleId).collect();
            Box::pin(delete_modules(c, &modules, now)).await?;
            Ok(modules.len() == BATCH_SIZE as usize)
        })?)
    }
}
