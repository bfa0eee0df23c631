//! A queue of bounded size that is fair to its sources. Performs no I/O.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::net::IpAddr;

/// Items of one source, oldest first, each with its size.
struct Lane<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
}

/// Serves its sources in turn, and each source's items in order. When it is full, the source that occupies the most
/// space loses its newest items.
pub(crate) struct FairQueue<T> {
    capacity_bytes: usize,
    bytes: usize,
    lanes: HashMap<IpAddr, Lane<T>>,
    /// The lanes by size and by address, to find the largest one and the next one without a scan.
    by_size: BTreeSet<(usize, IpAddr)>,
    by_address: BTreeSet<IpAddr>,
    last_served: Option<IpAddr>,
}

impl<T> FairQueue<T> {
    pub(crate) fn new(capacity_bytes: usize) -> FairQueue<T> {
        FairQueue {
            capacity_bytes,
            bytes: 0,
            lanes: HashMap::new(),
            by_size: BTreeSet::new(),
            by_address: BTreeSet::new(),
            last_served: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.bytes >= self.capacity_bytes / 2
    }

    /// Adds an item, and returns the number of items that were dropped to stay within the capacity.
    pub(crate) fn push(&mut self, source: IpAddr, item: T, bytes: usize) -> u64 {
        let lane = self.lanes.entry(source).or_insert_with(|| Lane { items: VecDeque::new(), bytes: 0 });
        self.by_size.remove(&(lane.bytes, source));
        lane.items.push_back((item, bytes));
        lane.bytes += bytes;
        self.bytes += bytes;
        self.by_size.insert((lane.bytes, source));
        self.by_address.insert(source);
        let mut dropped = 0;
        while self.bytes > self.capacity_bytes
            && let Some(&(_, largest)) = self.by_size.last()
            && self.remove(largest, VecDeque::pop_back).is_some()
        {
            dropped += 1;
        }
        dropped
    }

    /// Removes items, one from each source in turn, until they add up to `max_bytes` or the queue is empty.
    pub(crate) fn pop_batch(&mut self, max_bytes: usize) -> Vec<T> {
        let (mut batch, mut total) = (Vec::new(), 0);
        while total < max_bytes
            && let Some(source) = self.next_source()
            && let Some((item, bytes)) = self.remove(source, VecDeque::pop_front)
        {
            self.last_served = Some(source);
            batch.push(item);
            total += bytes;
        }
        batch
    }

    fn next_source(&self) -> Option<IpAddr> {
        let after = |last| self.by_address.range(last..).find(|source| **source != last);
        self.last_served.and_then(after).or_else(|| self.by_address.first()).copied()
    }

    fn remove(
        &mut self,
        source: IpAddr,
        pop: impl FnOnce(&mut VecDeque<(T, usize)>) -> Option<(T, usize)>,
    ) -> Option<(T, usize)> {
        let lane = self.lanes.get_mut(&source)?;
        let (item, bytes) = pop(&mut lane.items)?;
        self.by_size.remove(&(lane.bytes, source));
        lane.bytes -= bytes;
        self.bytes -= bytes;
        if lane.items.is_empty() {
            self.lanes.remove(&source);
            self.by_address.remove(&source);
        } else {
            self.by_size.insert((lane.bytes, source));
        }
        Some((item, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(number: u8) -> IpAddr {
        [10, 0, 0, number].into()
    }

    #[test]
    fn a_flooding_source_loses_only_its_own_items() {
        let mut queue = FairQueue::new(100);
        let dropped: u64 = (0..1000).map(|item| queue.push(source(1), item, 10)).sum();
        assert_eq!(dropped, 990);
        assert_eq!(queue.push(source(2), 2000, 10) + queue.push(source(2), 2001, 10), 2);
        assert_eq!(queue.push(source(1), 1000, 10), 1);
        assert_eq!(queue.pop_batch(30), [0, 2000, 1]);
        assert_eq!(queue.pop_batch(usize::MAX), [2001, 2, 3, 4, 5, 6, 7]);
        assert!(queue.is_empty() && !queue.is_half_full());
    }
}
