//! Applies changes to shard ownership and to moves in progress.

use crate::state::{Applied, ClusterState, Shard};
use elpis_node_api::NodeId;

impl ClusterState {
    pub(super) fn assign(&mut self, shards: &[(u16, NodeId)]) -> Applied {
        self.each(
            shards,
            |state, shard, to| !state.live(shard.owner) && state.live(to),
            |shard, to| shard.give(to),
        )
    }

    pub(super) fn release(&mut self, shards: &[(u16, NodeId)]) -> Applied {
        self.each(
            shards,
            |state, shard, to| {
                shard.to.is_none() && shard.owner != to && state.live(shard.owner) && state.live(to)
            },
            |shard, to| {
                shard.named += 1;
                shard.to = Some(to);
            },
        )
    }

    /// Returns whether a move of this shard with this epoch is in progress.
    pub(super) fn names(&self, shard: u16, epoch: u64) -> bool {
        self.shards.get(usize::from(shard)).is_some_and(|shard| shard.to.is_some() && shard.named == epoch)
    }

    pub(super) fn complete(&mut self, shards: &[(u16, u64)]) -> Applied {
        self.each(
            shards,
            |state, shard, epoch| shard.named == epoch && shard.to.is_some_and(|to| state.live(to)),
            |shard, epoch| {
                if let Some(to) = shard.to.take() {
                    shard.owner = to;
                    shard.epoch = epoch;
                }
            },
        )
    }

    pub(super) fn abort(&mut self, shards: &[(u16, u64)]) -> Applied {
        self.each(
            shards,
            |_, shard, epoch| shard.named == epoch && shard.to.is_some(),
            |shard, _| {
                if crate::mutants::on("release-taken-back") {
                    shard.to = None;
                    shard.named -= 1;
                } else {
                    shard.give(shard.owner);
                }
            },
        )
    }

    /// Changes those listed shards whose precondition still holds. A list planned against an older state must
    /// not undo later changes.
    fn each<T: Copy>(
        &mut self,
        list: &[(u16, T)],
        fits: impl Fn(&ClusterState, Shard, T) -> bool,
        change: impl Fn(&mut Shard, T),
    ) -> Applied {
        let mut count = 0;
        for (number, argument) in list {
            let Some(shard) = self.shards.get(usize::from(*number)).copied() else {
                continue;
            };
            if fits(self, shard, *argument) {
                change(&mut self.shards[usize::from(*number)], *argument);
                count += 1;
            }
        }
        Applied::Shards(count)
    }
}

impl Shard {
    /// Assigns the shard to `owner` with an epoch that has never been used or reserved.
    pub(super) fn give(&mut self, owner: NodeId) {
        self.named += 1;
        self.epoch = self.named;
        self.owner = owner;
        self.to = None;
    }
}
