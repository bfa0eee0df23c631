//! Framed messages between members over mutual TLS.
//!
//! A frame consists of a length (u32), a kind (u8) and a body. A connection carries one request at a time.
//! Heartbeats, log entries, votes, snapshots, proposals and custom calls each use a separate connection, so
//! that they do not block each other.

mod client;
mod server;

pub use client::{Client, Factory, Lane, Peers};
pub(crate) use server::parse;
pub use server::{Service, serve};

use crate::profile::Greeting;
use crate::types::PROTOCOL;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Maximum frame size in bytes: a snapshot plus its header.
pub const FRAME_MAX: usize = crate::state_machine::SNAPSHOT_MAX + 64 * 1024;
/// Maximum frame size in bytes before the peer is authenticated.
pub const GREETING_MAX: usize = 16 * 1024;
/// Timeout for connecting to a member.
pub const CONNECT: Duration = Duration::from_secs(3);
/// Timeout for the TLS handshake and the hello exchange. It is generous because a busy machine is slow at
/// both, and starting over would take even longer.
pub const HANDSHAKE: Duration = Duration::from_secs(10);
/// Timeout for the rest of a frame after its length has arrived.
pub const BODY: Duration = Duration::from_secs(10);

/// The type of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    Answer = 0,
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

impl Kind {
    const ALL: [Kind; 11] = [
        Kind::Answer,
        Kind::Error,
        Kind::Hello,
        Kind::Append,
        Kind::Vote,
        Kind::PreVote,
        Kind::Snapshot,
        Kind::Transfer,
        Kind::Propose,
        Kind::Member,
        Kind::Call,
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
    pub(crate) profile: Option<Greeting>,
}

impl Hello {
    /// Returns the reason why this peer is incompatible with the local node, if there is one.
    pub(crate) fn misfit(&self, mine: &Hello) -> Option<String> {
        if self.protocol != mine.protocol {
            return Some(format!(
                "protocol {} is incompatible with protocol {PROTOCOL}; update the node with the older \
             version",
                self.protocol
            ));
        }
        if self.cluster != mine.cluster {
            return Some(format!(
                "cluster ID {} does not match {}; the node belongs to another cluster",
                self.cluster, mine.cluster
            ));
        }
        if self.generation != mine.generation {
            let (late, early) = if self.generation > mine.generation { (self, mine) } else { (mine, self) };
            return Some(format!(
                "the cluster was recovered as generation {} without node {}, which is in generation \
                 {}: reset node {}, empty its data directory and join it again",
                late.generation, early.node, early.generation, early.node
            ));
        }
        match (&self.profile, &mine.profile) {
            (Some(its), Some(own)) => its.misfit(self.node, own, mine.node),
            (None, Some(own)) if own.step > 0 => Some(format!(
                "the version on node {} is too old to support the cluster's timing profile; update it",
                self.node
            )),
            _ => None,
        }
    }

    /// Returns whether the sender is in a later generation of the same cluster as `local`.
    pub(crate) fn is_later(&self, mine: &Hello) -> bool {
        (self.protocol, &self.cluster) == (mine.protocol, &mine.cluster) && self.generation > mine.generation
    }
}

pub(crate) async fn write_frame<W: AsyncWrite + Unpin>(
    to: &mut W,
    kind: Kind,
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
) -> io::Result<(Kind, Vec<u8>)> {
    let length = from.read_u32().await? as usize;
    if length == 0 || length > max {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("invalid frame length of {length} bytes; the maximum is {max}"),
        ));
    }
    let mut body = vec![0; length];
    tokio::time::timeout(BODY, from.read_exact(&mut body)).await.map_err(io::Error::other)??;
    let number = body.remove(0);
    let kind = Kind::ALL
        .get(usize::from(number))
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, format!("unknown frame type {number}")))?;
    Ok((*kind, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misfit_says_who_must_be_reset() {
        let hello = |cluster: &str, generation, node| Hello {
            protocol: PROTOCOL,
            cluster: cluster.to_owned(),
            generation,
            node,
            boot_id: String::new(),
            profile: None,
        };
        let (old, new) = (hello("c", 1, 2), hello("c", 2, 4));
        assert_eq!(old.misfit(&hello("c", 1, 3)), None);
        for why in [old.misfit(&new), new.misfit(&old)] {
            assert!(why.unwrap().contains("reset node 2, empty its data directory and join it again"));
        }
        assert!(new.is_later(&old) && !old.is_later(&new) && !old.is_later(&old));
        let stranger = hello("d", 3, 5);
        assert!(stranger.misfit(&old).unwrap().contains("another cluster") && !stranger.is_later(&old));
        assert!(Hello { protocol: 9, ..new }.misfit(&old).unwrap().contains("protocol 9"));
    }
}
