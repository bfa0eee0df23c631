//! Tracks readings until they are committed: those that are queued, in flight or due for redelivery. Performs
//! no I/O.

use crate::Reading;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum number of readings per delivery.
const MAX_DELIVERY_SIZE: usize = 1_000;
/// Number of in-flight readings at which no further delivery is started.
const MAX_IN_FLIGHT: usize = 20_000;

/// Queue of uncommitted readings. It preserves the order of each module's readings across disconnects and
/// redeliveries.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Unsent readings in arrival order, each with its sequence number.
    queued: VecDeque<(u64, Reading)>,
    in_flight: BTreeMap<u64, Delivery>,
    in_flight_readings: usize,
    /// The total [weight](Reading::weight) of all readings.
    weight: usize,
    last_sequence: u64,
    last_delivery: u64,
    /// Shards for which the data server accepts readings.
    accepted_shards: BTreeSet<u16>,
}

/// An in-flight delivery, with the sequence number of each reading.
#[derive(Debug)]
struct Delivery {
    sequences: Vec<u64>,
    readings: Vec<Reading>,
}

impl Backlog {
    /// Appends a reading to the queue.
    pub fn push(&mut self, reading: Reading) {
        self.last_sequence += 1;
        self.weight += reading.weight();
        self.queued.push_back((self.last_sequence, reading));
    }

    /// Returns the number of uncommitted readings, both queued and in flight. One with many values counts as several.
    pub fn len(&self) -> usize {
        self.weight
    }

    /// Returns whether all readings have been committed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of readings that have not been sent yet.
    pub fn queued(&self) -> usize {
        self.queued.len()
    }

    /// Records that the data server accepts readings for these shards.
    pub fn add_shards(&mut self, shards: &[u16]) {
        self.accepted_shards.extend(shards);
    }

    /// Records that the data server no longer accepts readings for these shards.
    pub fn remove_shards(&mut self, shards: &[u16]) {
        shards.iter().for_each(|shard| {
            self.accepted_shards.remove(shard);
        });
    }

    /// Returns whether any of these shards has unsent readings.
    pub fn has_queued(&self, shards: &BTreeSet<u16>) -> bool {
        self.queued.iter().any(|(_, reading)| shards.contains(&reading.shard()))
    }

    /// Starts the next delivery and returns its number and readings. Returns `None` if no queued reading
    /// belongs to an accepted shard, or if too many readings are in flight.
    pub fn next_delivery(&mut self) -> Option<(u64, &[Reading])> {
        if self.in_flight_readings >= MAX_IN_FLIGHT {
            return None;
        }
        let (mut sequences, mut readings) = (Vec::new(), Vec::new());
        let (mut skipped, mut weight) = (VecDeque::new(), 0);
        while weight < MAX_DELIVERY_SIZE {
            let Some((number, reading)) = self.queued.pop_front() else { break };
            if self.accepted_shards.contains(&reading.shard()) {
                weight += reading.weight();
                sequences.push(number);
                readings.push(reading);
            } else {
                skipped.push_back((number, reading));
            }
        }
        // Put the readings of unaccepted shards back at the front, so that they stay ahead of later ones.
        while let Some(reading) = skipped.pop_back() {
            self.queued.push_front(reading);
        }
        // Release the memory that the queue grew to during startup or an outage.
        if self.queued.is_empty() {
            self.queued.shrink_to(4 * MAX_DELIVERY_SIZE);
        }
        if readings.is_empty() {
            return None;
        }
        self.last_delivery += 1;
        self.in_flight_readings += readings.len();
        let sent = self.in_flight.entry(self.last_delivery).or_insert(Delivery { sequences, readings });
        Some((self.last_delivery, &sent.readings))
    }

    /// Removes a delivery that was committed, and returns its readings.
    pub fn ack(&mut self, number: u64) -> Vec<Reading> {
        let readings = self.in_flight.remove(&number).map(|sent| sent.readings).unwrap_or_default();
        self.in_flight_readings -= readings.len();
        self.weight -= readings.iter().map(Reading::weight).sum::<usize>();
        readings
    }

    /// Requeues the readings of a delivery in their original order.
    pub fn requeue(&mut self, number: u64) {
        let Some(Delivery { sequences, readings }) = self.in_flight.remove(&number) else { return };
        self.in_flight_readings -= readings.len();
        self.queued.extend(sequences.into_iter().zip(readings));
        self.queued.make_contiguous().sort_by_key(|(number, _)| *number);
    }

    /// Handles a lost connection by requeueing all unacknowledged readings for whichever data server accepts
    /// them next.
    pub fn requeue_all(&mut self) {
        for Delivery { sequences, readings } in std::mem::take(&mut self.in_flight).into_values() {
            self.queued.extend(sequences.into_iter().zip(readings));
        }
        self.in_flight_readings = 0;
        self.queued.make_contiguous().sort_by_key(|(number, _)| *number);
        self.accepted_shards.clear();
    }

    /// Removes and returns, in order, the uncommitted readings for which `is_owned` is false because this
    /// data server no longer owns them. If it commits some of them anyway, they are deduplicated.
    pub fn extract_unowned(&mut self, is_owned: impl Fn(&Reading) -> bool) -> Vec<Reading> {
        let mut extracted = Vec::new();
        for sent in self.in_flight.values_mut() {
            let all = std::mem::take(&mut sent.sequences).into_iter().zip(std::mem::take(&mut sent.readings));
            for (number, reading) in all {
                if is_owned(&reading) {
                    sent.sequences.push(number);
                    sent.readings.push(reading);
                } else {
                    self.in_flight_readings -= 1;
                    extracted.push((number, reading));
                }
            }
        }
        let (owned, unowned): (VecDeque<_>, VecDeque<_>) =
            self.queued.drain(..).partition(|(_, reading)| is_owned(reading));
        self.queued = owned;
        extracted.extend(unowned);
        self.weight -= extracted.iter().map(|(_, reading)| reading.weight()).sum::<usize>();
        extracted.sort_by_key(|(number, _)| *number);
        extracted.into_iter().map(|(_, reading)| reading).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckResult;
    use elpis_monitor::ModuleId;

    fn reading(shard: u16, slot: i64) -> Reading {
        let (module, found) = (ModuleId(u32::from(shard)), Ok("1".to_owned()));
        Reading::Check(CheckResult { module, shard, slot, forced: false, found, note: String::new() })
    }

    #[test]
    fn preserves_readings_and_order_across_reconnects() {
        let mut backlog = Backlog::default();
        (1..=5).for_each(|slot| backlog.push(reading(7, slot)));
        backlog.push(reading(8, 1));
        assert_eq!(backlog.next_delivery(), None, "no shard is accepted yet");
        backlog.add_shards(&[7]);
        assert_eq!(backlog.next_delivery().map(|(number, readings)| (number, readings.len())), Some((1, 5)));
        assert_eq!(backlog.next_delivery(), None);
        backlog.push(reading(7, 6));
        assert_eq!(backlog.next_delivery().map(|(number, readings)| (number, readings.len())), Some((2, 1)));
        backlog.requeue_all();
        backlog.add_shards(&[7, 8]);
        let (number, redelivered) = backlog.next_delivery().unwrap();
        let expected: Vec<Reading> =
            (1..=5).map(|slot| reading(7, slot)).chain([reading(8, 1), reading(7, 6)]).collect();
        assert_eq!((number, redelivered), (3, &expected[..]));
        backlog.ack(2);
        assert_eq!(backlog.len(), 7, "an acknowledgement from the old connection must be ignored");
        backlog.requeue(3);
        assert_eq!(backlog.extract_unowned(|reading| reading.shard() == 8).len(), 6);
        assert_eq!(backlog.next_delivery().map(|(number, readings)| (number, readings.len())), Some((4, 1)));
        backlog.ack(4);
        assert!(backlog.is_empty());
    }

    #[test]
    fn requeued_and_extracted_readings_keep_their_order() {
        let mut backlog = Backlog::default();
        backlog.add_shards(&[7, 8]);
        for slot in 1..=2 {
            backlog.push(reading(7, slot));
            backlog.push(reading(8, slot));
            backlog.next_delivery().unwrap();
        }
        backlog.requeue(2);
        backlog.requeue(1);
        backlog.push(reading(7, 3));
        let slots = |readings: &[Reading]| -> Vec<i64> {
            readings.iter().map(|reading| reading.check_result().unwrap().slot).collect()
        };
        assert_eq!(backlog.next_delivery().map(|(_, readings)| slots(readings)), Some(vec![1, 1, 2, 2, 3]));
        // Some readings are in flight to a data server that no longer owns their shard.
        backlog.push(reading(7, 4));
        assert_eq!(slots(&backlog.extract_unowned(|reading| reading.shard() == 8)), [1, 2, 3, 4]);
        assert_eq!((backlog.len(), backlog.ack(3).len(), backlog.len()), (2, 2, 0));
    }
}
