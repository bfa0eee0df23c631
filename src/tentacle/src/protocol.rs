//! Server side of a Tentacle session as a sans-I/O state machine: it consumes bytes and time, and produces
//! actions.
//!
//! The caller passes every read to [`Session::input`], performs the actions from [`Session::next_action`],
//! reports the result of each action that requires one to [`Session::complete`], and calls
//! [`Session::expire`] at [`Session::deadline`]. The protocol is lock-step: the caller must not read while a
//! result is outstanding.

mod command;
mod name;

pub use command::Command;
pub use name::{file_name, is_valid_name};

use md5::{Digest as _, Md5};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Size and time limits of a session.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of an uploaded file, in bytes.
    pub max_file_size: u64,
    /// Maximum time without data from the peer.
    pub idle_timeout: Duration,
    /// Maximum time to receive a complete command line.
    pub command_timeout: Duration,
    /// Maximum time to receive a complete payload.
    pub transfer_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            max_file_size: 2_000_000,
            // Pandora FMS's timeout of one second, times four attempts (the first one and three retries).
            idle_timeout: Duration::from_secs(4),
            command_timeout: Duration::from_secs(20),
            transfer_timeout: Duration::from_secs(300),
        }
    }
}

/// Length in bytes at which an unterminated command line ends the session. A line that arrives complete may
/// be twice as long.
const MAX_COMMAND_BYTES: usize = 1024;
/// Maximum number of bytes to buffer when the peer sends ahead while a result is outstanding.
const MAX_READ_AHEAD_BYTES: usize = 64 * 1024;

/// The next step that the caller must perform.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Send these bytes to the peer.
    Write(Vec<u8>),
    /// Decide whether to receive this file. Respond with [`ActionResult::Accepted`] or
    /// [`ActionResult::Rejected`].
    Offer {
        /// Validated file name.
        name: String,
        /// File size in bytes, within the limit.
        size: u64,
    },
    /// Store this file. Respond with [`ActionResult::Accepted`] once it is durable, or with
    /// [`ActionResult::Rejected`].
    Store {
        /// Validated file name.
        name: String,
        /// Complete file content.
        content: Vec<u8>,
    },
    /// Read this file for the peer. Respond with [`ActionResult::Content`] or [`ActionResult::Missing`].
    Fetch {
        /// Validated file name.
        name: String,
    },
    /// Close the connection. The reason is only for logging.
    Close(Closed),
}

/// Result of an [`Action`].
#[derive(Debug)]
pub enum ActionResult {
    /// The offer was accepted, or the file was stored.
    Accepted,
    /// The file was rejected. The reason is sent to the peer in parentheses.
    Rejected(&'static str),
    /// Content of the requested file.
    Content(Vec<u8>),
    /// The requested file does not exist.
    Missing,
}

/// Reason why a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The peer sent `QUIT`.
    Quit,
    /// The peer was idle or too slow.
    TimeOut,
    /// The command is invalid or unsupported.
    Unknown(String),
    /// The command line is too long.
    TooLong,
    /// The password is missing or wrong.
    Denied,
    /// The caller reported a result that does not match the outstanding action.
    Internal,
}

/// State machine for one connection.
#[derive(Debug)]
pub struct Session {
    limits: Limits,
    password: Option<String>,
    state: State,
    buffer: Vec<u8>,
    actions: VecDeque<Action>,
    last_activity: Instant,
    phase_started: Instant,
}

#[derive(Debug)]
enum State {
    /// Waiting for the password, which must come first.
    Password,
    Command,
    /// Waiting for the result of an [`Action::Offer`].
    Offering {
        name: String,
        size: u64,
    },
    Payload {
        name: String,
        size: u64,
    },
    /// Waiting for the result of an [`Action::Store`].
    Storing,
    /// Waiting for the result of an [`Action::Fetch`].
    Fetching,
    /// `RECV SIZE` has been sent; waiting for the peer to confirm with `RECV OK` or to decline.
    Announced {
        content: Vec<u8>,
    },
    Closed,
}

impl Session {
    /// Creates a session. If `password` is set, the peer must authenticate first.
    pub fn new(limits: Limits, password: Option<&str>, now: Instant) -> Session {
        Session {
            limits,
            password: password.map(digest),
            state: if password.is_some() { State::Password } else { State::Command },
            buffer: Vec::new(),
            actions: VecDeque::new(),
            last_activity: now,
            phase_started: now,
        }
    }

    /// Processes the bytes of one read.
    pub fn input(&mut self, bytes: &[u8], now: Instant) {
        if bytes.is_empty() || matches!(self.state, State::Closed) {
            return;
        }
        self.last_activity = now;
        if self.buffer.len() + bytes.len() > self.buffer_limit() {
            return self.close(Closed::TooLong);
        }
        self.buffer.extend_from_slice(bytes);
        self.advance(now);
    }

    /// Returns the next action to perform, if any.
    pub fn next_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Returns whether the session is waiting for the peer, so that the caller should read.
    pub fn wants_input(&self) -> bool {
        matches!(
            self.state,
            State::Password | State::Command | State::Payload { .. } | State::Announced { .. }
        )
    }

    /// Reports the result of the outstanding action.
    pub fn complete(&mut self, result: ActionResult, now: Instant) {
        self.last_activity = now;
        self.phase_started = now;
        match (std::mem::replace(&mut self.state, State::Command), result) {
            (State::Closed, _) => self.state = State::Closed,
            (State::Offering { name, size }, ActionResult::Accepted) => {
                self.state = State::Payload { name, size };
                self.write("SEND OK\n");
            }
            (State::Storing, ActionResult::Accepted) => self.write("SEND OK\n"),
            (State::Offering { .. } | State::Storing, ActionResult::Rejected(reason)) => {
                self.write(&format!("SEND ERR ({reason})\n"));
            }
            (State::Fetching, ActionResult::Content(content)) => {
                self.write(&format!("RECV SIZE {}\n", content.len()));
                self.state = State::Announced { content };
            }
            (State::Fetching, ActionResult::Missing) => self.write("RECV ERR (file does not exist)\n"),
            _ => return self.close(Closed::Internal),
        }
        self.advance(now);
    }

    /// Returns when [`Session::expire`] must be called, or `None` while the result of an action is
    /// outstanding.
    pub fn deadline(&self) -> Option<Instant> {
        let phase_timeout = match self.state {
            State::Payload { .. } => self.limits.transfer_timeout,
            _ if self.wants_input() => self.limits.command_timeout,
            _ => return None,
        };
        Some((self.last_activity + self.limits.idle_timeout).min(self.phase_started + phase_timeout))
    }

    /// Closes the session if its deadline has passed.
    pub fn expire(&mut self, now: Instant) {
        if self.deadline().is_some_and(|deadline| now >= deadline) {
            self.close(Closed::TimeOut);
        }
    }

    fn buffer_limit(&self) -> usize {
        match &self.state {
            State::Payload { size, .. } => {
                usize::try_from(*size).unwrap_or(usize::MAX).saturating_add(MAX_READ_AHEAD_BYTES)
            }
            _ => MAX_READ_AHEAD_BYTES,
        }
    }

    fn advance(&mut self, now: Instant) {
        match &self.state {
            State::Payload { size, .. } => {
                let size = usize::try_from(*size).unwrap_or(usize::MAX);
                if self.buffer.len() >= size {
                    self.handle_payload(size, now);
                }
            }
            State::Password | State::Command | State::Announced { .. } => {
                // Pandora FMS checks only the last byte received, so a line followed by more data in the same
                // read does not count as a complete line.
                match (self.buffer.last(), self.buffer.len()) {
                    (None, _) => {}
                    (Some(b'\n'), ..=2048) => self.handle_line(now),
                    (Some(b'\n'), _) | (Some(_), MAX_COMMAND_BYTES..) => self.close(Closed::TooLong),
                    _ => {}
                }
            }
            State::Offering { .. } | State::Storing | State::Fetching | State::Closed => {}
        }
    }

    fn handle_payload(&mut self, size: usize, now: Instant) {
        let State::Payload { name, .. } = std::mem::replace(&mut self.state, State::Storing) else { return };
        let ahead = self.buffer.split_off(size);
        let content = std::mem::replace(&mut self.buffer, ahead);
        self.phase_started = now;
        self.actions.push_back(Action::Store { name, content });
    }

    fn handle_line(&mut self, now: Instant) {
        let line = std::mem::take(&mut self.buffer);
        self.phase_started = now;
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        // Tolerate one extra trailing line feed.
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        match std::mem::replace(&mut self.state, State::Command) {
            State::Password => self.handle_password(line),
            State::Announced { content } => {
                if line == b"RECV OK" && !content.is_empty() {
                    self.actions.push_back(Action::Write(content));
                }
            }
            _ => self.handle_command(line),
        }
    }

    fn handle_password(&mut self, line: &[u8]) {
        let given = line.strip_prefix(b"PASS ").unwrap_or_default();
        let expected = self.password.as_deref().unwrap_or_default().as_bytes();
        match aws_lc_rs::constant_time::verify_slices_are_equal(given, expected) {
            Ok(()) => self.write("PASS OK\n"),
            Err(_) => self.close(Closed::Denied),
        }
    }

    fn handle_command(&mut self, line: &[u8]) {
        match Command::parse(line) {
            Command::Send { name, size } => match file_name(name) {
                None => self.write("SEND ERR (invalid file name)\n"),
                Some(_) if size < 1 || size > self.limits.max_file_size => {
                    self.write("SEND ERR (file is too big)\n");
                }
                Some(name) => {
                    self.state = State::Offering { name: name.clone(), size };
                    self.actions.push_back(Action::Offer { name, size });
                }
            },
            Command::Recv { name } => match file_name(name) {
                None => self.write("RECV ERR (file has an invalid file name)\n"),
                Some(name) => {
                    self.state = State::Fetching;
                    self.actions.push_back(Action::Fetch { name });
                }
            },
            Command::Quit => self.close(Closed::Quit),
            // Do not log the argument: the digest is equivalent to the password.
            Command::Pass => {
                self.close(Closed::Unknown("received PASS, but no password is configured".to_owned()));
            }
            Command::ZSend | Command::ZRecv | Command::Ls | Command::Mv | Command::Unknown => {
                let text: String = String::from_utf8_lossy(line).chars().take(80).collect();
                self.close(Closed::Unknown(text.escape_debug().to_string()));
            }
        }
    }

    fn write(&mut self, text: &str) {
        self.actions.push_back(Action::Write(text.as_bytes().to_vec()));
    }

    fn close(&mut self, why: Closed) {
        self.state = State::Closed;
        self.buffer = Vec::new();
        self.actions.push_back(Action::Close(why));
    }
}

/// Returns the argument of `PASS`: the hex MD5 of the password's binary MD5. There is no nonce, so it is only
/// secure over TLS.
pub fn digest(password: &str) -> String {
    let twice = Md5::digest(Md5::digest(password.as_bytes()));
    twice.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
