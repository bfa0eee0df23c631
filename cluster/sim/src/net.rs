//! Simulated messaging between hosts, and openraft's network layer on top of it.

use crate::SimConfig;
use crate::node::{Node, running};
use crate::runtime::{Rt, current_pid, sleep_us, spawn_at};
use crate::world::world;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{AsyncRuntime, BasicNode, RaftNetworkFactory, RaftNetworkV2};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum NetError {
    #[error("request timed out")]
    TimedOut,
    #[error("connection refused")]
    Refused,
    #[error("{0}")]
    Remote(String),
}

/// Sends a request to another host. The request and response travel independently of the caller: they may
/// arrive late, even after the caller has timed out.
pub(crate) async fn call<T, F, Fut>(to: usize, ttl: Duration, work: F) -> Result<T, NetError>
where
    T: Send + 'static,
    F: FnOnce(Arc<Node>) -> Fut + Send + 'static,
    Fut: Future<Output = Result<T, NetError>> + Send + 'static,
{
    let from = world(|w| w.host_of(current_pid()));
    let (tx, rx) = oneshot::channel();
    spawn_at(0, async move {
        let Some(request_delay) = world(|w| w.message_delay(from, to)) else { return };
        sleep_us(request_delay).await;
        if world(|w| w.links[from][to].cut > 0) {
            return;
        }
        let response = match running(to) {
            None => Err(NetError::Refused),
            Some(node) => {
                let (done, pending_response) = oneshot::channel();
                spawn_at(node.pid, async move {
                    drop(done.send(work(node).await));
                });
                pending_response.await.unwrap_or(Err(NetError::Refused))
            }
        };
        let Some(response_delay) = world(|w| w.message_delay(to, from)) else { return };
        sleep_us(response_delay).await;
        if world(|w| w.links[to][from].cut == 0) {
            drop(tx.send(response));
        }
    });
    let pending_response = Rt::timeout(ttl, async move {
        match rx.await {
            Ok(response) => response,
            // The message was lost. The caller cannot know that and waits for its timeout.
            Err(_) => std::future::pending().await,
        }
    });
    pending_response.await.unwrap_or(Err(NetError::TimedOut))
}

/// Factory for openraft's network clients.
#[derive(Debug)]
pub(crate) struct Factory;

/// Network client for one target host.
#[derive(Debug)]
pub(crate) struct Client {
    to: usize,
}

impl RaftNetworkFactory<SimConfig> for Factory {
    type Network = Client;
    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Client {
        Client { to: world(|w| w.hosts.get(&target).copied().unwrap_or(0)) }
    }
}

fn remote_error(error: impl std::fmt::Display) -> NetError {
    NetError::Remote(error.to_string())
}

fn to_rpc_result<T>(response: Result<T, NetError>) -> Result<T, RPCError<SimConfig>> {
    response.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
}

impl RaftNetworkV2<SimConfig> for Client {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<SimConfig>, RPCError<SimConfig>> {
        let response = call(self.to, option.soft_ttl(), |node| async move {
            node.raft.append_entries(request).await.map_err(remote_error)
        });
        to_rpc_result(response.await)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<SimConfig>, RPCError<SimConfig>> {
        let response = call(self.to, option.soft_ttl(), |node| async move {
            node.may_vote()?;
            let candidate = request.vote.leader_id.node_id;
            let response = node.raft.vote(request).await.map_err(remote_error)?;
            if response.vote_granted {
                crate::faults::on_vote_granted(node.host, candidate);
            }
            Ok(response)
        });
        to_rpc_result(response.await)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<SimConfig>, RPCError<SimConfig>> {
        let response = call(self.to, option.soft_ttl(), |node| async move {
            node.may_vote()?;
            node.raft.pre_vote(request).await.map_err(remote_error)
        });
        to_rpc_result(response.await)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<SimConfig>, RPCError<SimConfig>> {
        let response = call(self.to, option.soft_ttl(), |node| async move {
            node.raft.handle_transfer_leader(request).await.map_err(remote_error)
        });
        to_rpc_result(response.await)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<SimConfig>,
        snapshot: SnapshotOf<SimConfig, Vec<u8>>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<SimConfig>, StreamingError<SimConfig>> {
        let ttl = option.hard_ttl().max(Duration::from_secs(10));
        let sending = call(self.to, ttl, move |node| async move {
            node.raft.install_full_snapshot(vote, snapshot).await.map_err(remote_error)
        });
        match Rt::select2(cancel, sending).await {
            openraft::async_runtime::Select2::First(closed) => Err(StreamingError::Closed(closed)),
            openraft::async_runtime::Select2::Second(response) => {
                response.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))
            }
        }
    }
}
