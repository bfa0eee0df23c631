//! Lookup of unknown keys through the members that this node already knows.

use super::{Lane, Peers};
use crate::identity::Peer;
use crate::network::FrameKind;
use crate::raft_node::{PIN_CALL, RPC_TIMEOUT, call_frame};
use crate::state::{MAX_NODES, NodeState};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of members queried for a key, and the minimum interval between two lookups.
const MAX_QUERIED_MEMBERS: usize = 8;
const MIN_LOOKUP_INTERVAL: Duration = Duration::from_millis(200);

impl Peers {
    /// Queries the known members for the owner of a key. A node that was admitted while this one was offline
    /// may be the leader by now. Each response is trusted because its sender's key is pinned, and one that
    /// reports a removal overrides all others.
    pub(crate) async fn look_up_pin(self: &Arc<Self>, spki: &str) -> Option<u64> {
        {
            let mut last_lookup = self.last_lookup.lock();
            // Rate limit, so that unknown peers cannot trigger unlimited lookups.
            if last_lookup.is_some_and(|at| at.elapsed() < MIN_LOOKUP_INTERVAL) {
                return None;
            }
            *last_lookup = Some(Instant::now());
        }
        let mut known: Vec<u64> = {
            let state = self.state.borrow();
            let enrollment = self.identity.enrollment.as_ref()?;
            let at_join = enrollment.peers.keys().copied().filter(|id| !state.nodes.contains_key(id));
            state
                .members()
                .map(|(id, _)| id)
                .chain(at_join)
                .filter(|id| *id != self.base_hello.node)
                .collect()
        };
        known.truncate(MAX_QUERIED_MEMBERS);
        let frame = call_frame(PIN_CALL, spki.as_bytes())?;
        let requests =
            known.iter().map(|id| self.request(*id, Lane::Call, FrameKind::Call, &frame, RPC_TIMEOUT));
        let mut found = None;
        for response in futures_util::future::join_all(requests).await.into_iter().flatten() {
            match serde_json::from_slice::<Option<(u64, String, NodeState)>>(&response) {
                Ok(Some((_, _, NodeState::Removed))) => return None,
                Ok(Some((id, address, _))) => found = Some((id, address)),
                Ok(None) | Err(_) => {}
            }
        }
        let (id, address) = found?;
        if self.state.borrow().nodes.contains_key(&id) {
            return self.member_by_pin(spki);
        }
        tracing::info!(
            node = id,
            "another member confirmed a node that was admitted while this node was offline"
        );
        let mut relayed = self.relayed.lock();
        if relayed.len() >= MAX_NODES {
            relayed.clear();
        }
        relayed.insert(id, Peer { spki: spki.to_owned(), address });
        Some(id)
    }
}
