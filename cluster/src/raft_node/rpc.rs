//! Built-in calls between members, which bypass the custom handler: clock readings, key lookups and the
//! applied index.

use super::{Config, Inner};
use crate::identity::Identity;
use crate::network::{FrameKind, Lane};
use crate::state::ClusterState;
use crate::types::unix_ms;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Prefix of the kinds of all built-in calls.
const PREFIX: &str = "raft/";
const CLOCK_CALL: &str = "raft/clock";
const APPLIED_CALL: &str = "raft/applied";
/// The call that looks up the owner of a key.
pub(crate) const PIN_CALL: &str = "raft/pin";
/// Timeout for a built-in call.
pub(crate) const RPC_TIMEOUT: Duration = Duration::from_millis(400);
/// Timeout for catching up with the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Encodes the body of a call frame. Returns `None` if `kind` is too long.
pub(crate) fn call_frame(kind: &str, body: &[u8]) -> Option<Vec<u8>> {
    let length = u16::try_from(kind.len()).ok()?;
    Some([&length.to_be_bytes()[..], kind.as_bytes(), body].concat())
}

impl Inner {
    /// Handles a built-in call. Returns `None` if the call is not a built-in one.
    pub(super) fn handle_builtin_call(&self, kind: &[u8], body: &[u8]) -> Option<Result<Vec<u8>, String>> {
        let kind = std::str::from_utf8(kind).ok().filter(|kind| kind.starts_with(PREFIX))?;
        let response = match kind {
            CLOCK_CALL => serde_json::to_vec(&unix_ms()),
            APPLIED_CALL => {
                let view = self.view();
                serde_json::to_vec(&view.is_leader.then_some(view.applied_index))
            }
            PIN_CALL => {
                let state = self.snapshot();
                let spki = String::from_utf8_lossy(body);
                let known = state.nodes.iter().find(|(_, node)| node.spki == spki);
                serde_json::to_vec(&known.map(|(id, node)| (*id, node.address.clone(), node.state)))
            }
            _ => return Some(Err(format!("unknown call {kind}; update the node with the older version"))),
        };
        Some(response.map_err(|e| e.to_string()))
    }

    async fn builtin_call<T: serde::de::DeserializeOwned>(&self, node: u64, kind: &str) -> Option<T> {
        let frame = call_frame(kind, &[])?;
        let response =
            self.peers.request(node, Lane::Call, FrameKind::Call, &frame, RPC_TIMEOUT).await.ok()?;
        serde_json::from_slice(&response).ok()
    }

    /// Returns the cluster time in Unix milliseconds: the median of the wall clocks of the voters that
    /// respond promptly.
    pub(crate) async fn cluster_time_ms(&self) -> i64 {
        let voters = self.view().voters;
        let others = voters.iter().filter(|id| **id != self.id);
        let responses = join_all(others.map(|id| self.builtin_call::<i64>(*id, CLOCK_CALL))).await;
        let mut clocks: Vec<i64> = responses.into_iter().flatten().collect();
        if voters.contains(&self.id) || clocks.is_empty() {
            clocks.push(unix_ms());
        }
        clocks.sort_unstable();
        clocks[(clocks.len() - 1) / 2]
    }

    /// Waits, with a timeout, until this node has applied everything that the leader has. Returns whether
    /// there is a leader.
    pub(crate) async fn catch_up(&self) -> bool {
        let deadline = tokio::time::Instant::now() + CATCH_UP_TIMEOUT;
        let mut leader_index = None;
        while tokio::time::Instant::now() < deadline {
            let view = self.view();
            if view.is_leader {
                return true;
            }
            if leader_index.is_none()
                && let Some(leader) = view.leader
            {
                leader_index = self.builtin_call::<Option<u64>>(leader, APPLIED_CALL).await.flatten();
            }
            if leader_index.is_some_and(|index| view.applied_index >= index) {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        leader_index.is_some()
    }

    pub(crate) fn snapshot(&self) -> Arc<ClusterState> {
        Arc::clone(&self.state.borrow())
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.state.clone()
    }

    pub(crate) fn identity(&self) -> &Identity {
        self.peers.identity()
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn spki(&self) -> &str {
        &self.peers.identity().spki
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.view().leader
    }
}
