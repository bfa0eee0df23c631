//! Handling of requests from other members.

use super::Inner;
use crate::network::{FrameKind, Service};
use crate::types::{Proposal, TypeConfig, monotonic_ms};
use futures_util::future::BoxFuture;
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use serde::{Serialize, de::DeserializeOwned};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// Time without a network message after which a member may reconnect with a different boot ID, in
/// milliseconds.
const BOOT_ID_EXPIRY_MS: i64 = 3000;

impl Service for Inner {
    fn member_by_pin(&self, spki: &str) -> Option<u64> {
        self.peers.member_by_pin(spki)
    }

    fn look_up_pin(self: Arc<Self>, spki: String) -> BoxFuture<'static, Option<u64>> {
        Box::pin(async move { self.peers.look_up_pin(&spki).await })
    }

    fn removed_by_pin(&self, spki: &str) -> Option<u64> {
        self.peers.removed_by_pin(spki)
    }

    fn reject_removed(&self, hello: &[u8], removed_node: u64) -> Result<Vec<u8>, String> {
        let me = self.peers.base_hello();
        match crate::network::parse_hello(hello) {
            Ok(hello) if me.is_later_generation(&hello) => serde_json::to_vec(&me).map_err(|e| e.to_string()),
            _ => Err(format!(
                "node {removed_node} was removed from the cluster; empty its data directory and join it again"
            )),
        }
    }

    fn handle_hello(&self, hello: &[u8], peer: u64) -> Result<Vec<u8>, String> {
        let hello = crate::network::parse_hello(hello)?;
        if hello.node != peer {
            return Err(format!(
                "this key belongs to node {peer}, not {}; do not copy data directories between nodes",
                hello.node
            ));
        }
        if let Some(why) = hello.incompatibility(&self.peers.base_hello()) {
            return Err(why);
        }
        let now = monotonic_ms();
        let mut boot_ids = self.boot_ids.lock();
        match boot_ids.get(&peer) {
            // Two machines share one identity: the one that connected first wins.
            Some((boot, last_seen_ms))
                if *boot != hello.boot_id && now - last_seen_ms < BOOT_ID_EXPIRY_MS =>
            {
                return Err(format!(
                    "node {peer} is already running on another machine; wipe the cloned machine and \
                     join it as a new node"
                ));
            }
            _ => boot_ids.insert(peer, (hello.boot_id, now)),
        };
        drop(boot_ids);
        serde_json::to_vec(&self.peers.base_hello()).map_err(|e| e.to_string())
    }

    fn handle_request(
        self: Arc<Self>,
        peer: u64,
        kind: FrameKind,
        body: Vec<u8>,
    ) -> BoxFuture<'static, Result<Vec<u8>, String>> {
        if let Some((_, last_seen_ms)) = self.boot_ids.lock().get_mut(&peer) {
            *last_seen_ms = monotonic_ms();
        }
        Box::pin(async move {
            match kind {
                FrameKind::Append => encode_response(self.raft.append_entries(parse(&body)?).await),
                FrameKind::Vote | FrameKind::PreVote if self.is_vote_delayed() => {
                    Err("this voter has just started and does not vote for one election timeout".to_owned())
                }
                FrameKind::Vote => encode_response(self.raft.vote(parse(&body)?).await),
                FrameKind::PreVote => encode_response(self.raft.pre_vote(parse(&body)?).await),
                FrameKind::Transfer => encode_response(self.raft.handle_transfer_leader(parse(&body)?).await),
                FrameKind::Snapshot => {
                    let (header, data) =
                        split_snapshot_frame(&body).ok_or("the snapshot frame is too short")?;
                    let (vote, meta): (VoteOf<TypeConfig>, SnapshotMetaOf<TypeConfig>) = parse(header)?;
                    let snapshot = SnapshotOf::<TypeConfig, _> { meta, snapshot: data.to_vec() };
                    encode_response(self.raft.install_full_snapshot(vote, snapshot).await)
                }
                FrameKind::Propose => {
                    let proposal: Proposal = parse(&body)?;
                    serde_json::to_vec(&self.propose_locally(proposal).await).map_err(|e| e.to_string())
                }
                FrameKind::Member => {
                    let change = parse(&body)?;
                    serde_json::to_vec(&self.change_as_leader(&change).await).map_err(|e| e.to_string())
                }
                FrameKind::Call => {
                    let (length, rest) = body.split_at_checked(2).ok_or("the call frame is too short")?;
                    let length = usize::from(u16::from_be_bytes([length[0], length[1]]));
                    let (kind, body) = rest.split_at_checked(length).ok_or("the call frame is too short")?;
                    match self.handle_builtin_call(kind, body) {
                        Some(answer) => answer,
                        None => {
                            self.handle_call(peer, String::from_utf8_lossy(kind).into_owned(), body.to_vec())
                                .await
                        }
                    }
                }
                FrameKind::Response | FrameKind::Error | FrameKind::Hello => {
                    Err("the frame is not a request".to_owned())
                }
            }
        })
    }

    fn handle_join(
        self: Arc<Self>,
        stream: TlsStream<TcpStream>,
        from: SocketAddr,
    ) -> BoxFuture<'static, ()> {
        Box::pin(crate::bootstrap::serve(self, stream, from))
    }

    fn handle_invitation(
        self: Arc<Self>,
        stream: TlsStream<TcpStream>,
        from: SocketAddr,
    ) -> BoxFuture<'static, ()> {
        Box::pin(crate::bootstrap::serve_invitation(self, stream, from))
    }
}

impl Inner {
    /// Returns whether this node must still reject vote requests after its start.
    fn is_vote_delayed(&self) -> bool {
        self.vote_delay.blocks_votes(monotonic_ms(), self.is_sole_voter.load(Ordering::SeqCst))
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|e| format!("malformed frame: {e}"))
}

fn encode_response<T: Serialize, E: std::fmt::Display>(result: Result<T, E>) -> Result<Vec<u8>, String> {
    serde_json::to_vec(&result.map_err(|e| e.to_string())?).map_err(|e| e.to_string())
}

fn split_snapshot_frame(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = body.split_at_checked(4)?;
    rest.split_at_checked(u32::from_be_bytes(length.try_into().ok()?) as usize)
}
