//! Cleans up after commands: reaps shells, and drains the pipes that background processes still hold.
//!
//! Closing such a pipe would kill a daemon with SIGPIPE when it next prints. One thread, which exists only
//! while it has work, discards the output at a limited rate.

use std::io::{ErrorKind, PipeReader, Read};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, WaitOptions, waitpid};

/// Beyond this number, the oldest pipes are closed.
const MAX_PIPES: usize = 128;
const PERIOD: Duration = Duration::from_millis(500);

struct Leftovers {
    /// Shells that could not be killed, or are in uninterruptible sleep.
    shells: Vec<Pid>,
    pipes: Vec<PipeReader>,
    has_thread: bool,
}

static LEFTOVERS: Mutex<Leftovers> =
    Mutex::new(Leftovers { shells: Vec::new(), pipes: Vec::new(), has_thread: false });

fn lock() -> MutexGuard<'static, Leftovers> {
    LEFTOVERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reaps `shell`, now if it has exited and otherwise later, and drains the non-blocking `pipes`.
pub(super) fn adopt(shell: Pid, pipes: impl IntoIterator<Item = PipeReader>) {
    let mut leftovers = lock();
    leftovers.shells.push(shell);
    leftovers.reap();
    leftovers.pipes.extend(pipes);
    let excess = leftovers.pipes.len().saturating_sub(MAX_PIPES);
    leftovers.pipes.drain(..excess);
    if !leftovers.has_thread && !leftovers.is_empty() {
        // If the thread cannot start, the work stays queued and the next command tries again.
        leftovers.has_thread = thread::Builder::new().name("leftovers".into()).spawn(clean_up).is_ok();
    }
}

fn clean_up() {
    let mut buffer = vec![0; 64 << 10];
    loop {
        thread::sleep(PERIOD);
        let mut leftovers = lock();
        leftovers.reap();
        leftovers.pipes.retain_mut(|pipe| match pipe.read(&mut buffer) {
            Ok(count) => count > 0,
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        });
        if leftovers.is_empty() {
            leftovers.has_thread = false;
            return;
        }
    }
}

impl Leftovers {
    fn reap(&mut self) {
        self.shells.retain(|shell| matches!(waitpid(Some(*shell), WaitOptions::NOHANG), Ok(None)));
    }

    fn is_empty(&self) -> bool {
        self.shells.is_empty() && self.pipes.is_empty()
    }
}
