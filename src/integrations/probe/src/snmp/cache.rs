//! A bounded map of state that concurrent requests share. Performs no I/O.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of entries. The state of further keys is rebuilt for each run.
const MAX_ENTRIES: usize = 50_000;
/// How long an unused entry is kept, and how often such entries are removed.
const MAX_IDLE: Duration = Duration::from_secs(3600);

pub(super) struct Cache<K, V>(Mutex<Entries<K, V>>);

struct Entries<K, V> {
    /// The values, each with the time of its last use.
    values: HashMap<K, (Arc<V>, Instant)>,
    pruned_at: Instant,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache(Mutex::new(Entries { values: HashMap::new(), pruned_at: Instant::now() }))
    }
}

impl<K: Eq + Hash, V: Default> Cache<K, V> {
    pub(super) fn get_or_default(&self, key: K, now: Instant) -> Arc<V> {
        let mut entries = self.0.lock();
        if now.duration_since(entries.pruned_at) >= MAX_IDLE {
            entries.values.retain(|_, (_, used_at)| now.duration_since(*used_at) < MAX_IDLE);
            entries.pruned_at = now;
        }
        if entries.values.len() >= MAX_ENTRIES && !entries.values.contains_key(&key) {
            return Arc::default();
        }
        let (value, used_at) = entries.values.entry(key).or_insert_with(|| (Arc::default(), now));
        *used_at = now;
        value.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_accepts_new_keys_once_others_are_idle() {
        let (cache, now) = (Cache::<usize, u8>::default(), Instant::now());
        let is_cached =
            |key, now| Arc::ptr_eq(&cache.get_or_default(key, now), &cache.get_or_default(key, now));
        assert!((0..MAX_ENTRIES).all(|key| is_cached(key, now)));
        assert!(!is_cached(MAX_ENTRIES, now) && is_cached(MAX_ENTRIES, now + MAX_IDLE));
    }
}
