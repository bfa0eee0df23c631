//! Client that requests the execution of a program.

use crate::{Answer, GO, LONGEST, Order};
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
const AT_ONCE: usize = 16;
static ROOM: Semaphore = Semaphore::const_new(AT_ONCE);
/// Timeout for the first response, and grace period for the final response after the program's time limit.
const ANSWER: Duration = Duration::from_secs(10);

/// How the runner process is started.
#[derive(Clone, Debug)]
pub enum Runner {
    /// systemd starts one runner per connection to this socket.
    Socket(PathBuf),
    /// `PROGRAM run-command --folder FOLDER` is spawned as a child process.
    Child(PathBuf, PathBuf),
}

/// Outcome of running a program. Each string is a readable description, including the end of the program's
/// output if there is any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ran {
    /// The program exited with this code.
    Exit(i32, String),
    /// The program did not start, for this reason.
    Not(String),
    /// The program started, but it is unknown how far it got, for this reason.
    Unsure(String),
}

/// Checks that the program could be run now, without running it.
///
/// # Errors
/// If the runner is unavailable or busy, or rejects the program.
pub async fn look(runner: &Runner, program: &str) -> Result<(), String> {
    begin(runner, &Order { program: program.to_owned(), ..Order::default() }).await.map(drop)
}

/// Runs the program and waits for the outcome.
pub async fn run(runner: &Runner, order: &Order) -> Ran {
    let (mut stream, limit, _held) = match begin(runner, order).await {
        Ok(begun) => begun,
        Err(why) => return Ran::Not(why),
    };
    if let Err(error) = stream.write_all(GO.as_bytes()).await {
        return Ran::Not(format!("cannot run commands on this node right now: {error}"));
    }
    let name = &order.program;
    match timeout(limit + ANSWER, answer(&mut stream)).await {
        Ok(Ok(Answer::Exit(code, said))) => {
            Ran::Exit(code, told(&format!("{name}: exit code {code}"), &said))
        }
        Ok(Ok(Answer::Refused(why))) => Ran::Not(why),
        Ok(Ok(Answer::Killed(signal, said))) => {
            Ran::Unsure(told(&format!("{name}: killed by signal {signal}"), &said))
        }
        Ok(Ok(Answer::Late(limit, said))) => {
            Ran::Unsure(told(&format!("{name}: timed out after {limit} s and was killed"), &said))
        }
        Ok(Ok(Answer::Ready(_))) | Err(_) => Ran::Unsure(format!("{name}: the outcome is unknown")),
        Ok(Err(error)) => Ran::Unsure(format!("{name}: the outcome is unknown: {error}")),
    }
}

/// Resources held until the program ends: the concurrency permit and the runner process.
type Held = (SemaphorePermit<'static>, Option<Child>);

/// Sends the request and waits until the runner is ready. Also returns the program's time limit.
async fn begin(runner: &Runner, order: &Order) -> Result<(BufReader<UnixStream>, Duration, Held), String> {
    let room = ROOM.try_acquire().map_err(|_| format!("{AT_ONCE} commands are already running"))?;
    let (stream, child) = connect(runner).await?;
    let mut stream = BufReader::new(stream);
    match timeout(ANSWER, ready(&mut stream, order)).await {
        Ok(Ok(Answer::Ready(limit))) => Ok((stream, Duration::from_secs(limit), (room, child))),
        Ok(Ok(Answer::Refused(why))) => Err(why),
        Ok(Ok(other)) => Err(format!("cannot run commands on this node: unexpected response {other:?}")),
        Ok(Err(error)) => Err(format!(
            "cannot run commands on this node right now: {error}; see journalctl -u 'elpis-command*'"
        )),
        Err(_) => Err(format!("the command runner did not respond within {} s", ANSWER.as_secs())),
    }
}

fn told(how: &str, said: &str) -> String {
    if said.is_empty() { how.to_owned() } else { format!("{how}; output: {said}") }
}

/// Connects to a runner. A child process exits on its own and is then reaped.
async fn connect(runner: &Runner) -> Result<(UnixStream, Option<Child>), String> {
    match runner {
        Runner::Socket(path) => {
            let stream = UnixStream::connect(path).await;
            let text = |error| {
                format!(
                    "cannot run commands on this node: {}: {error}; see systemctl status \
                     elpis-command.socket",
                    path.display()
                )
            };
            Ok((stream.map_err(text)?, None))
        }
        Runner::Child(program, folder) => {
            let text = |error: io::Error| format!("cannot start {}: {error}", program.display());
            let (ours, theirs) = UnixStream::pair().map_err(text)?;
            let theirs = theirs.into_std().map_err(text)?;
            theirs.set_nonblocking(false).map_err(text)?;
            let mut command = Command::new(program);
            command.arg("run-command").arg("--folder").arg(folder).stdin(Stdio::from(OwnedFd::from(theirs)));
            Ok((ours, Some(command.spawn().map_err(text)?)))
        }
    }
}

async fn ready(stream: &mut BufReader<UnixStream>, order: &Order) -> io::Result<Answer> {
    let mut line = serde_json::to_vec(order)?;
    line.push(b'\n');
    if line.len() as u64 > LONGEST {
        return Err(io::Error::other("the request is too large"));
    }
    stream.write_all(&line).await?;
    answer(stream).await
}

async fn answer(stream: &mut BufReader<UnixStream>) -> io::Result<Answer> {
    let mut line = String::new();
    stream.take(LONGEST).read_line(&mut line).await?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_str(&line)?)
}
