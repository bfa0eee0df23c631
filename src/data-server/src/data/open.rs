//! The batch that is open: what it writes, and whom it answers once it stands.

use super::sources::Receipt;
use crate::pack::Pack;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::time::Duration;
use tokio::time::Instant;

/// Values of files that are read at once, if so many wait: they share one question for their keys, and one commit.
const READ: usize = 4000;
/// Values that make a batch.
pub(super) const BATCH: usize = 1000;
/// A batch that writes less waits for more files, if they are there already: most values of an agent do not change.
const LIGHT: usize = 400;
/// Values of a batch that writes little, and of one that waits for the writer.
const BATCH_MAX: usize = 2 * READ;
/// Results of checks alone begin a transaction this often at most.
const GATHER: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Open {
    pub(super) pack: Pack,
    pub(super) finish: Vec<Finish>,
    pub(super) receipts: Vec<Receipt>,
    /// It holds something that the database may refuse: nothing else may come in.
    pub(super) is_alone: bool,
    /// Something waits until it stands.
    pub(super) hurries: bool,
}

impl Open {
    pub(super) fn is_empty(&self) -> bool {
        self.pack.is_empty() && self.finish.is_empty() && self.receipts.is_empty()
    }

    /// Enough for one transaction.
    pub(super) fn is_full(&self) -> bool {
        let heavy = self.pack.writes() >= LIGHT && self.pack.values() >= BATCH;
        heavy || !self.has_room() || self.finish.len() >= BATCH
    }

    /// Values of files to read next. They leave room for results: while there is none, nobody is taken for silent.
    pub(super) fn to_read(&self) -> usize {
        READ.saturating_sub(self.pack.values()).max(BATCH)
    }

    /// Results may still come in while the writer is busy.
    pub(super) fn has_room(&self) -> bool {
        let alerts = self.pack.alerts.messages.len() + self.pack.alerts.watches.len();
        self.pack.values().max(alerts) < BATCH_MAX && !self.is_alone
    }

    /// It writes little, and more files may join it.
    pub(super) fn is_light(&self) -> bool {
        self.pack.writes() < LIGHT && self.has_room() && self.finish.len() < BATCH && !self.hurries
    }

    /// When it may go; the last one went at `last`. Files go as soon as the writer is free.
    pub(super) fn due_at(&self, last: Instant) -> Instant {
        let at_once = self.hurries || self.is_alone || !self.finish.is_empty() || self.pack.values() >= BATCH;
        if at_once { last } else { last + GATHER }
    }
}

/// What happens to a file once its batch stands.
#[derive(Clone, Debug)]
pub(super) enum Finish {
    Done(Entry),
    /// A copy goes to `bad/` first, with this reason as JSON.
    Bad(Entry, String),
}

impl Finish {
    pub(super) fn place(&self) -> (u16, EntryId) {
        let (Finish::Done(entry) | Finish::Bad(entry, _)) = self;
        (entry.shard, entry.id)
    }

    /// Blocks on the disk. A file that stays is known, and skipped next time.
    pub(super) fn apply_all(finish: Vec<Finish>, spool: &Spool) {
        let done: Vec<Entry> =
            finish.into_iter().map(|(Finish::Done(entry) | Finish::Bad(entry, _))| entry).collect();
        if let Err(error) = spool.done_all(&done) {
            tracing::warn!(%error, "processed files stay in the spool for a while");
        }
    }
}
