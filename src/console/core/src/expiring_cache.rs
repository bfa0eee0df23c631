//! A small cache whose entries expire.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// Holds a limited number of values for a limited time. Times are in Unix seconds.
pub struct ExpiringCache<K, V> {
    capacity: usize,
    ttl_s: i64,
    /// The key, the value and the time of each entry, oldest first.
    entries: Mutex<VecDeque<(K, V, i64)>>,
}

impl<K: PartialEq, V: Clone> ExpiringCache<K, V> {
    pub fn new(capacity: usize, ttl_s: i64) -> ExpiringCache<K, V> {
        ExpiringCache { capacity, ttl_s, entries: Mutex::default() }
    }

    pub fn get(&self, key: &K, now: i64) -> Option<V> {
        let entries = self.entries.lock();
        let (_, value, at) = entries.iter().find(|(other, ..)| other == key)?;
        (0..self.ttl_s).contains(&(now - at)).then(|| value.clone())
    }

    /// Adds or replaces an entry. If the cache is full, the oldest is removed.
    pub fn insert(&self, key: K, value: V, now: i64) {
        let mut entries = self.entries.lock();
        entries.retain(|(other, _, at)| *other != key && now - at < self.ttl_s);
        if entries.len() >= self.capacity {
            entries.pop_front();
        }
        entries.push_back((key, value, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_expire_and_the_oldest_is_evicted() {
        let cache = ExpiringCache::new(2, 60);
        for (key, value, now) in [('a', 1, 100), ('b', 2, 101), ('a', 3, 102), ('c', 4, 103)] {
            cache.insert(key, value, now);
        }
        assert_eq!(['a', 'b', 'c'].map(|key| cache.get(&key, 103)), [Some(3), None, Some(4)]);
        assert_eq!([101, 161, 162].map(|now| cache.get(&'a', now)), [None, Some(3), None]);
    }
}
