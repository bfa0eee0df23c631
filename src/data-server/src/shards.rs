//! Determines which shards to load, drain, drop or acknowledge when the map changes. No I/O.

use std::collections::BTreeMap;

/// The phase of a shard in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The shard's state is being loaded for this epoch.
    Loading(u64),
    /// The shard is being processed in this epoch.
    Held(u64),
    /// No new work is started, and pending work is being committed. `ack` is the epoch of the planned move,
    /// if there is one.
    Draining { epoch: u64, ack: Option<u64> },
}

/// The actions that a new map requires, in the order in which to perform them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    /// Shards to drop immediately, including their pending results, because another session or node owns
    /// them.
    pub forget: Vec<u16>,
    /// Shards to drain: start no new work, commit the pending work, then call [`ShardTracker::mark_drained`].
    pub drain: Vec<u16>,
    /// Releases to acknowledge now, because no state of the shard is held, as (shard, epoch of the move).
    pub ack: Vec<(u16, u64)>,
    /// Shards to load, as (shard, epoch). Call [`ShardTracker::mark_loaded`] afterwards.
    pub load: Vec<(u16, u64)>,
}

/// The shards of this process during one session.
///
/// A release is final: a shard that was released in epoch `e` is never processed again in epoch `e`.
#[derive(Clone, Debug, Default)]
pub struct Shards {
    phases: BTreeMap<u16, Phase>,
    /// The epoch in which each shard was released.
    given: BTreeMap<u16, u64>,
}

impl Shards {
    /// Compares the current phases with the map and returns the required actions. `owned` lists the node's
    /// shards, and `releasing` those that it must release, with the epochs of their moves.
    pub fn obey(&mut self, owned: &[(u16, u64)], releasing: &[(u16, u64)]) -> Orders {
        let mut orders = Orders::default();
        let owned: BTreeMap<u16, u64> = owned.iter().copied().collect();
        let releasing: BTreeMap<u16, u64> = releasing.iter().copied().collect();
        let known: Vec<u16> = self.phases.keys().copied().collect();
        for shard in known {
            self.compare(shard, owned.get(&shard).copied(), releasing.get(&shard).copied(), &mut orders);
        }
        for (&shard, &epoch) in &releasing {
            if !self.phases.contains_key(&shard) {
                orders.ack.push((shard, epoch));
            }
        }
        self.given.retain(|shard, epoch| match owned.get(shard) {
            Some(now) => now == epoch,
            None => releasing.contains_key(shard),
        });
        for (&shard, &epoch) in &owned {
            if !self.phases.contains_key(&shard) && self.given.get(&shard) != Some(&epoch) {
                self.phases.insert(shard, Phase::Loading(epoch));
                orders.load.push((shard, epoch));
            }
        }
        orders
    }

    fn compare(&mut self, shard: u16, owned: Option<u64>, releasing: Option<u64>, orders: &mut Orders) {
        let Some(phase) = self.phases.get_mut(&shard) else { return };
        match (*phase, owned, releasing) {
            (Phase::Loading(epoch) | Phase::Held(epoch), Some(now), _) if epoch == now => {}
            (Phase::Loading(_), Some(_), _) => {
                self.phases.remove(&shard);
            }
            (Phase::Held(epoch), Some(_), _) => {
                *phase = Phase::Draining { epoch, ack: None };
                orders.drain.push(shard);
            }
            (Phase::Draining { .. }, Some(_), _) => {}
            (Phase::Loading(epoch), None, Some(_)) => {
                self.phases.remove(&shard);
                self.given.insert(shard, epoch);
            }
            (Phase::Held(epoch), None, Some(to)) => {
                *phase = Phase::Draining { epoch, ack: Some(to) };
                orders.drain.push(shard);
            }
            (Phase::Draining { epoch, .. }, None, Some(to)) => {
                *phase = Phase::Draining { epoch, ack: Some(to) };
            }
            (Phase::Loading(_), None, None) => {
                self.phases.remove(&shard);
            }
            (_, None, None) => {
                self.phases.remove(&shard);
                orders.forget.push(shard);
            }
        }
    }

    /// Marks a shard as loaded. Returns `false` if it is no longer needed in this epoch, in which case its
    /// state must be discarded.
    pub fn loaded(&mut self, shard: u16, epoch: u64) -> bool {
        match self.phases.get_mut(&shard) {
            Some(phase @ Phase::Loading(_)) if *phase == Phase::Loading(epoch) => {
                *phase = Phase::Held(epoch);
                true
            }
            _ => false,
        }
    }

    /// Removes a fully committed shard and returns the release to acknowledge, if any. Call
    /// [`reconcile`](Self::reconcile) afterwards, because the shard may have been reassigned to this node in
    /// the meantime.
    pub fn drained(&mut self, shard: u16) -> Option<(u16, u64)> {
        let Some(Phase::Draining { epoch, ack }) = self.phases.get(&shard).copied() else { return None };
        self.phases.remove(&shard);
        let ack = ack?;
        self.given.insert(shard, epoch);
        Some((shard, ack))
    }

    /// Returns whether new work may start on this shard.
    pub fn is_held(&self, shard: u16) -> bool {
        matches!(self.phases.get(&shard), Some(Phase::Held(_)))
    }

    /// Returns the epoch of an active or draining shard.
    pub fn epoch(&self, shard: u16) -> Option<u64> {
        match self.phases.get(&shard) {
            Some(Phase::Held(epoch) | Phase::Draining { epoch, .. }) => Some(*epoch),
            _ => None,
        }
    }

    /// Returns whether this shard's state is being loaded.
    pub fn is_loading_shard(&self, shard: u16) -> bool {
        matches!(self.phases.get(&shard), Some(Phase::Loading(_)))
    }

    /// Returns the active shards with their epochs.
    pub fn held(&self) -> impl Iterator<Item = (u16, u64)> {
        self.phases.iter().filter_map(|(shard, phase)| match phase {
            Phase::Held(epoch) => Some((*shard, *epoch)),
            _ => None,
        })
    }

    /// Returns whether any shard is still being loaded.
    pub fn is_loading(&self) -> bool {
        self.phases.values().any(|phase| matches!(phase, Phase::Loading(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn orders(forget: &[u16], drain: &[u16], ack: &[(u16, u64)], load: &[(u16, u64)]) -> Orders {
        Orders { forget: forget.into(), drain: drain.into(), ack: ack.into(), load: load.into() }
    }

    #[test]
    fn a_shard_comes_is_moved_and_comes_back() {
        let mut shards = Shards::default();
        assert_eq!(shards.obey(&[(7, 1)], &[]), orders(&[], &[], &[], &[(7, 1)]));
        assert!(shards.is_loading() && !shards.is_held(7));
        assert_eq!(shards.obey(&[(7, 1)], &[]), Orders::default());
        assert!(!shards.loaded(7, 2) && shards.loaded(7, 1) && shards.is_held(7));
        // A planned move to epoch 2.
        assert_eq!(shards.obey(&[], &[(7, 2)]), orders(&[], &[7], &[], &[]));
        assert!(!shards.is_held(7));
        assert_eq!(shards.obey(&[], &[(7, 2)]), Orders::default());
        assert_eq!(shards.drained(7), Some((7, 2)));
        // A repeated request is acknowledged again. Cancelling the move does not reactivate epoch 1.
        assert_eq!(shards.obey(&[], &[(7, 2)]), orders(&[], &[], &[(7, 2)], &[]));
        assert_eq!(shards.obey(&[(7, 1)], &[]), Orders::default());
        // The new owner failed, so the shard returns with a new epoch.
        assert_eq!(shards.obey(&[(7, 3)], &[]), orders(&[], &[], &[], &[(7, 3)]));
    }

    #[test]
    fn what_is_lost_is_forgotten_and_what_is_not_loaded_is_given_away_at_once() {
        let mut shards = Shards::default();
        shards.obey(&[(1, 1), (2, 1), (3, 1)], &[]);
        shards.loaded(1, 1);
        assert_eq!(shards.obey(&[(3, 1)], &[(2, 4)]), orders(&[1], &[], &[(2, 4)], &[]));
        assert!(!shards.loaded(1, 1) && !shards.loaded(2, 1) && shards.loaded(3, 1));
        assert_eq!(shards.obey(&[(2, 1), (3, 1)], &[]), Orders::default());
    }

    #[test]
    fn a_new_epoch_of_a_held_shard_is_drained_and_read_again() {
        let mut shards = Shards::default();
        shards.obey(&[(5, 1)], &[]);
        shards.loaded(5, 1);
        assert_eq!(shards.obey(&[(5, 3)], &[]), orders(&[], &[5], &[], &[]));
        assert_eq!(shards.drained(5), None);
        assert_eq!(shards.obey(&[(5, 3)], &[]), orders(&[], &[], &[], &[(5, 3)]));
        // A new epoch during loading restarts the load.
        assert_eq!(shards.obey(&[(5, 4)], &[]), orders(&[], &[], &[], &[(5, 4)]));
        assert!(!shards.loaded(5, 3) && shards.loaded(5, 4));
        // The release stays final even if the move is cancelled during the drain.
        shards.obey(&[], &[(5, 5)]);
        assert_eq!(shards.obey(&[(5, 4)], &[]), Orders::default());
        assert_eq!(shards.drained(5), Some((5, 5)));
        assert_eq!(shards.obey(&[(5, 4)], &[]), Orders::default());
    }
}
