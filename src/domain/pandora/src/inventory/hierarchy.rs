//! Orders objects that have parents.

use std::collections::{BTreeMap, HashSet};

/// Takes the parent of each ID, and returns the IDs with parents before their children. In a cycle, one object
/// comes before its parent.
pub(super) fn parents_first(parents: &BTreeMap<i64, i64>) -> Vec<i64> {
    let (mut order, mut seen) = (Vec::new(), HashSet::new());
    for mut id in parents.keys().copied() {
        let start = order.len();
        while let Some(parent) = parents.get(&id).filter(|_| seen.insert(id)) {
            order.push(id);
            id = *parent;
        }
        order[start..].reverse();
    }
    order
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_object_appears_once_despite_cycles_and_missing_parents() {
        let parents = [(1, 3), (2, 0), (3, 2), (4, 4), (5, 6), (6, 5), (7, 99)].into();
        assert_eq!(super::parents_first(&parents), [2, 3, 1, 4, 6, 5, 7]);
    }
}
