//! The batch being built: its writes, and the acknowledgements to send once it is committed.

use super::sources::Receipt;
use crate::batch::BatchBuilder;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::time::Duration;
use tokio::time::Instant;

/// Number of values in a full batch. As many are read from the spool at once, and share one duplicate lookup.
const FULL_BATCH_VALUES: usize = 4000;
/// Smallest number of values to ask the spool for.
const MIN_VALUES_PER_READ: usize = 1000;
/// Number of reports in a full batch.
pub(super) const FULL_BATCH_REPORTS: usize = 1000;
/// A batch with fewer writes than this waits for more reports, if any are already spooled. Such batches are
/// common, because most of an agent's values do not change.
const LIGHT_BATCH_WRITES: usize = 400;
/// Maximum number of values in a batch that has few writes or is waiting for the writer.
const MAX_BATCH_SIZE: usize = 2 * FULL_BATCH_VALUES;
/// Maximum number of events, alert states and notifications in a batch. Each costs the database many times as much as
/// a sample, and a transaction must stay short even if every value raises an alert.
const MAX_ALERT_ROWS: usize = 2_000;
/// The interval between transactions with results that an operator or a failover is waiting for.
const AWAITED_DELAY: Duration = Duration::from_millis(100);
/// The interval between transactions, unless everything in a batch may wait longer.
const SHORT_DELAY: Duration = Duration::from_millis(250);
/// The interval between transactions of a steady load. On three nodes, each costs as much as several hundred values.
const LONG_DELAY: Duration = Duration::from_secs(1);
/// The share of its check's interval for which a result may wait. If its node fails meanwhile, the run is repeated.
const DELAYS_PER_INTERVAL: u32 = 10;

#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    pub(super) builder: BatchBuilder,
    pub(super) completions: Vec<SpoolCompletion>,
    pub(super) receipts: Vec<Receipt>,
    /// Whether the batch holds a suspected poison item, in which case nothing else may be added.
    pub(super) is_isolated: bool,
    /// Whether the lane cannot continue until this batch is submitted or committed.
    pub(super) is_urgent: bool,
    /// The shortest delay that any of the batch's reports and results allows.
    max_delay: Option<Duration>,
    /// When a spooled report was last added to others.
    last_report_at: Option<Instant>,
}

impl OpenBatch {
    pub(super) fn is_empty(&self) -> bool {
        self.builder.is_empty() && self.completions.is_empty() && self.receipts.is_empty()
    }

    /// Adds the action for a spool entry. The report is safe on disk, so it may wait.
    pub(super) fn add_completion(&mut self, completion: SpoolCompletion, now: Instant) {
        self.last_report_at = (!self.completions.is_empty()).then_some(now);
        self.completions.push(completion);
        self.limit_delay(LONG_DELAY);
    }

    /// Keeps the batch's delay short, because other work is waiting for it.
    pub(super) fn commit_soon(&mut self) {
        self.limit_delay(SHORT_DELAY);
    }

    /// Limits the batch's delay to what a result of a check with this interval allows.
    pub(super) fn limit_delay_for_check(&mut self, interval_s: u32, is_awaited: bool) {
        let share = Duration::from_secs(interval_s.into()) / DELAYS_PER_INTERVAL;
        self.limit_delay(if is_awaited { AWAITED_DELAY } else { share.clamp(SHORT_DELAY, LONG_DELAY) });
    }

    fn limit_delay(&mut self, delay: Duration) {
        self.max_delay = Some(self.max_delay.map_or(delay, |known| known.min(delay)));
    }

    /// Returns whether the batch is large enough for one transaction.
    pub(super) fn is_full(&self) -> bool {
        let heavy = self.builder.write_count() >= LIGHT_BATCH_WRITES
            && self.builder.value_count() >= FULL_BATCH_VALUES;
        heavy || !self.has_room() || self.completions.len() >= FULL_BATCH_REPORTS
    }

    /// Returns how many values to read from the spool next. This leaves room for check results.
    pub(super) fn values_to_read(&self) -> usize {
        FULL_BATCH_VALUES.saturating_sub(self.builder.value_count()).max(MIN_VALUES_PER_READ)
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
            && self.completions.len() < FULL_BATCH_REPORTS
            && !self.is_urgent
    }

    /// Returns when the batch may be submitted, given that the previous one was submitted at `last`. Only values
    /// that change no status wait long, and reports only for as long as further ones arrive.
    pub(super) fn due_at(&self, last: Instant) -> Instant {
        let (has_reports, has_changes) = (!self.completions.is_empty(), self.builder.has_status_changes());
        if self.is_urgent || self.is_full() || (has_reports && has_changes) {
            return last;
        }
        let delay = self.max_delay.unwrap_or(SHORT_DELAY);
        let latest = last + if has_changes { delay.min(SHORT_DELAY) } else { delay };
        if has_reports { latest.min(self.last_report_at.unwrap_or(last) + SHORT_DELAY) } else { latest }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::evaluation::error_event;
    use elpis_tentacle::spool::Limits;

    fn completion() -> SpoolCompletion {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Limits::default()).unwrap();
        SpoolCompletion::Done(spool.entry(7, EntryId { receive_ms: 1, receiver: 1, sequence: 1 }))
    }

    #[test]
    fn reports_wait_up_to_a_second_while_others_follow() {
        let (mut batch, last) = (OpenBatch::default(), Instant::now());
        for (added_ms, due_ms) in [(100, 250), (200, 450), (400, 650), (600, 850), (800, 1000), (990, 1000)] {
            batch.add_completion(completion(), last + Duration::from_millis(added_ms));
            assert_eq!((batch.due_at(last) - last).as_millis(), due_ms, "after {added_ms} ms");
        }
        batch.builder.add_event(error_event(None, None, "", "failed", 1));
        assert_eq!(batch.due_at(last), last);
    }

    #[test]
    fn results_wait_for_a_tenth_of_the_shortest_interval() {
        let (mut batch, last) = (OpenBatch::default(), Instant::now());
        assert_eq!(batch.due_at(last), last + SHORT_DELAY);
        for (interval_s, due_ms) in [(300, 1000), (5, 500), (60, 500), (1, 250)] {
            batch.limit_delay_for_check(interval_s, false);
            assert_eq!((batch.due_at(last) - last).as_millis(), due_ms, "with {interval_s} s");
        }
    }

    #[test]
    fn awaited_results_and_events_do_not_wait_long() {
        let (mut forced, mut failed, last) = (OpenBatch::default(), OpenBatch::default(), Instant::now());
        forced.limit_delay_for_check(300, true);
        failed.limit_delay_for_check(300, false);
        failed.builder.add_event(error_event(None, None, "", "failed", 1));
        assert_eq!([forced.due_at(last), failed.due_at(last)], [last + AWAITED_DELAY, last + SHORT_DELAY]);
    }
}
