//! The contract between the judge of a shard and the sources of readings: what a source is told to find out, what it
//! delivers, and how that is acknowledged.
//!
//! A source holds no state of modules and knows no database. It keeps a reading until the judge says that it stands, and
//! delivers it again after every interruption; a check's slot, or a report's number, makes it count once.
//!
//! ```text
//! source ── wants these shards, readings ──► judge
//!        ◄── checks of the shards, taken ───
//! ```
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod backlog;
mod judge;
mod types;
mod wire;

pub use backlog::Backlog;
pub use judge::{Heard, Judge, Way};
pub use types::*;
pub use wire::{Frames, WireError, frame};

use std::path::{Path, PathBuf};

/// The socket through which the judges of other nodes are reached from the node whose `node.sock` this is.
pub fn relay_beside(node_socket: &Path) -> PathBuf {
    node_socket.parent().unwrap_or_else(|| Path::new("")).join("relay/readings.sock")
}

/// The judge's socket on the node whose `node.sock` this is. It has a folder of its own: there its server may make it, and
/// other users may not.
pub fn socket_beside(node_socket: &Path) -> PathBuf {
    node_socket.parent().unwrap_or_else(|| Path::new("")).join("judge/readings.sock")
}
