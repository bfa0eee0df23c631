//! Readings that do not stand yet: what waits, what is on its way, what has to go again. PURE.

use crate::Reading;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Readings of one delivery.
const DELIVERY: usize = 1_000;
/// Readings on their way at once.
const ON_THEIR_WAY: usize = 20_000;

/// Keeps the order of each module's readings through every interruption.
#[derive(Debug, Default)]
pub struct Backlog {
    /// In the order in which they came: each has a number.
    waiting: VecDeque<(u64, Reading)>,
    sent: BTreeMap<u64, Sent>,
    sent_readings: usize,
    came: u64,
    last: u64,
    /// Shards that the judge takes readings of.
    judged: BTreeSet<u16>,
}

/// A delivery, and the number of each of its readings.
#[derive(Debug)]
struct Sent {
    numbers: Vec<u64>,
    readings: Vec<Reading>,
}

impl Backlog {
    /// One more.
    pub fn push(&mut self, reading: Reading) {
        self.came += 1;
        self.waiting.push_back((self.came, reading));
    }

    /// All that does not stand yet.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.sent_readings
    }

    /// Everything stands.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Readings not sent yet.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The judge takes readings of these shards.
    pub fn judges(&mut self, shards: &[u16]) {
        self.judged.extend(shards);
    }

    /// The judge takes them no more.
    pub fn leaves(&mut self, shards: &[u16]) {
        shards.iter().for_each(|shard| {
            self.judged.remove(shard);
        });
    }

    /// Readings of one of these shards have not been sent yet.
    pub fn waits_for(&self, shards: &[u16]) -> bool {
        self.waiting.iter().any(|(_, reading)| shards.contains(&reading.shard()))
    }

    /// The next delivery, if there is anything that the judge takes.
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
        // Those of a shard that is not judged here keep their place before later ones.
        while let Some(reading) = rest.pop_back() {
            self.waiting.push_front(reading);
        }
        // A start or an outage must not keep its room for ever.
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

    /// This delivery stands; gives it back.
    pub fn taken(&mut self, number: u64) -> Vec<Reading> {
        let readings = self.sent.remove(&number).map(|sent| sent.readings).unwrap_or_default();
        self.sent_readings -= readings.len();
        readings
    }

    /// This delivery has to go again.
    pub fn back(&mut self, number: u64) {
        let Some(Sent { numbers, readings }) = self.sent.remove(&number) else { return };
        self.sent_readings -= readings.len();
        self.waiting.extend(numbers.into_iter().zip(readings));
        self.waiting.make_contiguous().sort_by_key(|(number, _)| *number);
    }

    /// The connection is over: all that is not acknowledged has to go again, to whoever judges next.
    pub fn lost(&mut self) {
        for Sent { numbers, readings } in std::mem::take(&mut self.sent).into_values() {
            self.waiting.extend(numbers.into_iter().zip(readings));
        }
        self.sent_readings = 0;
        self.waiting.make_contiguous().sort_by_key(|(number, _)| *number);
        self.judged.clear();
    }

    /// Gives back, in order, what does not stand yet and is not this judge's any more. What it has taken all the same
    /// counts once.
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
        assert_eq!(backlog.delivery(), None, "nobody judges yet");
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
        assert_eq!(backlog.len(), 7, "an answer of the old connection means nothing");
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
        // On its way to one who does not judge it any more.
        backlog.push(reading(7, 4));
        assert_eq!(slots(&backlog.take_back(|reading| reading.shard() == 8)), [1, 2, 3, 4]);
        assert_eq!((backlog.len(), backlog.taken(3).len(), backlog.len()), (2, 2, 0));
    }
}
