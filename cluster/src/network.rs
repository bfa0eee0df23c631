//! Framed messages between members over mutual TLS.
//!
//! A frame consists of a length (u32), a kind (u8) and a body. A connection carries one request at a time.
//! Heartbeats, log entries, votes, snapshots, proposals and custom calls each use a separate connection, so
//! that they do not block each other.

mod client;
mod server;

pub use client::{Client, Lane, NetworkFactory, Peers};
pub(crate) use server::parse_hello;
pub use server::{Service, serve};

use crate::profile::ProfileHandshake;
use crate::types::PROTOCOL_VERSION;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Maximum frame size in bytes: a snapshot plus its header.
pub const MAX_FRAME_BYTES: usize = crate::state_machine::MAX_SNAPSHOT_BYTES + 64 * 1024;
/// Maximum frame size in bytes before the peer is authenticated.
pub const MAX_HANDSHAKE_FRAME_BYTES: usize = 16 * 1024;
/// Timeout for connecting to a member.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the TLS handshake and the hello exchange. It is generous because a busy machine is slow at
/// both, and starting over would take even longer.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the rest of a frame after its length has arrived.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The type of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    Response = 0,
    Error = 1,
    Hello = 2,
    Append = 3,
    Vote = 4,
    PreVote = 5,
    Snapshot = 6,
    Transfer = 7,
    Propose = 8,
    Member = 9,
    Call = 10,
}

impl FrameKind {
    const ALL: [FrameKind; 11] = [
        FrameKind::Response,
        FrameKind::Error,
        FrameKind::Hello,
        FrameKind::Append,
        FrameKind::Vote,
        FrameKind::PreVote,
        FrameKind::Snapshot,
        FrameKind::Transfer,
        FrameKind::Propose,
        FrameKind::Member,
        FrameKind::Call,
    ];
}

/// An error in a request to a member.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    #[error(
        "node {0} is unknown to this node; wait until this node has caught up, or check the list of members"
    )]
    Unknown(u64),
    #[error("node {node} at {address}: {why}")]
    Unreachable { node: u64, address: String, why: String },
    #[error("node {0} did not respond in time")]
    Timeout(u64),
    #[error("node {node} rejected the request: {why}")]
    Refused { node: u64, why: String },
}

/// The first frame that each side sends on a connection between members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) protocol: u16,
    pub(crate) cluster: String,
    pub(crate) generation: u64,
    pub(crate) node: u64,
    pub(crate) boot_id: String,
    /// `None` if the sender's version has no timing profiles.
    #[serde(default)]
    pub(crate) profile: Option<ProfileHandshake>,
}

impl Hello {
    /// Returns the reason why this peer is incompatible with the local node, if there is one.
    pub(crate) fn incompatibility(&self, local: &Hello) -> Option<String> {
        if self.protocol != local.protocol {
            return Some(format!(
                "protocol {} is incompatible with protocol {PROTOCOL_VERSION}; update the node with the older \
                 version",
                self.protocol
            ));
        }
        if self.cluster != local.cluster {
            return Some(format!(
                "cluster ID {} does not match {}; the node belongs to another cluster",
                self.cluster, local.cluster
            ));
        }
        if self.generation != local.generation {
            let (newer, older) =
                if self.generation > local.generation { (self, local) } else { (local, self) };
            return Some(format!(
                "the cluster was recovered as generation {} without node {}, which is in generation \
                 {}: reset node {}, empty its data directory and join it again",
                newer.generation, older.node, older.generation, older.node
            ));
        }
        match (&self.profile, &local.profile) {
            (Some(peer_profile), Some(local_profile)) => {
                peer_profile.incompatibility(self.node, local_profile, local.node)
            }
            (None, Some(local_profile)) if local_profile.step > 0 => Some(format!(
                "the version on node {} is too old to support the cluster's timing profile; update it",
                self.node
            )),
            _ => None,
        }
    }

    /// Returns whether the sender is in a later generation of the same cluster as `local`.
    pub(crate) fn is_later_generation(&self, local: &Hello) -> bool {
        (self.protocol, &self.cluster) == (local.protocol, &local.cluster)
            && self.generation > local.generation
    }
}

pub(crate) async fn write_frame<W: AsyncWrite + Unpin>(
    to: &mut W,
    kind: FrameKind,
    body: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(body.len() + 1).map_err(io::Error::other)?;
    let mut frame = Vec::with_capacity(body.len() + 5);
    frame.extend_from_slice(&length.to_be_bytes());
    frame.push(kind as u8);
    frame.extend_from_slice(body);
    to.write_all(&frame).await?;
    to.flush().await
}

/// Reads a frame. There is no timeout for its length, because a member may send no request for hours.
pub(crate) async fn read_frame<R: AsyncRead + Unpin>(
    from: &mut R,
    max: usize,
) -> io::Result<(FrameKind, Vec<u8>)> {
    let length = from.read_u32().await? as usize;
    if length == 0 || length > max {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("invalid frame length of {length} bytes; the maximum is {max}"),
        ));
    }
    let mut body = vec![0; length];
    tokio::time::timeout(BODY_TIMEOUT, from.read_exact(&mut body)).await.map_err(io::Error::other)??;
    let number = body.remove(0);
    let kind = FrameKind::ALL
        .get(usize::from(number))
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, format!("unknown frame type {number}")))?;
    Ok((*kind, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incompatibility_names_the_node_to_reset() {
        let hello = |cluster: &str, generation, node| Hello {
            protocol: PROTOCOL_VERSION,
            cluster: cluster.to_owned(),
            generation,
            node,
            boot_id: String::new(),
            profile: None,
        };
        let (old, new) = (hello("c", 1, 2), hello("c", 2, 4));
        assert_eq!(old.incompatibility(&hello("c", 1, 3)), None);
        for why in [old.incompatibility(&new), new.incompatibility(&old)] {
            assert!(why.unwrap().contains("reset node 2, empty its data directory and join it again"));
        }
        assert!(
            new.is_later_generation(&old) && !old.is_later_generation(&new) && !old.is_later_generation(&old)
        );
        let foreign = hello("d", 3, 5);
        assert!(
            foreign.incompatibility(&old).unwrap().contains("another cluster")
                && !foreign.is_later_generation(&old)
        );
        assert!(Hello { protocol: 9, ..new }.incompatibility(&old).unwrap().contains("protocol 9"));
    }
}
