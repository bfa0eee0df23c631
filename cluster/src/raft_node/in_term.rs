//! Proposals that are valid only during the proposing leader's term.

use super::propose::PROPOSE_TIMEOUT;
use super::{NodeError, RaftNode};
use crate::state::{ApplyOutcome, Command};
use crate::types::Proposal;
use openraft::errors::ClientWriteError;
use openraft::impls::{ProgressResponder, leader_id_adv::LeaderId};

impl RaftNode {
    /// Writes a command only if this node is still the leader of `term` at the time of the write. A decision
    /// based on one leader's grants and renewals must never be forwarded to the next leader, which may have
    /// granted leases since.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if the command was not written, and [`NodeError::OutcomeUnknown`] if it may
    /// have been.
    pub async fn propose_in_term(&self, term: u64, command: Command) -> Result<ApplyOutcome, NodeError> {
        let leader = LeaderId { term, node_id: self.inner.id };
        let (responder, response) = ProgressResponder::complete_only();
        let writing = async {
            let write = self.inner.raft.write(Proposal(command)).with_leader(leader).responder(responder);
            write.await.map_err(NodeError::raft)?;
            response.await.map_err(|_| NodeError::OutcomeUnknown("Raft stopped".to_owned()))
        };
        let written = tokio::time::timeout(PROPOSE_TIMEOUT, writing).await.map_err(|_| {
            NodeError::OutcomeUnknown(format!(
                "no quorum confirmed it within {} s",
                PROPOSE_TIMEOUT.as_secs()
            ))
        })??;
        match written {
            Ok(written) => match written.data.0 {
                Some(outcome) => outcome.map_err(NodeError::Refused),
                None => Ok(ApplyOutcome::Unchanged),
            },
            Err(ClientWriteError::ForwardToLeader(_)) => Err(NodeError::NoLeader),
            Err(error) => Err(NodeError::raft(error)),
        }
    }
}
