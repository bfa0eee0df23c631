//! Decides which shard moves start, complete or are aborted.

use super::{Leader, Now};
use crate::plan::Knowledge;
use crate::state::Command;
use std::collections::BTreeMap;

/// The maximum number of moves in progress at once.
const MOVES: usize = 256;
/// The number of loaded shards that rebalancing may move per second while checks are running, and the minimum
/// budget for starting a batch. Moves are batched because every start and completion produces a new map,
/// which every service on every node reads.
pub(super) const BALANCE_PER_S: i64 = 64;
const AT_ONCE: i64 = 32;
/// How long the skew must stay above [`MAX_SKEW`] before rebalancing starts.
const SKEW_MS: i64 = 60_000;
const SKEW: f32 = 1.10;
/// How long a new leader waits before it rebalances. Nodes report all their loads with their first renewals.
pub(super) const LOADS_MS: i64 = 5_000;
/// How long the owner has to acknowledge a move before the move is aborted.
pub(super) const MOVE_MS: i64 = 10_000;
/// How long an unhealthy owner has to acknowledge a move. After that its session is ended, as if the node had
/// failed.
pub(super) const UNFIT_MOVE_MS: i64 = 4_000;

impl Leader {
    /// Completes acknowledged moves and aborts those that timed out. An unhealthy owner that does not release
    /// its shards (because one of its services is permanently down) gets no more grants, and its shards move
    /// when its lease expires.
    pub(super) fn end_moves(&mut self, now: &Now<'_>) -> Vec<Command> {
        let mut seen = BTreeMap::new();
        let (mut done, mut stuck) = (Vec::new(), Vec::new());
        self.must_yield = false;
        for going in now.state.moves() {
            let since = match self.moves.get(&going.shard) {
                Some((epoch, since)) if *epoch == going.epoch => *since,
                _ => now.boot_ms,
            };
            seen.insert(going.shard, (going.epoch, since));
            if self.acks.get(&going.shard) == Some(&going.epoch) {
                done.push((going.shard, going.epoch));
            } else if !self.unfit(going.from).is_empty() && now.boot_ms - since > UNFIT_MOVE_MS {
                match now.state.nodes.get(&going.from) {
                    _ if going.from == self.me => self.must_yield = true,
                    Some(node) => self.granter.ending(going.from, node.session),
                    None => {}
                }
            } else if now.boot_ms - since > MOVE_MS {
                stuck.push((going.shard, going.epoch));
            }
        }
        self.acks.retain(|shard, epoch| seen.get(shard).is_some_and(|(going, _)| going == epoch));
        self.moves = seen;
        let mut commands = Vec::new();
        if !done.is_empty() {
            commands.push(Command::CompleteMoves { shards: done });
        }
        if !stuck.is_empty() {
            let reason = format!("not released within {} s", MOVE_MS / 1000);
            commands.push(Command::AbortMoves { shards: stuck, reason });
        }
        commands
    }

    pub(super) fn begin_moves(&mut self, know: &Knowledge, now: &Now<'_>) -> Option<Command> {
        let room = MOVES.saturating_sub(self.moves.len());
        let leaving = know.leaving(now.state, room);
        if !leaving.is_empty() {
            return Some(Command::Release { shards: leaving });
        }
        // Moves are free while there is no database, because nothing runs. They are also free while the
        // cluster's first leader, which has seen every report ever sent, knows of no load.
        let first = now.view.term <= 1;
        let idle = now.state.database.as_ref().is_none_or(|database| !database.ready)
            || (first && know.loads.is_empty());
        let known = first || now.view.elected_at_boot_ms.is_some_and(|at| now.boot_ms - at >= LOADS_MS);
        if !self.moves.is_empty() || !(idle || known) {
            return None;
        }
        let (skew, newcomer) = know.skew(now.state);
        self.skew_since = if skew > SKEW { self.skew_since.or(Some(now.boot_ms)) } else { None };
        let lasting = self.skew_since.is_some_and(|since| now.boot_ms - since >= SKEW_MS);
        self.balancing = (self.balancing || newcomer || lasting) && skew > 1.0;
        if !self.balancing {
            return None;
        }
        // Waiting for a full batch also avoids planning on every tick, which would scan all shards.
        if !idle && self.budget < AT_ONCE * 1000 {
            return None;
        }
        let mut moves = know.balance(now.state, 4096);
        if moves.is_empty() {
            self.balancing = false;
            return None;
        }
        if !idle {
            let mut left = self.budget / 1000;
            // Moving a shard without load delays nothing, so it uses no budget.
            let loaded = |shard: &u16| know.loads.get(shard).is_some_and(|load| *load > 0.0);
            moves.retain(|(shard, _)| {
                let free = !loaded(shard);
                left -= i64::from(!free);
                free || left >= 0
            });
            moves.truncate(room);
            let moved = moves.iter().filter(|(shard, _)| loaded(shard)).count();
            self.budget -= i64::try_from(moved).unwrap_or(0) * 1000;
        }
        (!moves.is_empty()).then_some(Command::Release { shards: moves })
    }
}
