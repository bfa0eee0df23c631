//! The batch being built: its writes, and the acknowledgements to send once it is committed.

use super::sources::Receipt;
use crate::batch::Pack;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::time::Duration;
use tokio::time::Instant;

/// Number of values read from the spool at once, if that many are waiting. They share one duplicate lookup
/// and one commit.
const READ: usize = 4000;
/// Number of values in a regular batch.
pub(super) const BATCH: usize = 1000;
/// A batch with fewer writes than this waits for more reports, if any are already spooled. Such batches are
/// common, because most of an agent's values do not change.
const LIGHT: usize = 400;
/// Maximum number of values in a batch that has few writes or is waiting for the writer.
const BATCH_MAX: usize = 2 * READ;
/// Minimum interval between transactions that contain only check results.
const GATHER: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Open {
    pub(super) pack: Pack,
    pub(super) finish: Vec<Finish>,
    pub(super) receipts: Vec<Receipt>,
    /// Whether the batch holds a suspected poison item, in which case nothing else may be added.
    pub(super) is_alone: bool,
    /// Whether other work is waiting for this batch to be committed.
    pub(super) hurries: bool,
}

impl Open {
    pub(super) fn is_empty(&self) -> bool {
        self.pack.is_empty() && self.finish.is_empty() && self.receipts.is_empty()
    }

    /// Returns whether the batch is large enough for one transaction.
    pub(super) fn is_full(&self) -> bool {
        let heavy = self.pack.writes() >= LIGHT && self.pack.values() >= BATCH;
        heavy || !self.has_room() || self.finish.len() >= BATCH
    }

    /// Returns how many values to read from the spool next. This leaves room for check results, because
    /// unknown detection pauses while the batch has no room.
    pub(super) fn to_read(&self) -> usize {
        READ.saturating_sub(self.pack.values()).max(BATCH)
    }

    /// Returns whether more results may be added while the writer is busy.
    pub(super) fn has_room(&self) -> bool {
        let alerts = self.pack.alerts.messages.len() + self.pack.alerts.watches.len();
        self.pack.values().max(alerts) < BATCH_MAX && !self.is_alone
    }

    /// Returns whether the batch has few writes and may wait for more reports.
    pub(super) fn is_light(&self) -> bool {
        self.pack.writes() < LIGHT && self.has_room() && self.finish.len() < BATCH && !self.hurries
    }

    /// Returns when the batch may be submitted, given that the previous one was submitted at `last`. A batch
    /// with spooled reports is due as soon as the writer is idle.
    pub(super) fn due_at(&self, last: Instant) -> Instant {
        let at_once = self.hurries || self.is_alone || !self.finish.is_empty() || self.pack.values() >= BATCH;
        if at_once { last } else { last + GATHER }
    }
}

/// The action to take on a spool entry once its batch is committed.
#[derive(Clone, Debug)]
pub(super) enum Finish {
    Done(Entry),
    /// The report was rejected. It is first copied to `bad/`, with this JSON reason.
    Bad(Entry, String),
}

impl Finish {
    pub(super) fn place(&self) -> (u16, EntryId) {
        let (Finish::Done(entry) | Finish::Bad(entry, _)) = self;
        (entry.shard, entry.id)
    }

    /// Marks the entries as done in the spool, blocking on disk I/O. An entry that remains after an error is
    /// skipped as a duplicate next time.
    pub(super) fn apply_all(finish: Vec<Finish>, spool: &Spool) {
        let done: Vec<Entry> =
            finish.into_iter().map(|(Finish::Done(entry) | Finish::Bad(entry, _))| entry).collect();
        if let Err(error) = spool.done_all(&done) {
            tracing::warn!(%error, "cannot remove processed reports from the spool; they will be removed later");
        }
    }
}
