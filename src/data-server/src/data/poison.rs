//! Finds the poison item that makes the database reject a batch. Each report and check result of a rejected
//! batch is retried in a batch of its own. An item that is rejected on its own is the poison.

use elpis_monitor::ModuleId;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

/// Maximum number of tracked items. Above this, all entries are cleared and have to be detected again.
const MOST: usize = 10_000;

/// The poison state of a report or check result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Suspicion {
    /// The item was in a rejected batch and must be retried on its own.
    Alone,
    /// The item is poison, for this reason.
    Guilty(String),
}

/// Returns the key of a check result.
pub(super) fn key_of_check(module: ModuleId, slot: i64) -> [u8; 32] {
    let mut key = [0; 32];
    key[..4].copy_from_slice(&module.0.to_be_bytes());
    key[4..12].copy_from_slice(&slot.to_be_bytes());
    key
}

/// Poison states by key. They live as long as the process, because a rejected batch ends the session.
#[derive(Debug, Default)]
pub(super) struct Suspects(Mutex<HashMap<[u8; 32], Suspicion>>);

impl Suspects {
    /// Records that the database rejected a batch with these keys.
    pub(super) fn refused(&self, keys: &[[u8; 32]], why: &str) {
        let mut suspects = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if suspects.len() + keys.len() > MOST {
            suspects.clear();
        }
        match keys {
            [one] => {
                suspects.insert(*one, Suspicion::Guilty(why.to_owned()));
            }
            many => suspects.extend(many.iter().map(|key| (*key, Suspicion::Alone))),
        }
    }

    /// Clears the state of items that have been committed, as stored or as rejected.
    pub(super) fn stands(&self, keys: &[[u8; 32]]) {
        let mut suspects = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !suspects.is_empty() {
            keys.iter().for_each(|key| {
                suspects.remove(key);
            });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    pub(super) fn of(&self, key: &[u8; 32]) -> Option<Suspicion> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_alone_is_guilty_and_what_stands_is_free() {
        let suspects = Suspects::default();
        let keys = [[1; 32], [2; 32], [3; 32]];
        suspects.refused(&keys, "too long");
        assert!(keys.iter().all(|key| suspects.of(key) == Some(Suspicion::Alone)));
        suspects.stands(&keys[..1]);
        suspects.refused(&keys[1..2], "too long");
        assert_eq!(suspects.of(&keys[0]), None);
        assert_eq!(suspects.of(&keys[1]), Some(Suspicion::Guilty("too long".to_owned())));
        assert_eq!(suspects.of(&keys[2]), Some(Suspicion::Alone));
    }
}
