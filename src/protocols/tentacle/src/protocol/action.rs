//! The I/O actions that a session's caller must perform, and their results.

use super::Verb;

/// The next step that the caller must perform.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Send these bytes to the peer.
    Write(Vec<u8>),
    /// The peer has sent the correct password, or something else. The response follows, and the caller may delay it.
    PasswordChecked(bool),
    /// Decide whether to receive this file. Respond with [`ActionResult::Accepted`] or
    /// [`ActionResult::Rejected`].
    Offer {
        /// Validated file name.
        name: String,
        /// Payload size in bytes, within the limit.
        size: u64,
    },
    /// Store this file. Respond with [`ActionResult::Accepted`] once it is durable, or with
    /// [`ActionResult::Rejected`].
    Store {
        /// Validated file name.
        name: String,
        /// Complete, uncompressed file content, within the limit.
        content: Vec<u8>,
    },
    /// Read this file for the peer. Respond with [`ActionResult::Content`], [`ActionResult::Missing`] or
    /// [`ActionResult::Rejected`].
    Fetch {
        /// Validated file name.
        name: String,
    },
    /// List the directory that would hold a file of this name. Respond with [`ActionResult::Content`], which has a line
    /// for each entry, or with [`ActionResult::Missing`].
    List {
        /// A validated file name, or empty.
        name: String,
    },
    /// Delete the file that was fetched last, whose content has been sent. Respond with [`ActionResult::Accepted`] or
    /// [`ActionResult::Rejected`].
    Remove,
    /// Record a finished or rejected transfer in the audit log.
    Audit(Transfer),
    /// Close the connection. The reason is only for logging.
    Close(Closed),
}

/// Result of an [`Action`].
#[derive(Debug)]
pub enum ActionResult {
    /// The offer was accepted, or the file was stored or deleted.
    Accepted,
    /// The action failed. The peer gets the reason if the command has a place for it.
    Rejected(&'static str),
    /// Content of the requested file or directory.
    Content(Vec<u8>),
    /// The requested file does not exist.
    Missing,
}

/// A transfer and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The command.
    pub verb: Verb,
    /// The file name; an invalid one is shortened.
    pub name: String,
    /// The uncompressed size if it is known, otherwise the announced size or 0.
    pub bytes: u64,
    /// `ok`, or the reason for the failure.
    pub result: &'static str,
}

/// Reason why a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The peer sent `QUIT`.
    Quit,
    /// The connection was closed or has failed.
    Disconnected,
    /// The peer was idle or too slow.
    TimeOut,
    /// The command is invalid or not enabled.
    Unknown(String),
    /// The command line is too long.
    TooLong,
    /// The password is missing or wrong.
    Denied,
    /// The caller reported a result that does not match the outstanding action.
    Internal,
}
