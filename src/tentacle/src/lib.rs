//! Tentacle, the agents' file transfer protocol: session state machine, server, client, and the spool that
//! stores accepted files.
//!
//! Invariant: this crate knows nothing about XML, SQL, Raft or monitoring rules. The caller maps file names
//! to shards, and shard ownership comes from the node daemon's lease updates. All input from peers is bounded
//! in size and time.

#![warn(missing_docs)]

pub mod client;
mod peer;
pub mod protocol;
pub mod server;
pub mod spool;
mod tls;
