//! Starts the shell and collects its output.

use std::collections::BTreeMap;
use std::ffi::{CString, OsString};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, PipeReader, PipeWriter, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, poll};
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawn};
use nix::sys::signal::SigSet;
use rustix::process::{Pid, PidfdFlags, WaitId, WaitIdOptions, pidfd_open, waitid};

use super::{CommandError, CommandSpec, Output, Registration, STDERR_KEPT, STDERR_LIMIT, leftovers, tree};

const MARKER_VARIABLE: &str = "ELPIS_COMMAND_ID";
/// The default maximum capacity of a pipe, so that one call to `Stream::read` gets all that a shell left in it.
const READ_AT_ONCE: usize = 1 << 20;

pub(super) fn run(spec: &CommandSpec, registration: &Registration) -> Result<Output, CommandError> {
    let marker = format!("{}-{:x}", std::process::id(), RandomState::new().hash_one(registration.id));
    let (mut stdout, stdout_writer) =
        Stream::new(spec.max_output_bytes, spec.max_output_bytes).map_err(CommandError::Spawn)?;
    let (mut stderr, stderr_writer) = Stream::new(STDERR_KEPT, STDERR_LIMIT).map_err(CommandError::Spawn)?;
    let shell = spawn(spec, &marker, &stdout_writer, &stderr_writer).map_err(CommandError::Spawn)?;
    drop((stdout_writer, stderr_writer));

    // The shell is reaped last: until then, no other process can get its process ID or group ID.
    match supervise(shell, spec.timeout, registration, &mut stdout, &mut stderr) {
        Ok(status) => {
            leftovers::adopt(shell, [stdout.pipe, stderr.pipe].into_iter().flatten());
            Ok(Output { status, stdout: stdout.kept, stderr: String::from_utf8_lossy(&stderr.kept).into() })
        }
        Err(cause) => {
            let killed = tree::kill(shell, &format!("{MARKER_VARIABLE}={marker}"));
            leftovers::adopt(shell, []);
            Err(match killed {
                Ok(()) => cause,
                Err(reason) => CommandError::NotStopped { cause: Box::new(cause), reason },
            })
        }
    }
}

/// Uses `posix_spawn` because `std::process::Command` passes the agent's blocked signals on to the child.
fn spawn(spec: &CommandSpec, marker: &str, stdout: &PipeWriter, stderr: &PipeWriter) -> io::Result<Pid> {
    let c_string = |bytes: Vec<u8>| {
        CString::new(bytes)
            .map_err(|_| io::Error::other("the command or its environment contains a NUL byte"))
    };
    let mut variables: BTreeMap<OsString, OsString> = std::env::vars_os().collect();
    variables.extend(spec.env.iter().map(|(name, value)| (name.into(), value.into())));
    variables.insert(MARKER_VARIABLE.into(), marker.into());
    let environment = variables
        .iter()
        .map(|(name, value)| c_string([name.as_bytes(), b"=", value.as_bytes()].concat()))
        .collect::<io::Result<Vec<_>>>()?;
    let command_line = c_string(spec.command_line.clone().into_bytes())?;

    let stdin = File::open("/dev/null")?;
    let mut actions = PosixSpawnFileActions::init()?;
    actions.add_dup2(stdin.as_raw_fd(), 0)?;
    actions.add_dup2(stdout.as_raw_fd(), 1)?;
    actions.add_dup2(stderr.as_raw_fd(), 2)?;
    let mut attributes = PosixSpawnAttr::init()?;
    attributes.set_pgroup(nix::unistd::Pid::from_raw(0))?;
    attributes.set_sigmask(&SigSet::empty())?;
    attributes.set_sigdefault(&SigSet::all())?;
    attributes.set_flags(
        PosixSpawnFlags::POSIX_SPAWN_SETPGROUP
            | PosixSpawnFlags::POSIX_SPAWN_SETSIGMASK
            | PosixSpawnFlags::POSIX_SPAWN_SETSIGDEF,
    )?;
    let pid = posix_spawn(c"/bin/sh", &actions, &attributes, &[c"sh", c"-c", &command_line], &environment)?;
    Pid::from_raw(pid.as_raw()).ok_or_else(|| io::Error::other("/bin/sh could not be run"))
}

/// Reads both streams until the shell exits, and returns its status without reaping it.
fn supervise(
    shell: Pid,
    timeout: Duration,
    registration: &Registration,
    stdout: &mut Stream,
    stderr: &mut Stream,
) -> Result<i32, CommandError> {
    let started = Instant::now();
    // Linux before 5.3 has no pidfd; there, a shorter tick notices the exit.
    let exit_event = pidfd_open(shell, PidfdFlags::empty()).ok();
    let tick_ms: u16 = if exit_event.is_some() { 100 } else { 10 };
    loop {
        // The status comes first, so that the reads see everything written before the exit.
        let status = exit_status(shell).map_err(CommandError::Io)?;
        stdout.read()?;
        stderr.read()?;
        if let Some(status) = status {
            return Ok(status);
        }
        if registration.is_cancelled() {
            return Err(CommandError::Cancelled);
        }
        if started.elapsed() >= timeout {
            return Err(CommandError::Timeout(timeout));
        }
        let sources = [stdout.fd(), stderr.fd(), exit_event.as_ref().map(AsFd::as_fd)];
        let mut fds: Vec<_> =
            sources.into_iter().flatten().map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        match poll(&mut fds, tick_ms) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(CommandError::Io(error.into())),
        }
    }
}

fn exit_status(shell: Pid) -> io::Result<Option<i32>> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let status = waitid(WaitId::Pid(shell), options)?;
    Ok(status.and_then(|s| s.exit_status().or(s.terminating_signal().map(|signal| 128 + signal))))
}

/// The reading end of one output stream.
struct Stream {
    /// `None` once every writer has closed it.
    pipe: Option<PipeReader>,
    kept: Vec<u8>,
    keep: usize,
    total: usize,
    limit: usize,
}

impl Stream {
    fn new(keep: usize, limit: usize) -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok((Self { pipe: Some(reader), kept: Vec::new(), keep, total: 0, limit }, writer))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.pipe.as_ref().map(AsFd::as_fd)
    }

    /// Reads what is available, without blocking.
    fn read(&mut self) -> Result<(), CommandError> {
        let mut buffer = [0; 8192];
        let stop_at = self.total.saturating_add(READ_AT_ONCE);
        while self.total < stop_at
            && let Some(pipe) = &mut self.pipe
        {
            match pipe.read(&mut buffer) {
                Ok(0) => self.pipe = None,
                Ok(count) => {
                    self.total += count;
                    if self.total > self.limit {
                        return Err(CommandError::TooMuchOutput(self.limit));
                    }
                    self.kept.extend_from_slice(&buffer[..count.min(self.keep - self.kept.len())]);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(CommandError::Io(error)),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use nix::sys::signal::Signal;

    use super::*;
    use crate::command::run;
    use crate::procfs::process;

    const LONG: Duration = Duration::from_secs(60);

    fn run_in(directory: &Path, command_line: &str, timeout: Duration) -> Result<Output, CommandError> {
        let mut spec = CommandSpec::new(format!("cd \"$DIR\"; {command_line}"), timeout);
        spec.env.push(("DIR".into(), directory.display().to_string()));
        run(&spec)
    }

    fn pids(directory: &Path) -> Vec<i32> {
        let text = std::fs::read_to_string(directory.join("pids")).unwrap_or_default();
        text.lines().map(|line| line.parse().unwrap()).collect()
    }

    fn is_alive(pid: i32) -> bool {
        process::stat(pid).unwrap().is_some_and(|stat| !stat.has_exited())
    }

    #[test]
    fn returns_status_and_both_streams_with_empty_input() {
        let output = run(&CommandSpec::new("cat; echo out; echo err >&2; exit 3", LONG)).unwrap();
        assert_eq!(output, Output { status: 3, stdout: b"out\n".to_vec(), stderr: "err\n".into() });
        assert_eq!(run(&CommandSpec::new("kill -9 $$", Duration::MAX)).unwrap().status, 137);
        assert!(matches!(run(&CommandSpec::new("echo \0", LONG)), Err(CommandError::Spawn(_))));
    }

    #[test]
    fn a_command_too_long_for_the_kernel_is_a_spawn_error() {
        let result = run(&CommandSpec::new(":".repeat(8 << 20), LONG));
        assert!(matches!(result, Err(CommandError::Spawn(_))), "{result:?}");
    }

    #[test]
    fn children_start_with_no_blocked_signals_and_default_sigpipe() {
        SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]).thread_block().unwrap();
        let output = run(&CommandSpec::new("exec grep SigBlk /proc/self/status", LONG)).unwrap();
        assert_eq!(output.stdout, b"SigBlk:\t0000000000000000\n");
        assert_eq!(run(&CommandSpec::new("kill -TERM $$", LONG)).unwrap().status, 143);
        assert_eq!(run(&CommandSpec::new("kill -PIPE $$", LONG)).unwrap().status, 141);
    }

    #[test]
    fn output_is_limited() {
        let print =
            |redirect, bytes| run(&CommandSpec::new(format!("head -c {bytes} /dev/zero {redirect}"), LONG));
        assert_eq!(print("", 1 << 20).unwrap().stdout.len(), 1 << 20);
        assert!(matches!(print("", 1 << 30), Err(CommandError::TooMuchOutput(0x10_0000))));
        assert_eq!(print(">&2", 2 << 20).unwrap().stderr.len(), STDERR_KEPT);
        assert!(matches!(print(">&2", 1 << 30), Err(CommandError::TooMuchOutput(STDERR_LIMIT))));
    }

    #[test]
    fn a_timeout_ends_a_command_that_closed_its_output_and_ignores_sigterm() {
        let spec = CommandSpec::new("trap '' TERM; exec >&- 2>&-; sleep 100", Duration::from_millis(200));
        assert!(matches!(run(&spec), Err(CommandError::Timeout(_))));
    }

    #[test]
    fn the_whole_tree_is_killed_and_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let mut bystander = std::process::Command::new("sleep").arg("100").spawn().unwrap();
        // The output limit ends this command, so that it happens only after every child is in place.
        let script = "echo $$ > pids; C='echo $$ >> pids; exec sleep 100'
            sh -c \"$C\" &
            setsid sh -c \"$C\" &
            (setsid sh -c \"$C\" &)
            (env -i sh -c \"$C\" &)
            env -i setsid sh -c \"$C\" &
            until [ $(wc -l < pids) = 6 ]; do sleep 0.05; done; yes";
        let result = run_in(directory.path(), script, LONG);
        let bystander_state = process::stat(bystander.id() as i32).unwrap().unwrap().state;
        bystander.kill().unwrap();
        bystander.wait().unwrap();
        assert!(matches!(result, Err(CommandError::TooMuchOutput(_))), "{result:?}");
        assert!(!matches!(bystander_state, 'T' | 'Z'));
        let pids = pids(directory.path());
        assert_eq!(pids.len(), 6);
        assert!(!pids.iter().any(|pid| is_alive(*pid)));
        assert_eq!(process::stat(pids[0]).unwrap(), None, "the shell must be reaped");
    }

    #[test]
    fn a_command_that_keeps_forking_is_killed() {
        let directory = tempfile::tempdir().unwrap();
        let script = "(for i in $(seq 300); do (setsid sleep 100 & echo $! >> pids); done) &
            until [ -s pids ] && [ $(wc -l < pids) -ge 20 ]; do sleep 0.01; done; yes";
        let result = run_in(directory.path(), script, LONG);
        assert!(matches!(result, Err(CommandError::TooMuchOutput(_))), "{result:?}");
        assert!(!pids(directory.path()).into_iter().any(is_alive));
    }

    #[test]
    fn a_daemon_does_not_delay_the_result_and_can_keep_printing() {
        let directory = tempfile::tempdir().unwrap();
        let script = "(for i in $(seq 1200); do [ -e go ] && break; sleep 0.05; done
            head -c 100000 /dev/zero && echo log >&2 && touch survived) & echo $$";
        let output = run_in(directory.path(), script, LONG).unwrap();
        let shell = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
        assert_eq!(process::stat(shell).unwrap(), None, "the shell must be reaped");
        let wait = run_in(directory.path(), "touch go; until [ -e survived ]; do sleep 0.05; done", LONG);
        assert_eq!(wait.unwrap().status, 0);
    }
}
