//! Lookup of unknown keys through the members that this node already knows.

use super::{Lane, Peers};
use crate::identity::Peer;
use crate::network::Kind;
use crate::raft_node::{ASK, PIN, call_frame};
use crate::state::{MAX_NODES, NodeState};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

/// Maximum number of members queried for a key, and the minimum interval between two lookups.
const RELAYS: usize = 8;
const RELAY_PAUSE: Duration = Duration::from_millis(200);

impl Peers {
    /// Queries the known members for the owner of a key. A node that was admitted while this one was offline
    /// may be the leader by now. Each response is trusted because its sender's key is pinned, and one that
    /// reports a removal overrides all others.
    pub(crate) async fn learn(self: &Arc<Self>, spki: &str) -> Option<u64> {
        {
            let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
            // Rate limit, so that unknown peers cannot trigger unlimited lookups.
            if asked.is_some_and(|at| at.elapsed() < RELAY_PAUSE) {
                return None;
            }
            *asked = Some(Instant::now());
        }
        let mut known: Vec<u64> = {
            let state = self.state.borrow();
            let place = self.identity.place.as_ref()?;
            let at_join = place.peers.keys().copied().filter(|id| !state.nodes.contains_key(id));
            state.members().map(|(id, _)| id).chain(at_join).filter(|id| *id != self.me.node).collect()
        };
        known.truncate(RELAYS);
        let frame = call_frame(PIN, spki.as_bytes())?;
        let asking = known.iter().map(|id| self.ask(*id, Lane::Call, Kind::Call, &frame, ASK));
        let mut found = None;
        for answer in futures_util::future::join_all(asking).await.into_iter().flatten() {
            match serde_json::from_slice::<Option<(u64, String, NodeState)>>(&answer) {
                Ok(Some((_, _, NodeState::Removed))) => return None,
                Ok(Some((id, address, _))) => found = Some((id, address)),
                Ok(None) | Err(_) => {}
            }
        }
        let (id, address) = found?;
        if self.state.borrow().nodes.contains_key(&id) {
            return self.pinned(spki);
        }
        tracing::info!(
            node = id,
            "another member confirmed a node that was admitted while this node was offline"
        );
        let mut relayed = self.relayed.lock().unwrap_or_else(PoisonError::into_inner);
        if relayed.len() >= MAX_NODES {
            relayed.clear();
        }
        relayed.insert(id, Peer { spki: spki.to_owned(), address });
        Some(id)
    }
}
