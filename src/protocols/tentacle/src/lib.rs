//! Tentacle, the agents' file transfer protocol: session state machine, client, the cluster's server with the spool that
//! stores accepted files, the standalone server, and the sync client that fetches files from it.
//!
//! Invariant: this crate knows nothing about XML, SQL, Raft or monitoring rules. The caller maps file names
//! to shards, and shard ownership comes from the node daemon's lease updates. All input from peers is bounded
//! in size and time.

#![warn(missing_docs)]

pub mod agent_files;
pub mod audit;
mod backoff;
pub mod client;
mod connection;
pub mod files;
mod peer;
pub mod protocol;
pub mod server;
pub mod spool;
pub mod standalone;
pub mod sync;
pub mod tls;
