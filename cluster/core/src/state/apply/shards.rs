//! Applies changes to shard ownership and to moves in progress.

use crate::state::{ApplyOutcome, ClusterState, Shard};
use elpis_node_api::NodeId;

impl ClusterState {
    pub(super) fn assign(&mut self, shards: &[(u16, NodeId)]) -> ApplyOutcome {
        self.update_shards(
            shards,
            |state, shard, to| !state.is_live(shard.owner) && state.is_live(to),
            |shard, to| shard.assign_to(to),
        )
    }

    pub(super) fn release(&mut self, shards: &[(u16, NodeId)]) -> ApplyOutcome {
        self.update_shards(
            shards,
            |state, shard, to| {
                shard.to.is_none() && shard.owner != to && state.is_live(shard.owner) && state.is_live(to)
            },
            |shard, to| {
                shard.max_epoch += 1;
                shard.to = Some(to);
            },
        )
    }

    /// Returns whether a move of this shard with this epoch is in progress.
    pub(super) fn has_pending_move(&self, shard: u16, epoch: u64) -> bool {
        self.shards
            .get(usize::from(shard))
            .is_some_and(|shard| shard.to.is_some() && shard.max_epoch == epoch)
    }

    pub(super) fn complete_moves(&mut self, shards: &[(u16, u64)]) -> ApplyOutcome {
        self.update_shards(
            shards,
            |state, shard, epoch| shard.max_epoch == epoch && shard.to.is_some_and(|to| state.is_live(to)),
            |shard, epoch| {
                if let Some(to) = shard.to.take() {
                    shard.owner = to;
                    shard.epoch = epoch;
                }
            },
        )
    }

    pub(super) fn abort_moves(&mut self, shards: &[(u16, u64)]) -> ApplyOutcome {
        self.update_shards(
            shards,
            |_, shard, epoch| shard.max_epoch == epoch && shard.to.is_some(),
            |shard, _| {
                if crate::mutants::on("release-taken-back") {
                    shard.to = None;
                    shard.max_epoch -= 1;
                } else {
                    shard.assign_to(shard.owner);
                }
            },
        )
    }

    /// Changes those listed shards whose precondition still holds. A list planned against an older state must
    /// not undo later changes.
    fn update_shards<T: Copy>(
        &mut self,
        list: &[(u16, T)],
        precondition: impl Fn(&ClusterState, Shard, T) -> bool,
        change: impl Fn(&mut Shard, T),
    ) -> ApplyOutcome {
        let mut count = 0;
        for (number, argument) in list {
            let Some(shard) = self.shards.get(usize::from(*number)).copied() else {
                continue;
            };
            if precondition(self, shard, *argument) {
                change(&mut self.shards[usize::from(*number)], *argument);
                count += 1;
            }
        }
        ApplyOutcome::Shards(count)
    }
}

impl Shard {
    /// Assigns the shard to `owner` with an epoch that has never been used or reserved.
    pub(super) fn assign_to(&mut self, owner: NodeId) {
        self.max_epoch += 1;
        self.epoch = self.max_epoch;
        self.owner = owner;
        self.to = None;
    }
}
