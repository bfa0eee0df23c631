//! The data server, which alone evaluates the agents in its shards. It follows the node daemon's lease
//! updates, ingests agent reports and the readings of other services ([`elpis_source_api`]), holds the module
//! states, and writes them in batches.
//!
//! Modules without I/O ([`shards`], [`batch`]) make the decisions, and a thin event loop around them does the
//! I/O. Invariant: no state is read before the fence is raised, and no in-memory state outlives the session
//! in which it was read.
#![forbid(unsafe_code)]

mod agent_cache;
pub mod batch;
mod context;
pub mod data;
mod fence;
mod health;
mod interner;
mod lag;
mod loader;
mod module_copies;
mod problems;
mod session;
mod shard_load;
pub mod shards;
mod spool_errors;
mod thread;
mod unknown_detection;

/// The reason why the data server exited without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The server was asked to stop and has written its pending data.
    Stopped,
    /// Another process has taken over the role, so this one must exit (code 3).
    Superseded,
}

/// A fatal error of the data server.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The node daemon is unreachable or uses a different protocol version.
    #[error("the data server cannot connect to the node daemon: {0}")]
    Link(#[from] elpis_node_api::NodeApiError),
    /// The spool directories cannot be used.
    #[error("the data server cannot use its spool: {0}")]
    Spool(#[from] elpis_tentacle::spool::SpoolError),
    /// The socket for sources cannot be opened.
    #[error("cannot listen on {path}: {source}; check that the data server's user owns the directory", path = path.display())]
    Listen {
        /// Path of the socket.
        path: std::path::PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The crash record files cannot be used.
    #[error("cannot record reports in progress in {path}: {source}; check the disk and the directory's owner", path = path.display())]
    Crashes {
        /// The directory that contains the files.
        path: std::path::PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The thread for the main loop cannot be created.
    #[error("cannot start the data server's main loop: {0}; raise the thread limit or free up memory")]
    Thread(#[source] std::io::Error),
    /// The main loop panicked because of a bug.
    #[error("the data server's main loop panicked; see the log for details and restart the service")]
    Panicked,
}
