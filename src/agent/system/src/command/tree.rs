//! Finds and kills every process that a command started.

use std::collections::BTreeMap;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, kill_process, kill_process_group, pidfd_open, pidfd_send_signal,
};

use crate::procfs::process::{self, Stat};

const MAX_SCANS: usize = 64;
/// How often a scan is repeated only because a process may be in the middle of `exec`.
const MAX_RETRIES: usize = 10;
const EXIT_WAIT: Duration = Duration::from_secs(3);
const MAX_ENVIRONMENT_BYTES: u64 = 2 << 20;

/// Kills the tree of `shell`, which must be an unreaped child and a group leader. `marker` is the
/// `NAME=value` entry in its environment. The error says why processes may remain.
///
/// All processes are stopped before any is killed, so that they can neither fork nor orphan their children
/// during the search.
pub(super) fn kill(shell: Pid, marker: &str) -> Result<(), String> {
    let mut members = BTreeMap::new();
    let stopped = signal_group(shell, Signal::STOP);
    let found = find_and_stop(shell.as_raw_pid(), marker, &mut members)
        .map_err(|error| format!("cannot search /proc for them: {error}"));
    let mut result = stopped.and(found).and(signal_group(shell, Signal::KILL));
    for member in members.values() {
        if let Err(error) = signal(member, Signal::KILL) {
            result = Err(format!(
                "cannot kill process {} ({}): {error}; if it runs as another user, give it its own time limit",
                member.pid, member.name
            ));
        }
    }
    result?;

    let started = Instant::now();
    for member in members.values() {
        while current(member).map_err(|error| error.to_string())?.is_some_and(|stat| !stat.has_exited()) {
            if started.elapsed() > EXIT_WAIT {
                return Err(format!(
                    "process {} ({}) was killed but has not exited; check for a hung disk or network mount",
                    member.pid, member.name
                ));
            }
            thread::sleep(Duration::from_millis(2));
        }
    }
    Ok(())
}

fn signal_group(shell: Pid, signal: Signal) -> Result<(), String> {
    match kill_process_group(shell, signal) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(format!("cannot signal process group {}: {error}", shell.as_raw_pid())),
    }
}

/// Scans the process table until a scan finds no new member.
fn find_and_stop(shell: i32, marker: &str, members: &mut BTreeMap<i32, Stat>) -> io::Result<()> {
    let born = process::stat(shell)?.ok_or_else(|| io::Error::other("the shell is not visible"))?.start_ticks;
    let mut retries = 0;
    for _ in 0..MAX_SCANS {
        let mut candidates = Vec::new();
        for pid in process::ids()? {
            match process::stat(pid) {
                Ok(stat) => candidates.extend(stat.filter(|stat| stat.start_ticks >= born)),
                // Another user's process under hidepid, which could not be signalled either.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                Err(error) => return Err(error),
            }
        }
        // Parents come before their children, so one scan usually finds the whole tree.
        candidates.sort_by_key(|stat| (stat.start_ticks, stat.pid));
        let (mut found_more, mut undecided) = (false, false);
        for stat in candidates {
            if members.get(&stat.pid).is_some_and(|known| known.start_ticks == stat.start_ticks) {
                continue;
            }
            let parent_is_member = match members.get(&stat.parent) {
                Some(parent) => current(parent)?.is_some(),
                None => false,
            };
            let is_member = stat.pid == shell || stat.group == shell || parent_is_member || {
                let marked = has_marker(stat.pid, marker);
                undecided |= marked.is_none() && matches!(stat.state, 'R' | 'D');
                marked == Some(true)
            };
            if is_member {
                // The same failure recurs with SIGKILL and is reported then.
                let _ = signal(&stat, Signal::STOP);
                members.insert(stat.pid, stat);
                found_more = true;
            }
        }
        if !found_more {
            if !undecided || retries == MAX_RETRIES {
                return Ok(());
            }
            retries += 1;
            thread::sleep(Duration::from_millis(10));
        }
    }
    Err(io::Error::other("new processes keep appearing"))
}

/// `None` if the environment is empty, as it briefly is during `exec`. One that cannot be read proves nothing,
/// so that process is left alone.
fn has_marker(pid: i32, marker: &str) -> Option<bool> {
    match process::read(pid, "environ", MAX_ENVIRONMENT_BYTES) {
        Ok(Some(entries)) if entries.is_empty() => None,
        Ok(Some(entries)) => Some(entries.split(|byte| *byte == 0).any(|entry| entry == marker.as_bytes())),
        Ok(None) | Err(_) => Some(false),
    }
}

/// The present state of a process, or `None` if it is gone, even if another process now has its ID.
fn current(known: &Stat) -> io::Result<Option<Stat>> {
    Ok(process::stat(known.pid)?.filter(|stat| stat.start_ticks == known.start_ticks))
}

/// Opens a pidfd, then checks the start time, so that the signal cannot reach a later process with the same
/// ID. Without pidfds (Linux before 5.3), only the check immediately before the signal remains.
fn signal(target: &Stat, signal: Signal) -> io::Result<()> {
    let Some(pid) = Pid::from_raw(target.pid) else { return Ok(()) };
    let pidfd = pidfd_open(pid, PidfdFlags::empty());
    if current(target)?.is_none() {
        return Ok(());
    }
    let result = match pidfd {
        Ok(pidfd) => pidfd_send_signal(pidfd, signal),
        Err(Errno::SRCH) => Ok(()),
        Err(_) => kill_process(pid, signal),
    };
    match result {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn a_recycled_process_id_is_not_signalled() {
        let mut child = std::process::Command::new("sleep").arg("100").spawn().unwrap();
        let stat = process::stat(child.id() as i32).unwrap().unwrap();
        signal(&Stat { start_ticks: stat.start_ticks - 1, ..stat.clone() }, Signal::KILL).unwrap();
        signal(&stat, Signal::TERM).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(15));
    }
}
