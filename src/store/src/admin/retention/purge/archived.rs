//! Applies manual purges to the history database. While it is unavailable, this work waits without holding up the purge
//! of the main database.
//!
//! The archived samples of a deleted module are left to expire. Deleting them would change every backed-up day, and
//! restoring the main database could not undo an accidental deletion.

use super::PurgeOutcome;
use super::manual::{MAX_COUNTED_ROWS, PurgeProgress, PurgeSelection, job};
use super::rows::{Database, SAMPLES};
use crate::admin::history::HistoryTarget;
use crate::{CommitError, HistorySettings, Store, StoreError, Writer};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Time limit for manual purges in one run.
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// Time limit for counting, which a user waits for.
const COUNT_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of modules or agents whose archived rows are counted.
const MAX_COUNTED_IDS: u32 = 100_000;

impl Store {
    /// Counts the archived rows that a purge would delete; `None` if they cannot be counted.
    pub(super) async fn count_archived(&self, selection: &PurgeSelection) -> Result<Option<u64>, StoreError> {
        let history = self.history_settings().await?;
        if !history.is_configured() {
            return Ok(Some(0));
        }
        let (events_sql, events) = selection.archived_events();
        let modules = self.selected_ids(job::SELECTED_MODULES, selection, 0, MAX_COUNTED_IDS).await?;
        let event_owners = self.selected_ids(events_sql, selection, 0, MAX_COUNTED_IDS).await?;
        let is_partial = modules.len().max(event_owners.len()) >= MAX_COUNTED_IDS as usize;
        let count = async {
            let target = HistoryTarget::connect(&history).await?;
            let mut total = 0;
            for (rows, ids) in [(SAMPLES[0], &modules), (SAMPLES[1], &modules), (events, &event_owners)] {
                total += Database::History(&target)
                    .count(rows, ids, selection.before, MAX_COUNTED_ROWS - total)
                    .await?;
            }
            Ok::<u64, CommitError>(total)
        };
        let why = match timeout(COUNT_TIMEOUT, count).await {
            Ok(Ok(total)) if total == MAX_COUNTED_ROWS || !is_partial => return Ok(Some(total)),
            Ok(Ok(_)) => "too many modules are selected".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no result within {} s", COUNT_TIMEOUT.as_secs()),
        };
        tracing::warn!(why, "cannot count the archived rows of a purge");
        Ok(None)
    }

    /// Executes the history database's part of the manual purges. A failure of the history database is reported in
    /// `purged` and saved in `progress`.
    pub(super) async fn purge_archived(
        &self,
        w: &Writer,
        history: &HistorySettings,
        progress: &mut PurgeProgress,
        purged: &mut PurgeOutcome,
    ) -> Result<(), CommitError> {
        let before = progress.clone();
        let mut waiting = self.purge_requests().await?;
        // The main database goes first, because its rows could otherwise be archived after the purge.
        waiting.retain(|(number, selection)| {
            selection.includes_archived && *number > progress.archived_done && *number <= progress.done
        });
        let result = if waiting.is_empty() || !history.is_configured() {
            progress.archived_done = progress.done;
            Ok(())
        } else if history.hold.paused {
            Err(CommitError::NotCommitted(StoreError::History(
                "archiving is paused after a restore".to_owned(),
            )))
        } else if !history.enabled {
            // A restored copy of a cluster inherits the owner's UUID. Only enabling archiving checks who the owner is.
            Err(CommitError::NotCommitted(StoreError::History("archiving is off".to_owned())))
        } else {
            self.purge_history_database(history, waiting, progress, purged).await
        };
        let result = match result {
            Err(CommitError::NotCommitted(StoreError::History(why))) => {
                purged.history_problem = Some(why);
                Ok(())
            }
            result => result,
        };
        if result.is_ok() {
            progress.history_problem.clone_from(&purged.history_problem);
        }
        if *progress != before {
            self.save_purge_progress(w, progress).await?;
        }
        result
    }

    async fn purge_history_database(
        &self,
        history: &HistorySettings,
        requests: Vec<(u64, PurgeSelection)>,
        progress: &mut PurgeProgress,
        purged: &mut PurgeOutcome,
    ) -> Result<(), CommitError> {
        let deadline = Instant::now() + TIME_LIMIT;
        let target = HistoryTarget::connect(history).await?;
        let database = Database::History(&target);
        for (number, selection) in requests {
            let (events_sql, events) = selection.archived_events();
            let is_done = self.purge_samples(database, &selection, deadline, purged).await?
                && self.purge_rows(database, (events_sql, &[events]), &selection, deadline, purged).await?;
            if !is_done {
                purged.has_more = true;
                return Ok(());
            }
            progress.archived_done = number;
        }
        Ok(())
    }
}
