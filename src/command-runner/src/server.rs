//! Server that runs one program for the peer of a socket.

use crate::allowlist::program;
use crate::{Answer, GO, LONGEST, Order};
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Timeout for reading each line from the client.
const PATIENCE: Duration = Duration::from_secs(10);
/// Interval for polling whether the program has exited.
const LOOK: Duration = Duration::from_millis(10);
/// Number of bytes kept from the end of the output. They must fit into the result of a notification.
const KEPT: usize = 250;
/// Time to wait for the output pipe to close. A process that left the program's process group can keep it
/// open.
const CLOSES: Duration = Duration::from_secs(1);

/// Defines which programs may be run, and for whom.
#[derive(Clone, Debug)]
pub struct Rules {
    /// Directory that contains the programs.
    pub folder: PathBuf,
    /// Users who may send requests, in addition to root and the user of this process.
    pub users: Vec<u32>,
    /// Time limit after which a program is killed.
    pub limit: Duration,
}

/// Reads one request, executes it and sends the response.
///
/// # Errors
/// If the peer is not authorized or sends no valid request, or if the response cannot be sent.
pub fn serve(mut stream: UnixStream, rules: &Rules) -> io::Result<()> {
    let me = nix::unistd::geteuid().as_raw();
    let peer = getsockopt(&stream, PeerCredentials)?.uid();
    if peer != 0 && peer != me && !rules.users.contains(&peer) {
        return Err(io::Error::new(
            ErrorKind::PermissionDenied,
            format!("user {peer} is not allowed to run commands"),
        ));
    }
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut told = BufReader::new(stream.try_clone()?.take(LONGEST));
    let mut line = String::new();
    told.read_line(&mut line)?;
    let order: Order = serde_json::from_str(&line)?;
    let file = match program(&rules.folder, &order.program, me) {
        Ok(file) => file,
        Err(why) => return say(&mut stream, &Answer::Refused(why)),
    };
    say(&mut stream, &Answer::Ready(rules.limit.as_secs()))?;
    line.clear();
    told.read_line(&mut line)?;
    // A client that only checks the program disconnects here.
    if line != GO {
        return Ok(());
    }
    let answer =
        run(&file, order, rules.limit).unwrap_or_else(|error| Answer::Refused(refusal(&file, &error)));
    say(&mut stream, &answer)
}

fn say(stream: &mut UnixStream, answer: &Answer) -> io::Result<()> {
    let mut line = serde_json::to_vec(answer)?;
    line.push(b'\n');
    stream.write_all(&line)
}

/// Describes why the program could not be started.
fn refusal(file: &Path, error: &io::Error) -> String {
    let shown = file.display();
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::ENOENT) => {
            format!("cannot start {shown}: the interpreter in its first line does not exist")
        }
        Some(Errno::ENOEXEC) => {
            format!("cannot start {shown}: a script must begin with a line such as #!/bin/sh")
        }
        Some(Errno::EACCES) => {
            format!("cannot start {shown}: the runner's user may not read or execute it; chmod 755 {shown}")
        }
        _ => format!("cannot start {shown}: {error}"),
    }
}

/// Runs the program. An error means that it did not start.
fn run(file: &Path, order: Order, limit: Duration) -> io::Result<Answer> {
    let (output, writer) = io::pipe()?;
    let mut command = Command::new(file);
    command
        .args(order.arguments)
        .env_clear()
        .env("PATH", "/usr/local/bin:/usr/bin:/bin")
        .env("LANG", "C.UTF-8")
        // Use a home directory that no other user can write to.
        .env("HOME", "/")
        .env("ELPIS_IDEMPOTENCY_KEY", order.key)
        .env("ELPIS_POSSIBLE_REPEAT", if order.is_repeat { "1" } else { "0" })
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0);
    let begun = Instant::now();
    let mut child = command.spawn()?;
    // `command` holds the write end of the output pipe.
    drop(command);
    let group = Pid::from_raw(i32::try_from(child.id()).map_err(io::Error::other)?);
    let (kept, closed) = keep(output);
    if let Some(mut stdin) = child.stdin.take() {
        // The program is not required to read its input.
        thread::spawn(move || drop(stdin.write_all(order.input.as_bytes())));
    }
    let is_late = loop {
        // Leave the process as a zombie, so that its PID, which is also the group ID, cannot be reused.
        let look = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
        match waitid(Id::Pid(group), look) {
            Ok(WaitStatus::StillAlive) | Err(Errno::EINTR) if begun.elapsed() < limit => thread::sleep(LOOK),
            Ok(WaitStatus::StillAlive) | Err(Errno::EINTR) => break true,
            _ => break false,
        }
    };
    // Also kill any processes that the program left running.
    let _ = killpg(group, Signal::SIGKILL);
    let status = child.wait()?;
    let _ = closed.recv_timeout(CLOSES);
    let said = in_one_line(kept.lock().unwrap_or_else(PoisonError::into_inner).make_contiguous());
    Ok(match (is_late, status.code()) {
        (true, _) => Answer::Late(limit.as_secs(), said),
        (false, Some(code)) => Answer::Exit(code, said),
        (false, None) => Answer::Killed(status.signal().unwrap_or(0), said),
    })
}

/// Joins the last lines of output into one line, dropping a first line that was truncated.
fn in_one_line(kept: &[u8]) -> String {
    let text = String::from_utf8_lossy(kept);
    let whole = if kept.len() < KEPT { None } else { text.split_once('\n').map(|(_, rest)| rest) };
    let plain = |line: &str| line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect::<String>();
    let lines = whole.unwrap_or(&text).lines().map(plain);
    let lines: Vec<String> =
        lines.map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect();
    lines.join("; ")
}

type Kept = Arc<Mutex<VecDeque<u8>>>;

/// Drains the output, so that the program never blocks on it, and keeps the tail.
fn keep(mut output: io::PipeReader) -> (Kept, mpsc::Receiver<()>) {
    let kept = Kept::default();
    let (end, closed) = mpsc::sync_channel(1);
    let into = kept.clone();
    thread::spawn(move || {
        let mut part = [0; 4_096];
        while let Ok(read @ 1..) = output.read(&mut part) {
            let mut kept = into.lock().unwrap_or_else(PoisonError::into_inner);
            kept.extend(part.iter().take(read));
            let over = kept.len().saturating_sub(KEPT);
            kept.drain(..over);
        }
        let _ = end.send(());
    });
    (kept, closed)
}
