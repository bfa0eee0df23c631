//! The data server: the one judge of the agents in its shards. It follows the watch stream, takes in agents' files and what
//! other servers find out ([`elpis_source_api`]), keeps the states, and writes them in batches.
//!
//! Pure parts decide ([`shards`], [`pack`]); a thin loop around them waits and hands over. Invariant: nothing is read before
//! the fence is raised, and no state in memory outlives the session it was read in.
#![forbid(unsafe_code)]

mod base;
pub mod data;
mod fence;
mod health;
mod interner;
pub mod pack;
mod reader;
mod roster;
mod session;
pub mod shards;
mod thread;
mod unknown;

/// How a server ended without a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It was told to stop, and has written what it had.
    Stopped,
    /// Another process has its role: it must exit (code 3).
    Superseded,
}

/// Why a server cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The node agent is not there, or speaks another version.
    #[error("the server cannot follow its node agent: {0}")]
    Link(#[from] elpis_node_api::LinkError),
    /// The spool's folders cannot be used.
    #[error("the data server cannot use its spool: {0}")]
    Spool(#[from] elpis_tentacle::spool::SpoolError),
    /// Other servers cannot deliver.
    #[error("cannot listen on {path}: {source}; is its folder this server's own?", path = path.display())]
    Listen {
        /// The socket.
        path: std::path::PathBuf,
        /// Why not.
        source: std::io::Error,
    },
    /// The files that record crashes cannot be used.
    #[error("cannot record reports in progress in {path}: {source}; check the disk and the folder's owner", path = path.display())]
    Crashes {
        /// Their folder.
        path: std::path::PathBuf,
        /// Why not.
        source: std::io::Error,
    },
    /// The system gives no thread for the main loop.
    #[error("the server's main loop cannot start: {0}; raise the limit of threads or free memory")]
    Thread(#[source] std::io::Error),
    /// A fault of the program.
    #[error("the server's main loop ended by a panic; the log says where; it has to be restarted")]
    Panicked,
}
