//! Tracks the processes that this process has started, directly or indirectly.

use nix::errno::Errno;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpgrp, getpid};
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// Time to wait for killed processes. One that waits for a device may not die at all.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// A running descendant.
pub(crate) struct Process {
    pid: Pid,
    parent: Pid,
    group: Option<Pid>,
    /// Resident memory that no file backs.
    pub(crate) memory_kib: u64,
}

impl Process {
    /// Returns `None` if the process has ended.
    fn read(pid: Pid) -> Option<Process> {
        let status = fs::read(format!("/proc/{pid}/status")).ok()?;
        let status = String::from_utf8_lossy(&status);
        let number = |name: &str| -> Option<i32> {
            status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
        };
        let memory =
            ["RssAnon:", "RssShmem:"].into_iter().filter_map(|name| u64::try_from(number(name)?).ok());
        Some(Process {
            pid,
            parent: Pid::from_raw(number("PPid:")?),
            group: number("NSpgid:").filter(|group| *group > 1).map(Pid::from_raw),
            memory_kib: memory.sum(),
        })
    }
}

/// The descendants of this process.
pub(crate) struct Descendants {
    /// The processes that are known not to be descendants, so that a scan need not read them again.
    unrelated: HashSet<Pid>,
}

impl Descendants {
    /// Starts tracking, before the first child exists. Orphans become children of this process, so neither a double fork
    /// nor `setsid` hides a process.
    pub(crate) fn track() -> io::Result<Descendants> {
        set_child_subreaper(true)?;
        let mut unrelated = list_processes()?;
        unrelated.remove(&getpid());
        Ok(Descendants { unrelated })
    }

    /// Returns the current descendants. One whose parent ends during the scan may be missing until the next scan.
    pub(crate) fn scan(&mut self) -> io::Result<Vec<Process>> {
        let all = list_processes()?;
        self.unrelated.retain(|pid| all.contains(pid));
        let mut children: HashMap<Pid, Vec<Process>> = HashMap::new();
        for process in all.difference(&self.unrelated).copied().filter_map(Process::read) {
            children.entry(process.parent).or_default().push(process);
        }
        let mut found = children.remove(&getpid()).unwrap_or_default();
        let mut next = 0;
        while let Some(process) = found.get(next) {
            let more = children.remove(&process.pid).unwrap_or_default();
            found.extend(more);
            next += 1;
        }
        for process in children.values().flatten() {
            if process.pid != getpid() && self.unrelated.contains(&process.parent) {
                self.unrelated.insert(process.pid);
            }
        }
        Ok(found)
    }

    /// Kills all descendants and waits for them. Returns whether there were any.
    pub(crate) fn kill_all(&mut self) -> io::Result<bool> {
        let (start, mut had_any) = (Instant::now(), false);
        while reap(|_| {})? {
            if start.elapsed() > KILL_TIMEOUT {
                return Err(io::Error::other("some of its processes cannot be killed"));
            }
            had_any = true;
            for process in self.scan()? {
                // A group's signal also reaches the children that were forked since the scan. Either call fails if the
                // process has ended; any other failure ends in the timeout.
                if let Some(group) = process.group.filter(|group| *group != getpgrp()) {
                    let _ = killpg(group, Signal::SIGKILL);
                }
                let _ = kill(process.pid, Signal::SIGKILL);
            }
            thread::sleep(Duration::from_millis(1));
        }
        Ok(had_any)
    }
}

/// Passes the status of each child that has ended to `on_exit`. Returns whether any children remain.
pub(crate) fn reap(mut on_exit: impl FnMut(WaitStatus)) -> io::Result<bool> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG | WaitPidFlag::__WALL)) {
            Ok(WaitStatus::StillAlive) => return Ok(true),
            Ok(status) => on_exit(status),
            Err(Errno::ECHILD) => return Ok(false),
            // EINVAL: a child was reaped, but nix does not know its real-time signal.
            Err(Errno::EINTR | Errno::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

fn list_processes() -> io::Result<HashSet<Pid>> {
    let names = fs::read_dir("/proc")?.flatten().map(|entry| entry.file_name());
    Ok(names.filter_map(|name| name.to_str()?.parse().ok()).map(Pid::from_raw).collect())
}
