//! Detection of nodes that no longer belong to the cluster: removed nodes, and this node if the cluster was
//! recovered without it.

use super::Peers;
use crate::recovery::Eviction;
use crate::state::{Node, NodeState};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;

impl Peers {
    /// Returns the eviction marker if a member of a later generation has been seen.
    pub(crate) fn eviction(&self) -> Option<Eviction> {
        self.eviction.lock().clone()
    }

    /// Exchanges hellos with all other members once, within a timeout, to detect whether the cluster was
    /// recovered without this node.
    pub(crate) async fn handshake_with_all(&self, timeout: Duration) {
        let all = self.other_members().into_iter().map(|node| self.connect(node));
        // A member that does not respond provides no information, so errors are ignored.
        let _ = tokio::time::timeout(timeout, join_all(all)).await;
    }

    /// Returns all other nodes that may be members.
    pub(super) fn other_members(&self) -> BTreeSet<u64> {
        let known: BTreeSet<u64> = self.state.borrow().members().map(|(id, _)| id).collect();
        let at_join = self.identity.enrollment.iter().flat_map(|enrollment| enrollment.peers.keys().copied());
        known.into_iter().chain(at_join).filter(|id| *id != self.base_hello.node).collect()
    }

    /// Returns the removed node that has this key.
    pub(crate) fn removed_by_pin(&self, spki: &str) -> Option<u64> {
        let state = self.state.borrow();
        let removed = |node: &Node| node.state == NodeState::Removed && node.spki == spki;
        state.nodes.iter().find(|(_, node)| removed(node)).map(|(id, _)| *id)
    }
}
