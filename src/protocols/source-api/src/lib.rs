//! The protocol between a shard's data server and the sources of readings: the checks assigned to a source,
//! the readings that it delivers, and their acknowledgement.
//!
//! A source holds no module state and has no database access. It keeps each reading until the data server
//! confirms that it is committed, and redelivers it after every interruption. Readings are deduplicated by
//! the check's slot or the report's number.
//!
//! ```text
//! source ── shard subscription, readings ──────────► data server
//!        ◄── check assignments, acknowledgements ───
//! ```
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod backlog;
mod client;
mod connections;
pub mod poller;
mod routes;
mod site_client;
#[cfg(test)]
mod tests;
pub mod tunnel;
mod types;
mod wire;

pub use backlog::Backlog;
pub use client::{DataServerClient, Route, SourceEvent};
pub use connections::{ConnectionId, Connections, Identity};
pub use routes::{Routes, ShardRoute, poller_routes, routes_of};
pub use site_client::{SiteClient, SiteResponses};
pub use types::*;
pub use wire::{FrameReader, WireError, decode, encode, encode_frame};

use std::path::{Path, PathBuf};

/// Returns the path of the relay socket, through which the data servers of other nodes are reached.
/// `node_socket` is the path of this node's `node.sock`.
pub fn relay_socket_path(node_socket: &Path) -> PathBuf {
    node_socket.parent().unwrap_or_else(|| Path::new("")).join("relay/readings.sock")
}

/// Returns the path of the data server's socket, given the path of the node's `node.sock`. The socket has its
/// own directory, in which only the data server's user may create it.
pub fn data_server_socket_path(node_socket: &Path) -> PathBuf {
    node_socket.parent().unwrap_or_else(|| Path::new("")).join("judge/readings.sock")
}
