//! Detects duplicate reports, among both committed reports and those in uncommitted batches. No I/O.

use super::incoming::Key;
use std::collections::HashMap;

/// The keys of processed reports, each with its receive time in Unix seconds.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The result of the last database lookup for the queued reports.
    recorded: HashMap<[u8; 32], i64>,
    /// Keys that were added to a batch and are not yet covered by a lookup.
    pending: HashMap<[u8; 32], i64>,
    /// Pending keys that have been committed, so the next lookup will cover them.
    stood: Vec<([u8; 32], Option<i64>)>,
    /// Pending keys that the lookup in progress covers.
    answered: Vec<([u8; 32], Option<i64>)>,
}

impl Known {
    /// Marks the start of a database lookup, whose result will include everything committed so far.
    pub(super) fn ask(&mut self) {
        self.answered = std::mem::take(&mut self.stood);
    }

    pub(super) fn answer(&mut self, recorded: HashMap<[u8; 32], i64>) {
        self.recorded = recorded;
        for (key, at) in self.answered.drain(..) {
            if at.is_none_or(|at| self.pending.get(&key) == Some(&at)) {
                self.pending.remove(&key);
            }
        }
    }

    /// Returns whether the report has already been processed. Identical content counts as a retry within
    /// `retry_s`. After that, it is the next report of an agent whose values have not changed.
    pub(super) fn holds(&self, key: &Key, received: i64, retry_s: i64) -> bool {
        let at = |key: &[u8; 32]| self.recorded.get(key).copied().max(self.pending.get(key).copied());
        let again = |same: &[u8; 32]| at(same).is_some_and(|at| (received - at).abs() <= retry_s);
        at(&key.own).is_some() || key.content.as_ref().is_some_and(again)
    }

    /// Records that a report was added to the open batch.
    pub(super) fn begin(&mut self, key: &Key, received: i64) {
        self.pending.extend(key.all().map(|key| (key, received)));
    }

    /// Records that a batch was committed.
    pub(super) fn stands(&mut self, reports: &[[u8; 32]], repeats: &[([u8; 32], i64)]) {
        self.stood.extend(reports.iter().map(|key| (*key, None)));
        self.stood.extend(repeats.iter().map(|(key, at)| (*key, Some(*at))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_counts_once_before_and_after_its_batch_stands() {
        let mut known = Known::default();
        let key = Key { own: [1; 32], content: Some([2; 32]) };
        assert!(!known.holds(&key, 100, 30));
        known.begin(&key, 100);
        assert!(known.holds(&key, 100, 30));
        let again = Key { own: [3; 32], content: Some([2; 32]) };
        assert!(known.holds(&again, 130, 30) && !known.holds(&again, 131, 30));
        // The lookup starts before the commit, so its result cannot include the report.
        known.ask();
        known.stands(&[[1; 32]], &[([2; 32], 100)]);
        known.answer(HashMap::new());
        assert!(known.holds(&key, 100, 30));
        known.ask();
        known.answer([([1; 32], 100)].into());
        assert!(known.holds(&key, 100, 30) && !known.holds(&again, 100, 30));
    }
}
