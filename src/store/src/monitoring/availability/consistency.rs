//! Detects status changes that are missing from the status history.

use crate::db::pool::run;
use crate::{Store, StoreError, boxed};

/// The history has the times of samples, so a recorded change can be older than `last_status_change`.
pub(super) const UNRECORDED: &str = "SELECT COUNT(*) FROM tmodule_state s WHERE s.last_status_change>=? \
    AND NOT EXISTS (SELECT 1 FROM tstatus_change c WHERE c.id_agent_module=s.id_agent_module \
    AND c.utimestamp>=s.last_status_change) AND NOT s.status<=>(SELECT c.status FROM tstatus_change c \
    WHERE c.id_agent_module=s.id_agent_module ORDER BY c.utimestamp DESC LIMIT 1)";

impl Store {
    /// Counts the modules whose status has changed since a time without being recorded. The purge adds these changes.
    ///
    /// # Errors
    /// Also if the status history does not exist or is not accessible, because nothing is recorded then.
    #[boxed]
    pub async fn count_unrecorded_statuses(&self, since: i64) -> Result<i64, StoreError> {
        // It reads every module's state, and is repeated each minute.
        let mut conn = Store::cancel_queries_on_drop(self.acquire()).await?;
        run!(conn, "checking the status history", |c| {
            Ok(sqlx::query_scalar(UNRECORDED).bind(since).fetch_one(&mut *c).await?)
        })
    }
}
