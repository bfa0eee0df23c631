//! Deletes old traps, and the state of nodes and modules that no longer exist.

use super::list::stored_ids;
use crate::db::pool::run;
use crate::db::statements::statements;
use crate::{CommitError, PurgeOutcome, Store, Writer, boxed};
use elpis_monitor::clock::ClockHistory;
use elpis_monitor::trap::TrapReceiverSettings;

/// Seconds for which a closed alert is kept although its module does not exist, which may not be created yet.
const ALERT_GRACE_S: i64 = 3600;

statements! {
    BY_AGE = "DELETE FROM ttrap WHERE received_ms<?*1000 ORDER BY received_ms LIMIT ?";
    /// Pending traps are kept, because their alerts would be lost.
    BY_COUNT = "DELETE FROM ttrap WHERE id_trap<? AND pending+0=0 ORDER BY id_trap LIMIT ?";
    NODES = "DELETE FROM ttrap_node WHERE utimestamp<? LIMIT ?";
    /// The modules of agent 0 are those of the catch-all agent.
    ALERTS = "DELETE FROM ttrap_alert WHERE utimestamp<? AND (is_open=0 OR (id_agent>0 AND id_agent NOT IN \
        (SELECT id_agent FROM tagent))) AND NOT EXISTS (SELECT 1 FROM tagent_module m WHERE m.id_agent=IF(ttrap_alert.id_agent=0, \
        (SELECT id_agent FROM tagent WHERE name='elpis-traps'), ttrap_alert.id_agent) AND m.delete_pending=0 \
        AND LOWER(m.name)=ttrap_alert.module COLLATE utf8mb4_bin) LIMIT ?";
}

impl Store {
    /// Deletes the traps that exceed the retention period or the maximum number.
    pub(crate) async fn purge_traps(
        &self,
        w: &Writer,
        clock: &ClockHistory,
        purged: &mut PurgeOutcome,
    ) -> Result<(), CommitError> {
        let settings = self.trap_limits().await?;
        let cutoff = clock.cutoff_days(settings.retention_days);
        self.delete(w, "ttrap", BY_AGE, &[cutoff], purged).await?;
        self.delete(w, "ttrap_node", NODES, &[clock.cutoff_days(7)], purged).await?;
        self.delete(w, "ttrap_alert", ALERTS, &[clock.cutoff(ALERT_GRACE_S)], purged).await?;
        Box::pin(self.maintain_trap_sources(w)).await?;
        self.delete_excess_traps(w, purged).await
    }

    /// Deletes the oldest traps beyond the maximum number. IDs may have gaps, so somewhat fewer may remain.
    #[boxed]
    pub async fn delete_excess_traps(
        &self,
        w: &Writer,
        purged: &mut PurgeOutcome,
    ) -> Result<(), CommitError> {
        let max_traps = self.trap_limits().await?.max_traps;
        let mut conn = self.acquire().await.map_err(CommitError::NotCommitted)?;
        let stored =
            run!(conn, "counting traps", |c| Ok(stored_ids(c).await?)).map_err(CommitError::NotCommitted)?;
        drop(conn);
        let Some(stored) = stored else { return Ok(()) };
        let first_kept = stored.end.saturating_sub(u64::from(max_traps));
        if first_kept > stored.start {
            self.delete(w, "ttrap", BY_COUNT, &[i64::try_from(first_kept).unwrap_or(0)], purged).await?;
        }
        Ok(())
    }

    async fn trap_limits(&self) -> Result<TrapReceiverSettings, CommitError> {
        self.trap_receiver_settings().await.map_err(CommitError::NotCommitted)
    }
}
