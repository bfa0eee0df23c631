//! Process handle based on a pidfd, so that a reused PID is never mistaken for the original process.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Polling interval while waiting for a process to exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A process on this machine.
#[derive(Clone, Debug)]
pub struct Process {
    pid: Pid,
    /// Start time in clock ticks since boot.
    start_time: u64,
    /// The pidfd, which becomes readable when the process exits.
    handle: Arc<OwnedFd>,
}

impl PartialEq for Process {
    fn eq(&self, other: &Process) -> bool {
        (self.pid, self.start_time) == (other.pid, other.start_time)
    }
}

impl Eq for Process {}

impl Process {
    /// Returns the running process with this PID, or `None` if there is none.
    #[must_use]
    pub fn find(pid: u32) -> Option<Process> {
        let pid = Pid::from_raw(i32::try_from(pid).ok().filter(|pid| *pid > 0)?)?;
        let handle = Arc::new(pidfd_open(pid, PidfdFlags::empty()).ok()?);
        let process = Process { pid, start_time: read_start_time(pid)?, handle };
        // A PID is not reused while its process runs. If it still runs, the start time belongs to the same
        // process as the pidfd.
        process.is_running().then_some(process)
    }

    /// Returns the PID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.pid.as_raw_pid().unsigned_abs()
    }

    /// Returns the start time in clock ticks since boot. Together with the PID, it identifies the process
    /// uniquely.
    #[must_use]
    pub fn start_time(&self) -> u64 {
        self.start_time
    }

    /// Returns whether the process is still running; a zombie is not. Makes one non-blocking system call.
    #[must_use]
    pub fn is_running(&self) -> bool {
        let mut fds = [PollFd::new(&self.handle, PollFlags::IN)];
        // `poll` only fails when out of memory. Assume that the process is still running then.
        poll(&mut fds, Some(&Timespec::default())).unwrap_or(0) == 0
    }

    /// Waits until the process exits.
    pub async fn wait_for_exit(&self) {
        while self.is_running() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends SIGKILL, which also terminates a stopped process. Does nothing if the process has exited or is
    /// the current process.
    pub fn kill(&self) {
        if self.pid() == std::process::id() || !self.is_running() {
            return;
        }
        if let Err(error) = pidfd_send_signal(&self.handle, Signal::KILL) {
            tracing::warn!(pid = self.pid(), %error, "failed to kill a service process");
        }
    }
}

/// Reads the start time of a running process from `/proc`.
fn read_start_time(pid: Pid) -> Option<u64> {
    let stat = std::fs::read(format!("/proc/{}/stat", pid.as_raw_pid())).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The process name may contain spaces and parentheses, so the fields start after the last `)`.
    stat.get(stat.rfind(')')? + 1..)?.split_ascii_whitespace().nth(19)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn finds_kills_and_awaits_a_process() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let process = Process::find(child.id()).unwrap();
        assert!(process.is_running() && process.start_time() > 0);
        assert_eq!(Process::find(child.id()), Some(process.clone()));
        let watched = process.clone();
        let exited = tokio::spawn(async move { watched.wait_for_exit().await });
        tokio::task::yield_now().await;
        assert!(!exited.is_finished(), "the process is still running");
        process.kill();
        exited.await.unwrap();
        // The child has not been reaped yet, but a zombie counts as exited.
        assert!(!process.is_running());
        assert_eq!(Process::find(child.id()), None);
        child.wait().unwrap();
        process.kill();
        assert_eq!((Process::find(0), Process::find(u32::MAX)), (None, None));
        // The current process is never killed.
        Process::find(std::process::id()).unwrap().kill();
    }
}
