//! Tracks readings until they are committed: those that are queued, in flight or due for redelivery. Performs
//! no I/O.

use crate::Reading;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum number of readings per delivery.
const DELIVERY: usize = 1_000;
/// Number of in-flight readings at which no further delivery is started.
const ON_THEIR_WAY: usize = 20_000;

/// Queue of uncommitted readings. It preserves the order of each module's readings across disconnects and
/// redeliveries.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Unsent readings in arrival order, each with its sequence number.
    waiting: VecDeque<(u64, Reading)>,
    sent: BTreeMap<u64, Sent>,
    sent_readings: usize,
    came: u64,
    last: u64,
    /// Shards for which the data server accepts readings.
    judged: BTreeSet<u16>,
}

/// An in-flight delivery, with the sequence number of each reading.
#[derive(Debug)]
struct Sent {
    numbers: Vec<u64>,
    readings: Vec<Reading>,
}

impl Backlog {
    /// Appends a reading to the queue.
    pub fn push(&mut self, reading: Reading) {
        self.came += 1;
        self.waiting.push_back((self.came, reading));
    }

    /// Returns the number of uncommitted readings, both queued and in flight.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.sent_readings
    }

    /// Returns whether all readings have been committed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of readings that have not been sent yet.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Records that the data server accepts readings for these shards.
    pub fn judges(&mut self, shards: &[u16]) {
        self.judged.extend(shards);
    }

    /// Records that the data server no longer accepts readings for these shards.
    pub fn leaves(&mut self, shards: &[u16]) {
        shards.iter().for_each(|shard| {
            self.judged.remove(shard);
        });
    }

    /// Returns whether any of these shards has unsent readings.
    pub fn waits_for(&self, shards: &[u16]) -> bool {
        self.waiting.iter().any(|(_, reading)| shards.contains(&reading.shard()))
    }

    /// Starts the next delivery and returns its number and readings. Returns `None` if no queued reading
    /// belongs to an accepted shard, or if too many readings are in flight.
    pub fn delivery(&mut self) -> Option<(u64, &[Reading])> {
        if self.sent_readings >= ON_THEIR_WAY {
            return None;
        }
        let (mut numbers, mut readings) = (Vec::new(), Vec::new());
        let mut rest = VecDeque::new();
        while readings.len() < DELIVERY {
            let Some((number, reading)) = self.waiting.pop_front() else { break };
            if self.judged.contains(&reading.shard()) {
                numbers.push(number);
                readings.push(reading);
            } else {
                rest.push_back((number, reading));
            }
        }
        // Put the readings of unaccepted shards back at the front, so that they stay ahead of later ones.
        while let Some(reading) = rest.pop_back() {
            self.waiting.push_front(reading);
        }
        // Release the memory that the queue grew to during startup or an outage.
        if self.waiting.is_empty() {
            self.waiting.shrink_to(4 * DELIVERY);
        }
        if readings.is_empty() {
            return None;
        }
        self.last += 1;
        self.sent_readings += readings.len();
        let sent = self.sent.entry(self.last).or_insert(Sent { numbers, readings });
        Some((self.last, &sent.readings))
    }

    /// Removes a delivery that was committed, and returns its readings.
    pub fn taken(&mut self, number: u64) -> Vec<Reading> {
        let readings = self.sent.remove(&number).map(|sent| sent.readings).unwrap_or_default();
        self.sent_readings -= readings.len();
        readings
    }

    /// Requeues the readings of a delivery in their original order.
    pub fn back(&mut self, number: u64) {
        let Some(Sent { numbers, readings }) = self.sent.remove(&number) else { return };
        self.sent_readings -= readings.len();
        self.waiting.extend(numbers.into_iter().zip(readings));
        self.waiting.make_contiguous().sort_by_key(|(number, _)| *number);
    }

    /// Handles a lost connection by requeueing all unacknowledged readings for whichever data server accepts
    /// them next.
    pub fn lost(&mut self) {
        for Sent { numbers, readings } in std::mem::take(&mut self.sent).into_values() {
            self.waiting.extend(numbers.into_iter().zip(readings));
        }
        self.sent_readings = 0;
        self.waiting.make_contiguous().sort_by_key(|(number, _)| *number);
        self.judged.clear();
    }

    /// Removes and returns, in order, the uncommitted readings for which `is_owned` is false because this
    /// data server no longer owns them. If it commits some of them anyway, they are deduplicated.
    pub fn take_back(&mut self, is_his: impl Fn(&Reading) -> bool) -> Vec<Reading> {
        let mut goes = Vec::new();
        for sent in self.sent.values_mut() {
            let all = std::mem::take(&mut sent.numbers).into_iter().zip(std::mem::take(&mut sent.readings));
            for (number, reading) in all {
                if is_his(&reading) {
                    sent.numbers.push(number);
                    sent.readings.push(reading);
                } else {
                    self.sent_readings -= 1;
                    goes.push((number, reading));
                }
            }
        }
        let (stays, more): (VecDeque<_>, VecDeque<_>) =
            self.waiting.drain(..).partition(|(_, reading)| is_his(reading));
        self.waiting = stays;
        goes.extend(more);
        goes.sort_by_key(|(number, _)| *number);
        goes.into_iter().map(|(_, reading)| reading).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Checked;
    use elpis_monitor::ModuleId;

    fn reading(shard: u16, slot: i64) -> Reading {
        let (module, found) = (ModuleId(u32::from(shard)), Ok("1".to_owned()));
        Reading::Check(Checked { module, shard, slot, forced: false, found, note: String::new() })
    }

    #[test]
    fn nothing_is_lost_and_the_order_stays() {
        let mut backlog = Backlog::default();
        (1..=5).for_each(|slot| backlog.push(reading(7, slot)));
        backlog.push(reading(8, 1));
        assert_eq!(backlog.delivery(), None, "no shard is accepted yet");
        backlog.judges(&[7]);
        assert_eq!(backlog.delivery().map(|(number, readings)| (number, readings.len())), Some((1, 5)));
        assert_eq!(backlog.delivery(), None);
        backlog.push(reading(7, 6));
        assert_eq!(backlog.delivery().map(|(number, readings)| (number, readings.len())), Some((2, 1)));
        backlog.lost();
        backlog.judges(&[7, 8]);
        let (number, again) = backlog.delivery().unwrap();
        let wanted: Vec<Reading> =
            (1..=5).map(|slot| reading(7, slot)).chain([reading(8, 1), reading(7, 6)]).collect();
        assert_eq!((number, again), (3, &wanted[..]));
        backlog.taken(2);
        assert_eq!(backlog.len(), 7, "an acknowledgement from the old connection must be ignored");
        backlog.back(3);
        assert_eq!(backlog.take_back(|reading| reading.shard() == 8).len(), 6);
        assert_eq!(backlog.delivery().map(|(number, readings)| (number, readings.len())), Some((4, 1)));
        backlog.taken(4);
        assert!(backlog.is_empty());
    }

    #[test]
    fn what_comes_back_keeps_its_order_and_its_next_judge() {
        let mut backlog = Backlog::default();
        backlog.judges(&[7, 8]);
        for slot in 1..=2 {
            backlog.push(reading(7, slot));
            backlog.push(reading(8, slot));
            backlog.delivery().unwrap();
        }
        backlog.back(2);
        backlog.back(1);
        backlog.push(reading(7, 3));
        let slots = |readings: &[Reading]| -> Vec<i64> {
            let slot = |reading: &Reading| match reading {
                Reading::Check(checked) => checked.slot,
                Reading::Report(_) | Reading::Cluster(_) => 0,
            };
            readings.iter().map(slot).collect()
        };
        assert_eq!(backlog.delivery().map(|(_, readings)| slots(readings)), Some(vec![1, 1, 2, 2, 3]));
        // Some readings are in flight to a data server that no longer owns their shard.
        backlog.push(reading(7, 4));
        assert_eq!(slots(&backlog.take_back(|reading| reading.shard() == 8)), [1, 2, 3, 4]);
        assert_eq!((backlog.len(), backlog.taken(3).len(), backlog.len()), (2, 2, 0));
    }
}
