//! Server that runs one program for the peer of a socket.

use crate::allowlist;
use crate::{GO, MAX_MESSAGE_BYTES, Response, RunRequest};
use elpis_programs::Executable;
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Timeout for reading each line from the client.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval for polling whether the program has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Number of bytes kept from the end of the output. They must fit into the result of a notification.
const OUTPUT_TAIL_BYTES: usize = 250;
/// Time to wait for the output pipe to close. A process that left the program's process group can keep it
/// open.
const OUTPUT_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Defines which programs may be run, and for whom.
#[derive(Clone, Debug)]
pub struct RunPolicy {
    /// Directory that contains the programs that root has installed.
    pub folder: PathBuf,
    /// Directory into which the console mirrors uploaded programs; `None` = they are not run.
    pub uploads: Option<PathBuf>,
    /// Users who may send requests, in addition to root and the user of this process.
    pub users: Vec<u32>,
    /// Time limit after which a program is killed.
    pub time_limit: Duration,
}

/// Reads one request, executes it and sends the response.
///
/// # Errors
/// If the peer is not authorized or sends no valid request, or if the response cannot be sent.
pub fn serve(mut stream: UnixStream, policy: &RunPolicy) -> io::Result<()> {
    let own_uid = nix::unistd::geteuid().as_raw();
    let peer = getsockopt(&stream, PeerCredentials)?.uid();
    if peer != 0 && peer != own_uid && !policy.users.contains(&peer) {
        return Err(io::Error::new(
            ErrorKind::PermissionDenied,
            format!("user {peer} is not allowed to run commands"),
        ));
    }
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    let mut reader = BufReader::new(stream.try_clone()?.take(MAX_MESSAGE_BYTES));
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let request: RunRequest = serde_json::from_str(&line)?;
    let file = match allowlist::open(policy, &request.program, own_uid) {
        Ok(file) => file,
        Err(reason) => return send_response(&mut stream, &Response::Refused(reason)),
    };
    send_response(&mut stream, &Response::Ready(policy.time_limit.as_secs()))?;
    line.clear();
    reader.read_line(&mut line)?;
    // A client that only checks the program disconnects here.
    if line != GO {
        return Ok(());
    }
    let response = run(&file, request, policy.time_limit)
        .unwrap_or_else(|error| Response::Refused(describe_spawn_error(file.label(), &error)));
    send_response(&mut stream, &response)
}

fn send_response(stream: &mut UnixStream, response: &Response) -> io::Result<()> {
    let mut line = serde_json::to_vec(response)?;
    line.push(b'\n');
    stream.write_all(&line)
}

/// Describes why the program could not be started.
fn describe_spawn_error(file: &Path, error: &io::Error) -> String {
    let display_path = file.display();
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::ENOENT) => {
            format!("cannot start {display_path}: the interpreter in its first line does not exist")
        }
        Some(Errno::ENOEXEC) => {
            format!("cannot start {display_path}: a script must begin with a line such as #!/bin/sh")
        }
        Some(Errno::EACCES) => {
            format!(
                "cannot start {display_path}: the runner's user may not read or execute it; chmod 755 {display_path}"
            )
        }
        _ => format!("cannot start {display_path}: {error}"),
    }
}

/// Runs the program. An error means that it did not start.
fn run(file: &Executable, request: RunRequest, limit: Duration) -> io::Result<Response> {
    let (output, writer) = io::pipe()?;
    let mut command = file.command();
    command
        .args(request.arguments)
        .env("ELPIS_IDEMPOTENCY_KEY", request.key)
        .env("ELPIS_POSSIBLE_REPEAT", if request.is_repeat { "1" } else { "0" })
        .stdin(Stdio::piped())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0);
    let started = Instant::now();
    let mut child = command.spawn()?;
    // `command` holds the write end of the output pipe.
    drop(command);
    let group = Pid::from_raw(i32::try_from(child.id()).map_err(io::Error::other)?);
    let (tail, closed) = capture_tail(output);
    if let Some(mut stdin) = child.stdin.take() {
        // The program is not required to read its input.
        thread::spawn(move || drop(stdin.write_all(request.input.as_bytes())));
    }
    let timed_out = loop {
        // Leave the process as a zombie, so that its PID, which is also the group ID, cannot be reused.
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
        match waitid(Id::Pid(group), flags) {
            Ok(WaitStatus::StillAlive) | Err(Errno::EINTR) if started.elapsed() < limit => {
                thread::sleep(POLL_INTERVAL);
            }
            Ok(WaitStatus::StillAlive) | Err(Errno::EINTR) => break true,
            _ => break false,
        }
    };
    // Also kill any processes that the program left running.
    let _ = killpg(group, Signal::SIGKILL);
    let status = child.wait()?;
    let _ = closed.recv_timeout(OUTPUT_CLOSE_TIMEOUT);
    let summary = join_lines(tail.lock().make_contiguous());
    Ok(match (timed_out, status.code()) {
        (true, _) => Response::Late(limit.as_secs(), summary),
        (false, Some(code)) => Response::Exit(code, summary),
        (false, None) => Response::Killed(status.signal().unwrap_or(0), summary),
    })
}

/// Joins the last lines of output into one line, dropping a first line that was truncated.
fn join_lines(tail: &[u8]) -> String {
    let text = String::from_utf8_lossy(tail);
    let complete_lines =
        if tail.len() < OUTPUT_TAIL_BYTES { None } else { text.split_once('\n').map(|(_, rest)| rest) };
    let sanitize =
        |line: &str| line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect::<String>();
    let lines = complete_lines.unwrap_or(&text).lines().map(sanitize);
    let lines: Vec<String> =
        lines.map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect();
    lines.join("; ")
}

type OutputTail = Arc<Mutex<VecDeque<u8>>>;

/// Drains the output, so that the program never blocks on it, and keeps the tail.
fn capture_tail(mut output: io::PipeReader) -> (OutputTail, mpsc::Receiver<()>) {
    let tail = OutputTail::default();
    let (end, closed) = mpsc::sync_channel(1);
    let shared = tail.clone();
    thread::spawn(move || {
        let mut buffer = [0; 4_096];
        while let Ok(read @ 1..) = output.read(&mut buffer) {
            let mut tail = shared.lock();
            tail.extend(buffer.iter().take(read));
            let excess = tail.len().saturating_sub(OUTPUT_TAIL_BYTES);
            tail.drain(..excess);
        }
        let _ = end.send(());
    });
    (tail, closed)
}
