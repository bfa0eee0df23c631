//! Which reports count already: recorded ones, and those of batches that are not written yet. Pure.

use super::parsed::Key;
use std::collections::HashMap;

/// Times are those of receipt, Unix seconds.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// What the database answered for the reports that wait.
    recorded: HashMap<[u8; 32], i64>,
    /// Reports taken in since the last question.
    pending: HashMap<[u8; 32], i64>,
    /// Of these, what is committed: the next question answers for them.
    stood: Vec<([u8; 32], Option<i64>)>,
    /// The same of the question that is under way.
    answered: Vec<([u8; 32], Option<i64>)>,
}

impl Known {
    /// The database is about to be asked: what stands by now is in its answer.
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

    /// It counts already. Within `retry_s` the same content again is a retry, later the next report of an agent whose
    /// values stand still.
    pub(super) fn holds(&self, key: &Key, received: i64, retry_s: i64) -> bool {
        let at = |key: &[u8; 32]| self.recorded.get(key).copied().max(self.pending.get(key).copied());
        let again = |same: &[u8; 32]| at(same).is_some_and(|at| (received - at).abs() <= retry_s);
        at(&key.own).is_some() || key.content.as_ref().is_some_and(again)
    }

    /// It is in the open batch.
    pub(super) fn begin(&mut self, key: &Key, received: i64) {
        self.pending.extend(key.all().map(|key| (key, received)));
    }

    /// A batch stands.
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
        // Asked before it stood: the answer cannot know it.
        known.ask();
        known.stands(&[[1; 32]], &[([2; 32], 100)]);
        known.answer(HashMap::new());
        assert!(known.holds(&key, 100, 30));
        known.ask();
        known.answer([([1; 32], 100)].into());
        assert!(known.holds(&key, 100, 30) && !known.holds(&again, 100, 30));
    }
}
