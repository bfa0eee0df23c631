//! Forwards the machine's journal to a log server as syslog records (RFC 5424) over TLS (RFC 5425). [`Client`]
//! sends other messages in the same way.
//!
//! The protocol has no acknowledgements, so anything that a broken connection may have lost is resent. A
//! record may arrive twice, but none is skipped while it is still in the journal.

mod client;
mod forward;
mod position;
mod record;
mod tls;

pub use client::{Client, Connection};
pub use forward::{Config, Timing, run};
pub use record::{MAX_MESSAGE_BYTES, Message};
pub use tls::Server;

/// Reason why the journal cannot be forwarded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log server is unreachable or rejected the connection.
    #[error("log server {server}: {reason}")]
    Server {
        /// Host and port.
        server: String,
        /// Description of the failure.
        reason: String,
    },
    /// A local file operation failed.
    #[error("{operation}: {error}")]
    File {
        /// The operation that failed.
        operation: String,
        /// The underlying I/O error.
        error: std::io::Error,
    },
    /// The journal cannot be read.
    #[error("journal: {0}")]
    Journal(String),
}
