//! Reconciles the Raft membership with the replicated state, on the leader. Admitted nodes become learners,
//! learners that have caught up become voters if the count stays odd, and removed nodes are dropped. A join
//! or removal that loses its leader partway is therefore completed by the next leader.

use super::members::{Changed, MemberChange};
use super::{Inner, view};
use crate::state::NodeState;
use crate::types::monotonic_ms;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Polling interval. A state change triggers a pass immediately.
const LOOK: Duration = Duration::from_millis(250);
/// How long a replaced voter keeps its vote while a new node catches up, in milliseconds.
const PLACE_MS: i64 = 30_000;
/// Delay after a failed change.
const PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn keep(inner: Arc<Inner>, stop: CancellationToken) {
    let mut states = inner.watch();
    let mut last = None;
    loop {
        let membership = *inner.raft.metrics().borrow_watched().membership_config.log_id();
        if last != Some(membership) {
            if last.is_some() {
                inner.changed_at.store(monotonic_ms(), Ordering::SeqCst);
            }
            last = Some(membership);
        }
        let mut pause = LOOK;
        if let Some(change) = inner.wanted() {
            tokio::select! {
                () = stop.cancelled() => return,
                changed = inner.change_locked(&change) => if let Err(Changed::Failed(why)) = changed {
                    tracing::warn!(?change, why, "cannot change the Raft membership; retrying");
                    pause = PAUSE;
                },
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
            changed = states.changed(), if pause == LOOK => if changed.is_err() { return },
        }
    }
}

impl Inner {
    /// Returns the next change that brings the membership closer to the state.
    fn wanted(&self) -> Option<MemberChange> {
        let view = self.view();
        if !view.is_leader || !view.first_entry_applied || view.transferring {
            return None;
        }
        let state = self.snapshot();
        let present: BTreeSet<u64> = view.voters.iter().chain(&view.learners).copied().collect();
        let gone = |id: &u64| state.nodes.get(id).is_some_and(|node| node.state == NodeState::Removed);
        let absent = state.members().find(|(id, _)| !present.contains(id));
        // Removing a voter before a new node can vote in its place would reduce fault tolerance.
        let waits = |node: &u64| view.voters.contains(node) && (absent.is_some() || self.awaits(&view));
        if let Some(node) = present.iter().find(|id| gone(id) && !waits(id)) {
            return Some(MemberChange::Remove { node: *node });
        }
        if let Some((node, known)) = absent {
            return Some(MemberChange::AddLearner { node, address: known.address.clone() });
        }
        (self.grown_voters(&view).len() > view.voters.len()).then_some(MemberChange::Grow)
    }

    /// Returns whether a recently added learner is still catching up.
    fn awaits(&self, view: &view::RaftView) -> bool {
        let state = self.snapshot();
        let comes = |id: &u64| {
            state.nodes.get(id).is_some_and(|node| matches!(node.state, NodeState::Joining | NodeState::Up))
                && !self.caught_up(*id)
        };
        let recent = monotonic_ms() - self.changed_at.load(Ordering::SeqCst) < PLACE_MS;
        recent && view.learners.iter().any(comes)
    }

    /// Returns the voters plus as many live, caught-up learners as keep their number odd.
    pub(super) fn grown_voters(&self, view: &view::RaftView) -> BTreeSet<u64> {
        let state = self.snapshot();
        let fit = |id: &u64| {
            state.nodes.get(id).is_some_and(|node| node.state != NodeState::Down && !node.draining)
                && self.caught_up(*id)
        };
        let order: Vec<u64> =
            view.voters.iter().copied().chain(view.learners.iter().copied().filter(fit)).collect();
        let grown = super::members::odd_prefix(&order);
        if grown.len() > view.voters.len() { grown } else { view.voters.iter().copied().collect() }
    }
}
