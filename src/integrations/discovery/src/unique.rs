//! An index that ignores ambiguous keys.

use std::collections::HashMap;
use std::hash::Hash;

/// Maps keys to positions. A key that was inserted with different positions identifies none.
pub(crate) struct UniqueIndex<K>(HashMap<K, Option<usize>>);

impl<K: Eq + Hash> UniqueIndex<K> {
    pub(crate) fn get(&self, key: &K) -> Option<usize> {
        self.0.get(key).copied().flatten()
    }
}

impl<K: Eq + Hash> FromIterator<(K, usize)> for UniqueIndex<K> {
    fn from_iter<I: IntoIterator<Item = (K, usize)>>(entries: I) -> UniqueIndex<K> {
        let mut index = HashMap::new();
        for (key, position) in entries {
            let entry = index.entry(key).or_insert(Some(position));
            *entry = entry.filter(|existing| *existing == position);
        }
        UniqueIndex(index)
    }
}
