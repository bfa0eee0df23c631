//! The batch being built: its writes, and the acknowledgements to send once it is committed.

use super::sources::Receipt;
use crate::batch::BatchBuilder;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::time::Duration;
use tokio::time::Instant;

/// Number of values read from the spool at once, if that many are waiting. They share one duplicate lookup
/// and one commit.
const VALUES_PER_READ: usize = 4000;
/// Number of values in a regular batch.
pub(super) const BATCH_SIZE: usize = 1000;
/// A batch with fewer writes than this waits for more reports, if any are already spooled. Such batches are
/// common, because most of an agent's values do not change.
const LIGHT_BATCH_WRITES: usize = 400;
/// Maximum number of values in a batch that has few writes or is waiting for the writer.
const MAX_BATCH_SIZE: usize = 2 * VALUES_PER_READ;
/// Maximum number of events, alert states and notifications in a batch. Each costs the database many times as much as
/// a sample, and a transaction must stay short even if every value raises an alert.
const MAX_ALERT_ROWS: usize = 2_000;
/// Minimum interval between transactions that contain only check results.
const CHECK_BATCH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    pub(super) builder: BatchBuilder,
    pub(super) completions: Vec<SpoolCompletion>,
    pub(super) receipts: Vec<Receipt>,
    /// Whether the batch holds a suspected poison item, in which case nothing else may be added.
    pub(super) is_isolated: bool,
    /// Whether other work is waiting for this batch to be committed.
    pub(super) is_urgent: bool,
}

impl OpenBatch {
    pub(super) fn is_empty(&self) -> bool {
        self.builder.is_empty() && self.completions.is_empty() && self.receipts.is_empty()
    }

    /// Returns whether the batch is large enough for one transaction.
    pub(super) fn is_full(&self) -> bool {
        let heavy =
            self.builder.write_count() >= LIGHT_BATCH_WRITES && self.builder.value_count() >= BATCH_SIZE;
        heavy || !self.has_room() || self.completions.len() >= BATCH_SIZE
    }

    /// Returns how many values to read from the spool next. This leaves room for check results.
    pub(super) fn values_to_read(&self) -> usize {
        VALUES_PER_READ.saturating_sub(self.builder.value_count()).max(BATCH_SIZE)
    }

    /// Returns whether more results may be added while the writer is busy.
    pub(super) fn has_room(&self) -> bool {
        self.builder.value_count() < MAX_BATCH_SIZE
            && self.builder.alert_row_count() < MAX_ALERT_ROWS
            && !self.is_isolated
    }

    /// Returns whether the batch has few writes and may wait for more reports.
    pub(super) fn is_light(&self) -> bool {
        self.builder.write_count() < LIGHT_BATCH_WRITES
            && self.has_room()
            && self.completions.len() < BATCH_SIZE
            && !self.is_urgent
    }

    /// Returns when the batch may be submitted, given that the previous one was submitted at `last`. A batch
    /// with spooled reports is due as soon as the writer is idle.
    pub(super) fn due_at(&self, last: Instant) -> Instant {
        let is_immediate = self.is_urgent
            || self.is_isolated
            || !self.completions.is_empty()
            || self.builder.value_count() >= BATCH_SIZE;
        if is_immediate { last } else { last + CHECK_BATCH_INTERVAL }
    }
}

/// The action to take on a spool entry once its batch is committed.
#[derive(Clone, Debug)]
pub(super) enum SpoolCompletion {
    Done(Entry),
    /// The report was rejected. It is first copied to `bad/`, with this JSON reason.
    Rejected(Entry, String),
}

impl SpoolCompletion {
    pub(super) fn entry_key(&self) -> (u16, EntryId) {
        let (SpoolCompletion::Done(entry) | SpoolCompletion::Rejected(entry, _)) = self;
        (entry.shard, entry.id)
    }

    /// Marks the entries as done in the spool, blocking on disk I/O. An entry that remains after an error is
    /// skipped as a duplicate next time.
    pub(super) fn apply_all(completions: Vec<SpoolCompletion>, spool: &Spool) {
        let done: Vec<Entry> = completions
            .into_iter()
            .map(|(SpoolCompletion::Done(entry) | SpoolCompletion::Rejected(entry, _))| entry)
            .collect();
        if let Err(error) = spool.mark_all_done(&done) {
            tracing::warn!(%error, "cannot remove processed reports from the spool; they will be removed later");
        }
    }
}
