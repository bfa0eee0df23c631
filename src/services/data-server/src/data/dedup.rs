//! Detects duplicate reports, among both committed reports and those in uncommitted batches. No I/O.

use super::report_keys::ReportKeys;
use std::collections::HashMap;

/// The keys of processed reports, each with its receive time in Unix seconds.
#[derive(Debug, Default)]
pub(super) struct Deduplicator {
    /// The result of the last database lookup for the queued reports.
    stored: HashMap<[u8; 32], i64>,
    /// Keys that were added to a batch and are not yet covered by a lookup.
    pending: HashMap<[u8; 32], i64>,
    /// Pending keys that have been committed, so the next lookup will cover them.
    committed: Vec<([u8; 32], Option<i64>)>,
    /// Pending keys that the lookup in progress covers.
    covered_by_lookup: Vec<([u8; 32], Option<i64>)>,
    /// Whether new keys are stored in their ordered form, according to the last lookup.
    pub(super) stores_ordered_keys: bool,
}

impl Deduplicator {
    /// Marks the start of a database lookup, whose result will include everything committed so far.
    pub(super) fn begin_lookup(&mut self) {
        self.covered_by_lookup = std::mem::take(&mut self.committed);
    }

    pub(super) fn finish_lookup(&mut self, stored: HashMap<[u8; 32], i64>) {
        self.stored = stored;
        for (key, at) in self.covered_by_lookup.drain(..) {
            if at.is_none_or(|at| self.pending.get(&key) == Some(&at)) {
                self.pending.remove(&key);
            }
        }
    }

    /// Returns whether the report has already been processed. Identical content counts as a retry within
    /// `retry_s`. After that, it is the next report of an agent whose values have not changed.
    pub(super) fn is_duplicate(&self, key: &ReportKeys, received: i64, retry_s: i64) -> bool {
        let received_at = |key: &[u8; 32]| self.stored.get(key).copied().max(self.pending.get(key).copied());
        let is_retry = |same: &[u8; 32]| {
            received_at(same).is_some_and(|received_at| (received - received_at).abs() <= retry_s)
        };
        received_at(&key.unique).is_some() || key.content.as_ref().is_some_and(is_retry)
    }

    /// Records that a report was added to the open batch.
    pub(super) fn add_pending(&mut self, key: &ReportKeys, received: i64) {
        self.pending.extend(key.all().map(|key| (key, received)));
    }

    /// Records that a batch was committed.
    pub(super) fn mark_committed(&mut self, reports: &[[u8; 32]], content_keys: &[([u8; 32], i64)]) {
        self.committed.extend(reports.iter().map(|key| (*key, None)));
        self.committed.extend(content_keys.iter().map(|(key, at)| (*key, Some(*at))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_duplicates_before_and_after_commit() {
        let mut dedup = Deduplicator::default();
        let key = ReportKeys { content: Some([2; 32]), ..ReportKeys::new([1; 32], None) };
        assert!(!dedup.is_duplicate(&key, 100, 30));
        dedup.add_pending(&key, 100);
        assert!(dedup.is_duplicate(&key, 100, 30));
        let retry = ReportKeys { content: Some([2; 32]), ..ReportKeys::new([3; 32], None) };
        assert!(dedup.is_duplicate(&retry, 130, 30) && !dedup.is_duplicate(&retry, 131, 30));
        // The lookup starts before the commit, so its result cannot include the report.
        dedup.begin_lookup();
        dedup.mark_committed(&[[1; 32]], &[([2; 32], 100)]);
        dedup.finish_lookup(HashMap::new());
        assert!(dedup.is_duplicate(&key, 100, 30));
        dedup.begin_lookup();
        dedup.finish_lookup([([1; 32], 100)].into());
        assert!(dedup.is_duplicate(&key, 100, 30) && !dedup.is_duplicate(&retry, 100, 30));
    }
}
