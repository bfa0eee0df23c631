//! What the leader needs to spread the work: the shards' loads, the idle jobs, and whether the cluster is stable enough
//! for changes that nothing forces. Performs no I/O.

use super::{Leader, LeaderContext, NodeRecord, UNHEALTHY_DELAY_MS};
use crate::lease::Renewal;
use crate::plan::PlacementInput;
use crate::state::Command;
use elpis_node_api::{DatabaseKind, NodeId, SHARDS, ShardLoad};
use std::collections::BTreeSet;

/// How long the cluster must be stable before jobs are spread.
pub(super) const JOB_SPREAD_DELAY_MS: i64 = 30_000;

/// Returns whether a service has been missing too briefly for its work to be placed elsewhere.
fn is_recent(since: Option<i64>, now: &LeaderContext<'_>) -> bool {
    since.is_some_and(|since| now.boot_ms - since < UNHEALTHY_DELAY_MS)
}

impl Leader {
    pub(super) fn record_loads(&mut self, from: NodeId, renewal: &Renewal, now: &LeaderContext<'_>) {
        for (shard, mut load) in renewal.shard_loads() {
            let shard = usize::from(shard);
            if now.state.shards.get(shard).is_some_and(|shard| shard.owner == from) && load.is_valid() {
                self.loads.resize(SHARDS, ShardLoad::default());
                // Version 0.3.0 reports no values. A shard that seemed empty there would keep moving.
                if renewal.value_loads.is_empty() {
                    load.values_per_s = self.loads[shard].values_per_s;
                }
                self.loads[shard] = load;
            }
        }
    }

    /// Returns [`PlacementInput::unproven`]. Without a database, no service works yet, and no move does harm.
    pub(super) fn unproven_nodes(&self, now: &LeaderContext<'_>) -> BTreeSet<NodeId> {
        let has_database = now.state.database.as_ref().is_some_and(|database| database.ready);
        let is_proven = |record: &NodeRecord| {
            record.unhealthy_since.is_none()
                && !record.is_data_server_connecting
                && !is_recent(record.cannot_probe_since, now)
        };
        let members = now.state.members().map(|(id, _)| id);
        members.filter(|id| has_database && !self.nodes.get(id).is_some_and(is_proven)).collect()
    }

    pub(super) fn update_stability(&mut self, now: &LeaderContext<'_>, now_ms: i64) {
        let state = now.state;
        let works =
            |record: &NodeRecord| record.unhealthy_since.is_none() && !is_recent(record.no_worker_since, now);
        let all_work = state.members().all(|(id, node)| {
            node.is_live()
                && !node.draining
                && !node.hold.is_active(now_ms)
                && self.nodes.get(&id).is_some_and(works)
        });
        let is_stable = all_work
            && state.rollout.as_ref().is_none_or(|rollout| rollout.ended_ms.is_some())
            && state.profile.is_settled()
            && self.pending_restarts(now).is_empty()
            && DatabaseKind::ALL
                .into_iter()
                .filter_map(|kind| state.group_of(kind))
                .all(|group| !group.failing_over);
        self.stable_since = is_stable.then(|| self.stable_since.unwrap_or(now.boot_ms));
    }

    /// Restarts the wait for a stable cluster, for a reason that the replicated state does not show, such as a drill.
    pub fn postpone_spreading(&mut self) {
        self.stable_since = None;
    }

    pub(super) fn is_stable_for(&self, ms: i64, now: &LeaderContext<'_>) -> bool {
        self.moves.is_empty()
            && !self.balancing
            && self.stable_since.is_some_and(|since| now.boot_ms - since >= ms)
    }

    pub(super) fn is_job_idle(&self, node: NodeId, job: &str) -> bool {
        self.nodes.get(&node).is_some_and(|record| record.idle_jobs.contains(job))
    }

    pub(super) fn spread_job(&self, input: &PlacementInput, now: &LeaderContext<'_>) -> Option<Command> {
        if !self.is_stable_for(JOB_SPREAD_DELAY_MS, now) {
            return None;
        }
        input.spread_job(now.state, |node, job| self.is_job_idle(node, job))
    }
}
