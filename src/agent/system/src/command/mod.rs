//! Runs shell commands within limits on time and output.

#[cfg(unix)]
mod leftovers;
#[cfg(unix)]
mod tree;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const STDERR_KEPT: usize = 4096;
/// A command that prints more than this to standard error is ended, although the text is discarded.
const STDERR_LIMIT: usize = 64 << 20;
/// How long [`kill_all`] waits for the commands to end.
const KILL_ALL_WAIT: Duration = Duration::from_secs(5);

/// A command and its limits.
#[derive(Debug, Clone)]
pub struct CommandSpec {
    /// Passed to `/bin/sh -c`, or to `cmd.exe /c` on Windows.
    pub command_line: String,
    /// Added to the agent's own environment.
    pub env: Vec<(String, String)>,
    pub timeout: Duration,
    /// The limit for standard output.
    pub max_output_bytes: usize,
}

impl CommandSpec {
    /// A command with no extra environment and at most 1 MiB of output.
    pub fn new(command_line: impl Into<String>, timeout: Duration) -> Self {
        Self { command_line: command_line.into(), env: Vec::new(), timeout, max_output_bytes: 1 << 20 }
    }
}

/// The result of a command that finished within its limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// The exit code, or 128 plus the signal number, as in the shell.
    pub status: i32,
    /// On Windows, it has been converted to UTF-8 with LF line ends.
    pub stdout: Vec<u8>,
    /// The first 4 KiB of standard error.
    pub stderr: String,
}

#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("cannot start the command: {0}")]
    Spawn(io::Error),
    #[error("cannot read the command's result: {0}")]
    Io(io::Error),
    #[error("the command did not finish within {0:?}; make it faster or raise module_timeout")]
    Timeout(Duration),
    #[error("the command printed more than {0} bytes; reduce its output")]
    TooMuchOutput(usize),
    #[error("the command was cancelled because the agent is stopping or reloading")]
    Cancelled,
    /// The command had to be ended for `cause`, but part of it may still be running.
    #[error("{cause}. Some of its processes may still be running: {reason}")]
    NotStopped { cause: Box<CommandError>, reason: String },
}

/// Runs a command in its own process group, with no input, and waits for the shell to exit.
///
/// If the shell exits in time, processes that it left in the background keep running and their later output
/// is discarded. After any error, the command's processes have been killed: its process group, every process
/// that inherited its `ELPIS_COMMAND_ID` environment variable, and their descendants. A process escapes only
/// if it leaves the group, loses its parent and also clears or hides its environment.
#[cfg(unix)]
pub fn run(spec: &CommandSpec) -> Result<Output, CommandError> {
    unix::run(spec, &Registration::new()?)
}

/// Runs a command in its own job object, with no input, and waits for the shell to exit.
///
/// If the shell exits in time, processes that it left in the background keep running and their later writes to
/// its output fail. After any error, all of the command's processes have been killed.
#[cfg(windows)]
pub fn run(spec: &CommandSpec) -> Result<Output, CommandError> {
    windows::run(spec, &Registration::new()?)
}

/// Kills the commands that are running now and waits up to five seconds for them. Later commands run normally.
pub fn kill_all() {
    let mut registry = registry();
    let limit = registry.next_id;
    registry.cancelled_below = limit;
    // Each `run` call kills its own processes and reports a failure to do so to its caller.
    drop(FINISHED.wait_timeout_while(registry, KILL_ALL_WAIT, |r| r.running.iter().any(|id| *id < limit)));
}

/// Like [`kill_all`], but also refuses all later commands, so that none starts just before the agent exits.
pub fn shut_down() {
    registry().closed = true;
    kill_all();
}

struct Registry {
    next_id: u64,
    cancelled_below: u64,
    closed: bool,
    running: Vec<u64>,
}

static REGISTRY: Mutex<Registry> =
    Mutex::new(Registry { next_id: 0, cancelled_below: 0, closed: false, running: Vec::new() });
static FINISHED: Condvar = Condvar::new();

fn registry() -> MutexGuard<'static, Registry> {
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A running command's entry in the registry.
struct Registration {
    id: u64,
}

impl Registration {
    fn new() -> Result<Self, CommandError> {
        let mut registry = registry();
        if registry.closed {
            return Err(CommandError::Cancelled);
        }
        let id = registry.next_id;
        registry.next_id += 1;
        registry.running.push(id);
        Ok(Self { id })
    }

    fn is_cancelled(&self) -> bool {
        self.id < registry().cancelled_below
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        registry().running.retain(|id| *id != self.id);
        FINISHED.notify_all();
    }
}
