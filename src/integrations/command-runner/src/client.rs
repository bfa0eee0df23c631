//! Client that requests the execution of a program.

use crate::{GO, MAX_MESSAGE_BYTES, Response, RunRequest};
use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// Maximum number of programs that this process may have running concurrently.
const MAX_CONCURRENT: usize = 16;
static PERMITS: Semaphore = Semaphore::const_new(MAX_CONCURRENT);
/// Timeout for the first response, which includes the time that systemd takes to set up the runner's sandbox. On an
/// overloaded machine that takes 20 s, and an earlier retry would only add load and time out as well.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Grace period for the final response after the program's time limit.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How the runner process is started.
#[derive(Clone, Debug)]
pub enum Runner {
    /// systemd starts one runner per connection to this socket.
    Socket(PathBuf),
    /// This program is spawned as a child process, with these arguments.
    Child(PathBuf, Vec<OsString>),
}

/// Outcome of running a program. Each string is a readable description, including the end of the program's
/// output if there is any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// The program exited with this code.
    Exited(i32, String),
    /// The program did not start, for this reason.
    NotStarted(String),
    /// The program started, but it is unknown how far it got, for this reason.
    Unknown(String),
}

/// Checks that the program could be run now, without running it.
///
/// # Errors
/// If the runner is unavailable or busy, or rejects the program.
pub async fn check(runner: &Runner, program: &str) -> Result<(), String> {
    prepare(runner, &RunRequest { program: program.to_owned(), ..RunRequest::default() }).await.map(drop)
}

/// Runs the program and waits for the outcome.
pub async fn run(runner: &Runner, request: &RunRequest) -> RunOutcome {
    let (mut stream, limit, _guard) = match prepare(runner, request).await {
        Ok(prepared) => prepared,
        Err(reason) => return RunOutcome::NotStarted(reason),
    };
    if let Err(error) = stream.write_all(GO.as_bytes()).await {
        return RunOutcome::NotStarted(format!("cannot run commands on this node right now: {error}"));
    }
    let name = &request.program;
    match timeout(limit + RESPONSE_TIMEOUT, read_response(&mut stream)).await {
        Ok(Ok(Response::Exit(code, output))) => {
            RunOutcome::Exited(code, with_output(&format!("{name}: exit code {code}"), &output))
        }
        Ok(Ok(Response::Refused(reason))) => RunOutcome::NotStarted(reason),
        Ok(Ok(Response::Killed(signal, output))) => {
            RunOutcome::Unknown(with_output(&format!("{name}: killed by signal {signal}"), &output))
        }
        Ok(Ok(Response::Late(limit, output))) => RunOutcome::Unknown(with_output(
            &format!("{name}: timed out after {limit} s and was killed"),
            &output,
        )),
        Ok(Ok(Response::Ready(_))) | Err(_) => RunOutcome::Unknown(format!("{name}: the outcome is unknown")),
        Ok(Err(error)) => RunOutcome::Unknown(format!("{name}: the outcome is unknown: {error}")),
    }
}

/// Resources held until the program ends: the concurrency permit and the runner process.
type RunGuard = (SemaphorePermit<'static>, Option<Child>);

/// Sends the request and waits until the runner is ready. Also returns the program's time limit.
async fn prepare(
    runner: &Runner,
    request: &RunRequest,
) -> Result<(BufReader<UnixStream>, Duration, RunGuard), String> {
    let permit =
        PERMITS.try_acquire().map_err(|_| format!("{MAX_CONCURRENT} commands are already running"))?;
    let (stream, child) = connect(runner).await?;
    let mut stream = BufReader::new(stream);
    match timeout(START_TIMEOUT, send_request(&mut stream, request)).await {
        Ok(Ok(Response::Ready(limit))) => Ok((stream, Duration::from_secs(limit), (permit, child))),
        Ok(Ok(Response::Refused(reason))) => Err(reason),
        Ok(Ok(other)) => Err(format!("cannot run commands on this node: unexpected response {other:?}")),
        Ok(Err(error)) => Err(format!(
            "cannot run commands on this node right now: {error}; see journalctl -u 'elpis-command*'"
        )),
        Err(_) => Err(format!("the command runner did not respond within {} s", START_TIMEOUT.as_secs())),
    }
}

fn with_output(status: &str, output: &str) -> String {
    if output.is_empty() { status.to_owned() } else { format!("{status}; output: {output}") }
}

/// Connects to a runner. A child process exits on its own and is then reaped.
async fn connect(runner: &Runner) -> Result<(UnixStream, Option<Child>), String> {
    match runner {
        Runner::Socket(path) => {
            let stream = UnixStream::connect(path).await;
            let describe = |error| {
                format!(
                    "cannot run commands on this node: {}: {error}; see systemctl status \
                     elpis-command.socket",
                    path.display()
                )
            };
            Ok((stream.map_err(describe)?, None))
        }
        Runner::Child(program, arguments) => {
            let describe = |error: io::Error| format!("cannot start {}: {error}", program.display());
            let (ours, theirs) = UnixStream::pair().map_err(describe)?;
            let theirs = theirs.into_std().map_err(describe)?;
            theirs.set_nonblocking(false).map_err(describe)?;
            let mut command = Command::new(program);
            command.args(arguments).stdin(Stdio::from(OwnedFd::from(theirs)));
            Ok((ours, Some(command.spawn().map_err(describe)?)))
        }
    }
}

async fn send_request(stream: &mut BufReader<UnixStream>, request: &RunRequest) -> io::Result<Response> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    if line.len() as u64 > MAX_MESSAGE_BYTES {
        return Err(io::Error::other("the request is too large"));
    }
    stream.write_all(&line).await?;
    read_response(stream).await
}

async fn read_response(stream: &mut BufReader<UnixStream>) -> io::Result<Response> {
    let mut line = String::new();
    stream.take(MAX_MESSAGE_BYTES).read_line(&mut line).await?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_str(&line)?)
}
