//! Server side of a Tentacle session as a sans-I/O state machine: it consumes bytes and time, and produces
//! actions.
//!
//! The caller passes every read to [`Session::input`], performs the actions from [`Session::next_action`],
//! reports the result of each action that requires one to [`Session::complete`], and calls
//! [`Session::expire`] at [`Session::deadline`]. The protocol is lock-step: the caller must not read while a
//! result is outstanding.

mod action;
mod command;
mod name;
pub mod zip;

pub use action::{Action, ActionResult, Closed, Transfer};
pub use command::{Command, Verb};
pub use name::{file_name, is_valid_name};

use md5::{Digest as _, Md5};
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use zip::ZipError;

/// Size and time limits of a session.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of an uploaded file, in bytes, both before and after decompression.
    pub max_file_size: u64,
    /// Maximum time without data from the peer.
    pub idle_timeout: Duration,
    /// Maximum time to receive a complete command line.
    pub command_timeout: Duration,
    /// Maximum time to receive a complete payload.
    pub transfer_timeout: Duration,
    /// Whether clients may list directories and delete files, with `LS` and `MV`.
    pub allows_list_and_move: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            max_file_size: 2_000_000,
            // Pandora FMS's timeout of one second, times four attempts (the first one and three retries).
            idle_timeout: Duration::from_secs(4),
            command_timeout: Duration::from_secs(20),
            transfer_timeout: Duration::from_secs(300),
            allows_list_and_move: false,
        }
    }
}

/// Length in bytes at which an unterminated command line ends the session. A line that arrives complete may
/// be twice as long.
const MAX_COMMAND_BYTES: usize = 1024;
/// Maximum number of bytes to buffer when the peer sends ahead while a result is outstanding.
const MAX_READ_AHEAD_BYTES: usize = 64 * 1024;

const OK: &str = "ok";
const TOO_BIG: &str = "file is too big";

/// State machine for one connection.
#[derive(Debug)]
pub struct Session {
    limits: Limits,
    password: Option<String>,
    state: State,
    /// The transfer in progress. Its result is the one that applies if the session ends now.
    transfer: Option<Transfer>,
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
    Offering,
    Payload {
        size: u64,
    },
    /// Waiting for the result of an [`Action::Store`].
    Storing,
    /// Waiting for the result of an [`Action::Fetch`] or [`Action::List`].
    Fetching,
    /// The size has been announced; waiting for the peer to confirm or to decline.
    Announced {
        payload: Vec<u8>,
    },
    /// Waiting for the result of an [`Action::Remove`].
    Removing,
    Closed,
}

impl Session {
    /// Creates a session. If `password` is set, the peer must authenticate first.
    pub fn new(limits: Limits, password: Option<&str>, now: Instant) -> Session {
        Session {
            limits,
            password: password.map(digest),
            state: if password.is_some() { State::Password } else { State::Command },
            transfer: None,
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
        let (verb, size) = self.transfer.as_ref().map_or((Verb::Send, 0), |one| (one.verb, one.bytes));
        match (std::mem::replace(&mut self.state, State::Command), result) {
            (State::Closed, _) => self.state = State::Closed,
            (State::Offering, ActionResult::Accepted) => {
                self.state = State::Payload { size };
                self.write(format!("{verb} OK\n"));
            }
            (State::Storing, ActionResult::Accepted) => {
                self.finish(OK);
                self.write(format!("{verb} OK\n"));
            }
            (State::Offering | State::Storing | State::Fetching, ActionResult::Rejected(reason)) => {
                self.reject(verb, reason);
            }
            (State::Fetching, ActionResult::Content(content)) => self.announce(content),
            (State::Fetching, ActionResult::Missing) => self.reject(verb, "file does not exist"),
            (State::Removing, ActionResult::Accepted) => self.finish(OK),
            (State::Removing, ActionResult::Rejected(reason)) => self.finish(reason),
            _ => return self.close(Closed::Internal),
        }
        self.advance(now);
    }

    /// Restarts the timeouts after a write, whose duration the peer's next message must not be charged for.
    pub fn finish_write(&mut self, now: Instant) {
        (self.last_activity, self.phase_started) = (now, now);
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

    /// Returns the transfer that the end of the connection has interrupted, if any.
    pub fn abort(&mut self) -> Option<Transfer> {
        let queued = self.actions.drain(..).find_map(|action| match action {
            Action::Audit(transfer) => Some(Transfer { result: "interrupted", ..transfer }),
            _ => None,
        });
        self.transfer.take().or(queued)
    }

    /// Returns the number of bytes of file content and input that the session holds in memory.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len() + if let State::Announced { payload } = &self.state { payload.len() } else { 0 }
    }

    fn buffer_limit(&self) -> usize {
        match &self.state {
            State::Payload { size } => {
                usize::try_from(*size).unwrap_or(usize::MAX).saturating_add(MAX_READ_AHEAD_BYTES)
            }
            _ => MAX_READ_AHEAD_BYTES,
        }
    }

    fn advance(&mut self, now: Instant) {
        match &self.state {
            State::Payload { size } => {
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
            State::Offering | State::Storing | State::Fetching | State::Removing | State::Closed => {}
        }
    }

    fn handle_payload(&mut self, size: usize, now: Instant) {
        let Some(transfer) = &mut self.transfer else { return self.close(Closed::Internal) };
        let ahead = self.buffer.split_off(size);
        let payload = std::mem::replace(&mut self.buffer, ahead);
        let (verb, max_size) = (transfer.verb, self.limits.max_file_size);
        (self.state, self.phase_started) = (State::Command, now);
        match if verb == Verb::ZSend { zip::extract(payload, max_size) } else { Ok(payload) } {
            Ok(content) => {
                (self.state, transfer.bytes) = (State::Storing, content.len() as u64);
                self.actions.push_back(Action::Store { name: transfer.name.clone(), content });
            }
            Err(ZipError::TooLarge) => self.reject(verb, TOO_BIG),
            Err(ZipError::Invalid) => {
                self.finish("invalid archive");
                self.write(format!("{verb} ERR\n"));
            }
        }
        self.advance(now);
    }

    /// Announces the size of a download.
    fn announce(&mut self, content: Vec<u8>) {
        let Some(transfer) = &mut self.transfer else { return self.close(Closed::Internal) };
        let verb = transfer.verb;
        transfer.bytes = content.len() as u64;
        match if verb == Verb::ZRecv { zip::compress(&transfer.name, &content) } else { Ok(content) } {
            Ok(payload) => {
                self.write(format!("{verb} SIZE {}\n", payload.len()));
                self.state = State::Announced { payload };
            }
            Err(_) => self.reject(verb, TOO_BIG),
        }
    }

    /// Handles the peer's response to an announced download.
    fn handle_confirmation(&mut self, line: &[u8], payload: Vec<u8>) {
        let Some(verb) = self.transfer.as_ref().map(|transfer| transfer.verb) else {
            return self.close(Closed::Internal);
        };
        if line.strip_prefix(verb.as_str().as_bytes()) != Some(b" OK") {
            return self.finish("declined by the client");
        }
        if !payload.is_empty() {
            self.actions.push_back(Action::Write(payload));
        }
        match verb {
            Verb::Mv => {
                self.state = State::Removing;
                self.actions.push_back(Action::Remove);
            }
            // A sync server lists every few seconds, which would fill the audit log.
            Verb::Ls => self.transfer = None,
            _ => self.finish(OK),
        }
    }

    fn handle_line(&mut self, now: Instant) {
        let line = std::mem::take(&mut self.buffer);
        self.phase_started = now;
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        // Tolerate one extra trailing line feed.
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        match std::mem::replace(&mut self.state, State::Command) {
            State::Password => self.handle_password(line),
            State::Announced { payload } => self.handle_confirmation(line, payload),
            _ => self.handle_command(line),
        }
    }

    fn handle_password(&mut self, line: &[u8]) {
        let given = line.strip_prefix(b"PASS ").unwrap_or_default();
        let expected = self.password.as_deref().unwrap_or_default().as_bytes();
        let is_valid = aws_lc_rs::constant_time::verify_slices_are_equal(given, expected).is_ok();
        self.actions.push_back(Action::PasswordChecked(is_valid));
        if is_valid { self.write("PASS OK\n".to_owned()) } else { self.close(Closed::Denied) }
    }

    fn handle_command(&mut self, line: &[u8]) {
        match Command::parse(line) {
            Command::Upload { verb, name, size } => match self.begin(verb, name, size) {
                None => self.reject(verb, "invalid file name"),
                Some(_) if size < 1 || size > self.limits.max_file_size => self.reject(verb, TOO_BIG),
                Some(name) => {
                    self.state = State::Offering;
                    self.actions.push_back(Action::Offer { name, size });
                }
            },
            Command::Download { verb: verb @ (Verb::Ls | Verb::Mv), name }
                if !self.limits.allows_list_and_move =>
            {
                self.begin(verb, name, 0);
                self.finish("not enabled; needs -I");
                self.close(Closed::Unknown(format!(
                    "received {verb}, which needs a standalone server with the option -I"
                )));
            }
            Command::Download { verb, name } => match self.begin(verb, name, 0) {
                None => self.reject(verb, "file has an invalid file name"),
                Some(name) => {
                    self.state = State::Fetching;
                    self.actions.push_back(if verb == Verb::Ls {
                        Action::List { name }
                    } else {
                        Action::Fetch { name }
                    });
                }
            },
            Command::Quit => self.close(Closed::Quit),
            // Do not log the argument: the digest is equivalent to the password.
            Command::Pass => {
                self.close(Closed::Unknown("received PASS, but no password is configured".to_owned()));
            }
            Command::Unknown => self.close(Closed::Unknown(excerpt(line).escape_debug().to_string())),
        }
    }

    /// Starts a transfer. Returns the decoded name if it is valid.
    fn begin(&mut self, verb: Verb, name: &[u8], bytes: u64) -> Option<String> {
        let decoded = if verb == Verb::Ls && matches!(name, b"" | b"." | b"..") {
            Some(String::new())
        } else {
            file_name(name)
        };
        let name = decoded.clone().unwrap_or_else(|| excerpt(name));
        self.transfer = Some(Transfer { verb, name, bytes, result: "interrupted" });
        decoded
    }

    fn finish(&mut self, result: &'static str) {
        self.actions
            .extend(self.transfer.take().map(|transfer| Action::Audit(Transfer { result, ..transfer })));
    }

    fn reject(&mut self, verb: Verb, reason: &'static str) {
        self.finish(reason);
        self.write(match verb {
            Verb::Ls | Verb::Mv => format!("{verb} ERR\n"),
            _ => format!("{verb} ERR ({reason})\n"),
        });
    }

    fn write(&mut self, text: String) {
        self.actions.push_back(Action::Write(text.into_bytes()));
    }

    fn close(&mut self, why: Closed) {
        self.state = State::Closed;
        self.buffer = Vec::new();
        self.actions.push_back(Action::Close(why));
    }
}

/// Returns the start of invalid input, for logs.
fn excerpt(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).chars().take(80).collect()
}

/// Returns the argument of `PASS`: the hex MD5 of the password's binary MD5. There is no nonce, so it is only
/// secure over TLS.
pub fn digest(password: &str) -> String {
    let twice = Md5::digest(Md5::digest(password.as_bytes()));
    hex::encode(twice)
}

#[cfg(test)]
mod tests;
