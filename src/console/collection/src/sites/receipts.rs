//! Tracks which of a poller's messages are committed. Their results go to several data servers, each of which acknowledges
//! its own deliveries. Performs no I/O.

use elpis_monitor::ModuleId;
use elpis_source_api::Reading;
use elpis_source_api::poller::WINDOW_BYTES;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

/// Maximum number of results in one message.
pub(super) const MAX_RESULTS: usize = 10_000;
pub(super) const TOO_MANY_RESULTS: &str = "it has sent more results at once than allowed";

#[derive(Debug, Default)]
pub(super) struct Receipts {
    /// The number of uncommitted results of each message, its size and its arrival.
    messages: HashMap<u64, (usize, usize, Instant)>,
    /// The messages that have each module and slot. A report has module 0 and its hash.
    by_result: HashMap<(ModuleId, i64), VecDeque<u64>>,
    bytes: usize,
}

fn keys(readings: &[Reading]) -> impl Iterator<Item = (ModuleId, i64)> {
    readings.iter().filter_map(|reading| match reading {
        Reading::File(file) => {
            Some((ModuleId(0), BuildHasherDefault::<DefaultHasher>::default().hash_one(file).cast_signed()))
        }
        other => other.check_result().map(|result| (result.module, result.slot)),
    })
}

impl Receipts {
    /// Adds a message with at least one result. Fails with the reason if the poller may not send it.
    pub(super) fn add(
        &mut self,
        number: u64,
        bytes: usize,
        readings: &[Reading],
    ) -> Result<(), &'static str> {
        if self.bytes >= WINDOW_BYTES {
            return Err(TOO_MANY_RESULTS);
        }
        let Entry::Vacant(message) = self.messages.entry(number) else {
            return Err("it has used the number of a message twice");
        };
        message.insert((keys(readings).count(), bytes, Instant::now()));
        self.bytes += bytes;
        keys(readings).for_each(|key| self.by_result.entry(key).or_default().push_back(number));
        Ok(())
    }

    /// Returns for how long the oldest message has waited.
    pub(super) fn longest_wait(&self) -> Duration {
        self.messages.values().map(|(.., arrived)| arrived.elapsed()).max().unwrap_or_default()
    }

    /// Records that results are committed, and returns the messages that are now complete.
    pub(super) fn commit(&mut self, readings: &[Reading]) -> Vec<u64> {
        keys(readings).filter_map(|key| self.commit_one(key)).collect()
    }

    fn commit_one(&mut self, key: (ModuleId, i64)) -> Option<u64> {
        let numbers = self.by_result.get_mut(&key)?;
        let number = numbers.pop_front()?;
        if numbers.is_empty() {
            self.by_result.remove(&key);
        }
        let (remaining, bytes, _) = self.messages.get_mut(&number)?;
        *remaining -= 1;
        if *remaining > 0 {
            return None;
        }
        self.bytes -= *bytes;
        self.messages.remove(&number).map(|_| number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_source_api::CheckResult;

    fn results(modules: &[u32]) -> Vec<Reading> {
        let result = |module: &u32| {
            let (module, found, note) = (ModuleId(*module), Ok(String::new()), String::new());
            Reading::Check(CheckResult { module, shard: 0, slot: 1, forced: false, found, note })
        };
        modules.iter().map(result).collect()
    }

    #[test]
    fn a_message_is_complete_with_its_last_result_and_then_frees_the_window() {
        let mut receipts = Receipts::default();
        receipts.add(1, 10, &results(&[1, 2])).unwrap();
        assert!(receipts.add(1, 10, &results(&[4])).is_err());
        receipts.add(2, WINDOW_BYTES, &results(&[2, 3])).unwrap();
        assert!(receipts.add(3, 10, &results(&[4])).is_err());
        assert!(receipts.commit(&results(&[3, 2])).is_empty());
        assert_eq!(receipts.commit(&results(&[2, 1])), [2, 1]);
        assert!(receipts.add(3, 10, &results(&[4])).is_ok());
    }
}
