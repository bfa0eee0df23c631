//! Proposals, written locally or forwarded to the leader.

use super::{Inner, NodeError};
use crate::network::{FrameKind, NetError};
use crate::state::{ApplyOutcome, Command};
use crate::types::{Outcome, Proposal};
use openraft::errors::{ClientWriteError, RaftError};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a proposal waits for a leader to accept it.
pub(super) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ProposeResult {
    Done(Outcome),
    NotLeader(Option<u64>),
    Failed(String),
}

impl Inner {
    pub(crate) async fn propose(&self, command: Command) -> Result<ApplyOutcome, NodeError> {
        let deadline = tokio::time::Instant::now() + PROPOSE_TIMEOUT;
        let proposal = Proposal(command);
        let body = serde_json::to_vec(&proposal).map_err(|e| NodeError::Raft(e.to_string()))?;
        let mut leader_hint = None;
        loop {
            let response = match leader_hint.take().filter(|leader| *leader != self.id) {
                None => self.propose_locally(proposal.clone()).await,
                Some(leader) => {
                    match self.peers.request_once(leader, FrameKind::Propose, &body, PROPOSE_TIMEOUT).await {
                        Ok(response) => serde_json::from_slice(&response)
                            .map_err(|e| NodeError::OutcomeUnknown(e.to_string()))?,
                        // The connection was never established, so nothing was sent.
                        Err(error @ (NetError::Unknown(_) | NetError::Refused { .. })) => {
                            tracing::debug!(%error, "the leader did not accept a proposal");
                            ProposeResult::NotLeader(None)
                        }
                        Err(NetError::Unreachable { address, .. }) if !address.is_empty() => {
                            ProposeResult::NotLeader(None)
                        }
                        Err(error) => return Err(NodeError::OutcomeUnknown(error.to_string())),
                    }
                }
            };
            match response {
                ProposeResult::Done(Outcome(Some(outcome))) => return outcome.map_err(NodeError::Refused),
                ProposeResult::Done(Outcome(None)) => return Ok(ApplyOutcome::Unchanged),
                ProposeResult::Failed(why) => return Err(NodeError::OutcomeUnknown(why)),
                ProposeResult::NotLeader(Some(leader)) if leader != self.id => leader_hint = Some(leader),
                ProposeResult::NotLeader(_) => {}
            }
            if tokio::time::Instant::now() >= deadline {
                return Err(NodeError::NoLeader);
            }
            if leader_hint.is_none() {
                // There is no notification when another node becomes leader, so poll at this interval.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    pub(super) async fn propose_locally(&self, proposal: Proposal) -> ProposeResult {
        // Without a timeout, a leader that has lost quorum would block the caller until quorum returns.
        let Ok(written) = tokio::time::timeout(PROPOSE_TIMEOUT, self.raft.client_write(proposal)).await
        else {
            return ProposeResult::Failed(format!(
                "no quorum confirmed it within {} s",
                PROPOSE_TIMEOUT.as_secs()
            ));
        };
        match written {
            Ok(written) => ProposeResult::Done(written.data),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                ProposeResult::NotLeader(to.leader_id)
            }
            Err(error) => ProposeResult::Failed(error.to_string()),
        }
    }

    pub(super) async fn handle_call(
        &self,
        peer: u64,
        kind: String,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        let handler = self.handler.read().clone();
        match handler {
            Some(handler) => handler(peer, kind, body).await,
            None => Err("this node is not accepting calls yet".to_owned()),
        }
    }
}
