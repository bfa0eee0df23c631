//! Determines which shards to load, drain, drop or acknowledge when the map changes. No I/O.

use std::collections::BTreeMap;

/// The phase of a shard in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The shard's state is being loaded for this epoch.
    Loading(u64),
    /// The shard is being processed in this epoch.
    Active(u64),
    /// No new work is started, and pending work is being committed. `ack` is the epoch of the planned move,
    /// if there is one.
    Draining { epoch: u64, ack: Option<u64> },
}

/// The actions that a new map requires, in the order in which to perform them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardActions {
    /// Shards to drop immediately, including their pending results, because another session or node owns
    /// them.
    pub lost: Vec<u16>,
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
pub struct ShardTracker {
    phases: BTreeMap<u16, Phase>,
    /// The epoch in which each shard was released.
    released: BTreeMap<u16, u64>,
}

impl ShardTracker {
    /// Compares the current phases with the map and returns the required actions. `owned` lists the node's
    /// shards, and `releasing` those that it must release, with the epochs of their moves.
    pub fn reconcile(&mut self, owned: &[(u16, u64)], releasing: &[(u16, u64)]) -> ShardActions {
        let mut actions = ShardActions::default();
        let owned: BTreeMap<u16, u64> = owned.iter().copied().collect();
        let releasing: BTreeMap<u16, u64> = releasing.iter().copied().collect();
        let known: Vec<u16> = self.phases.keys().copied().collect();
        for shard in known {
            self.reconcile_shard(
                shard,
                owned.get(&shard).copied(),
                releasing.get(&shard).copied(),
                &mut actions,
            );
        }
        for (&shard, &epoch) in &releasing {
            if !self.phases.contains_key(&shard) {
                actions.ack.push((shard, epoch));
            }
        }
        self.released.retain(|shard, epoch| match owned.get(shard) {
            Some(current) => current == epoch,
            None => releasing.contains_key(shard),
        });
        for (&shard, &epoch) in &owned {
            if !self.phases.contains_key(&shard) && self.released.get(&shard) != Some(&epoch) {
                self.phases.insert(shard, Phase::Loading(epoch));
                actions.load.push((shard, epoch));
            }
        }
        actions
    }

    fn reconcile_shard(
        &mut self,
        shard: u16,
        owned: Option<u64>,
        releasing: Option<u64>,
        actions: &mut ShardActions,
    ) {
        let Some(phase) = self.phases.get_mut(&shard) else { return };
        match (*phase, owned, releasing) {
            (Phase::Loading(epoch) | Phase::Active(epoch), Some(current), _) if epoch == current => {}
            (Phase::Loading(_), Some(_), _) => {
                self.phases.remove(&shard);
            }
            (Phase::Active(epoch), Some(_), _) => {
                *phase = Phase::Draining { epoch, ack: None };
                actions.drain.push(shard);
            }
            (Phase::Draining { .. }, Some(_), _) => {}
            (Phase::Loading(epoch), None, Some(_)) => {
                self.phases.remove(&shard);
                self.released.insert(shard, epoch);
            }
            (Phase::Active(epoch), None, Some(to)) => {
                *phase = Phase::Draining { epoch, ack: Some(to) };
                actions.drain.push(shard);
            }
            (Phase::Draining { epoch, .. }, None, Some(to)) => {
                *phase = Phase::Draining { epoch, ack: Some(to) };
            }
            (Phase::Loading(_), None, None) => {
                self.phases.remove(&shard);
            }
            (_, None, None) => {
                self.phases.remove(&shard);
                actions.lost.push(shard);
            }
        }
    }

    /// Marks a shard as loaded. Returns `false` if it is no longer needed in this epoch, in which case its
    /// state must be discarded.
    pub fn mark_loaded(&mut self, shard: u16, epoch: u64) -> bool {
        match self.phases.get_mut(&shard) {
            Some(phase @ Phase::Loading(_)) if *phase == Phase::Loading(epoch) => {
                *phase = Phase::Active(epoch);
                true
            }
            _ => false,
        }
    }

    /// Removes a fully committed shard and returns the release to acknowledge, if any. Call
    /// [`reconcile`](Self::reconcile) afterwards, because the shard may have been reassigned to this node in
    /// the meantime.
    pub fn mark_drained(&mut self, shard: u16) -> Option<(u16, u64)> {
        let Some(Phase::Draining { epoch, ack }) = self.phases.get(&shard).copied() else { return None };
        self.phases.remove(&shard);
        let ack = ack?;
        self.released.insert(shard, epoch);
        Some((shard, ack))
    }

    /// Returns whether new work may start on this shard.
    pub fn is_active(&self, shard: u16) -> bool {
        matches!(self.phases.get(&shard), Some(Phase::Active(_)))
    }

    /// Returns the epoch of an active or draining shard.
    pub fn epoch(&self, shard: u16) -> Option<u64> {
        match self.phases.get(&shard) {
            Some(Phase::Active(epoch) | Phase::Draining { epoch, .. }) => Some(*epoch),
            _ => None,
        }
    }

    /// Returns whether this shard's state is being loaded.
    pub fn is_loading_shard(&self, shard: u16) -> bool {
        matches!(self.phases.get(&shard), Some(Phase::Loading(_)))
    }

    /// Returns the active shards with their epochs.
    pub fn active(&self) -> impl Iterator<Item = (u16, u64)> {
        self.phases.iter().filter_map(|(shard, phase)| match phase {
            Phase::Active(epoch) => Some((*shard, *epoch)),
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

    fn actions(forget: &[u16], drain: &[u16], ack: &[(u16, u64)], load: &[(u16, u64)]) -> ShardActions {
        ShardActions { lost: forget.into(), drain: drain.into(), ack: ack.into(), load: load.into() }
    }

    #[test]
    fn loads_releases_and_reloads_shard() {
        let mut shards = ShardTracker::default();
        assert_eq!(shards.reconcile(&[(7, 1)], &[]), actions(&[], &[], &[], &[(7, 1)]));
        assert!(shards.is_loading() && !shards.is_active(7));
        assert_eq!(shards.reconcile(&[(7, 1)], &[]), ShardActions::default());
        assert!(!shards.mark_loaded(7, 2) && shards.mark_loaded(7, 1) && shards.is_active(7));
        // A planned move to epoch 2.
        assert_eq!(shards.reconcile(&[], &[(7, 2)]), actions(&[], &[7], &[], &[]));
        assert!(!shards.is_active(7));
        assert_eq!(shards.reconcile(&[], &[(7, 2)]), ShardActions::default());
        assert_eq!(shards.mark_drained(7), Some((7, 2)));
        // A repeated request is acknowledged again. Cancelling the move does not reactivate epoch 1.
        assert_eq!(shards.reconcile(&[], &[(7, 2)]), actions(&[], &[], &[(7, 2)], &[]));
        assert_eq!(shards.reconcile(&[(7, 1)], &[]), ShardActions::default());
        // The new owner failed, so the shard returns with a new epoch.
        assert_eq!(shards.reconcile(&[(7, 3)], &[]), actions(&[], &[], &[], &[(7, 3)]));
    }

    #[test]
    fn drops_lost_shard_and_releases_unloaded_shard_immediately() {
        let mut shards = ShardTracker::default();
        shards.reconcile(&[(1, 1), (2, 1), (3, 1)], &[]);
        shards.mark_loaded(1, 1);
        assert_eq!(shards.reconcile(&[(3, 1)], &[(2, 4)]), actions(&[1], &[], &[(2, 4)], &[]));
        assert!(!shards.mark_loaded(1, 1) && !shards.mark_loaded(2, 1) && shards.mark_loaded(3, 1));
        assert_eq!(shards.reconcile(&[(2, 1), (3, 1)], &[]), ShardActions::default());
    }

    #[test]
    fn new_epoch_drains_and_reloads_active_shard() {
        let mut shards = ShardTracker::default();
        shards.reconcile(&[(5, 1)], &[]);
        shards.mark_loaded(5, 1);
        assert_eq!(shards.reconcile(&[(5, 3)], &[]), actions(&[], &[5], &[], &[]));
        assert_eq!(shards.mark_drained(5), None);
        assert_eq!(shards.reconcile(&[(5, 3)], &[]), actions(&[], &[], &[], &[(5, 3)]));
        // A new epoch during loading restarts the load.
        assert_eq!(shards.reconcile(&[(5, 4)], &[]), actions(&[], &[], &[], &[(5, 4)]));
        assert!(!shards.mark_loaded(5, 3) && shards.mark_loaded(5, 4));
        // The release stays final even if the move is cancelled during the drain.
        shards.reconcile(&[], &[(5, 5)]);
        assert_eq!(shards.reconcile(&[(5, 4)], &[]), ShardActions::default());
        assert_eq!(shards.mark_drained(5), Some((5, 5)));
        assert_eq!(shards.reconcile(&[(5, 4)], &[]), ShardActions::default());
    }
}
