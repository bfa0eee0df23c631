//! Has a program run.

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

/// Programs that this process has run at the same time.
const AT_ONCE: usize = 16;
static ROOM: Semaphore = Semaphore::const_new(AT_ONCE);
/// For the first answer, and for the last one after the program's own time.
const ANSWER: Duration = Duration::from_secs(10);

/// Who runs programs.
#[derive(Clone, Debug)]
pub enum Runner {
    /// systemd starts one for each connection to this socket.
    Socket(PathBuf),
    /// `PROGRAM run-command --folder FOLDER`, as a child.
    Child(PathBuf, PathBuf),
}

/// What became of it. `said`: in words, with the end of the program's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ran {
    /// It ended with this code.
    Exit(i32, String),
    /// It did not begin; why.
    Not(String),
    /// It began, and nobody knows how far it got; why.
    Unsure(String),
}

/// Whether it could be run now; nothing is.
///
/// # Errors
/// Why not.
pub async fn look(runner: &Runner, program: &str) -> Result<(), String> {
    begin(runner, &Order { program: program.to_owned(), ..Order::default() }).await.map(drop)
}

/// Has it run.
pub async fn run(runner: &Runner, order: &Order) -> Ran {
    let (mut stream, limit, _held) = match begin(runner, order).await {
        Ok(begun) => begun,
        Err(why) => return Ran::Not(why),
    };
    if let Err(error) = stream.write_all(GO.as_bytes()).await {
        return Ran::Not(format!("no command can be run on this node now: {error}"));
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
            Ran::Unsure(told(&format!("{name}: killed, as it did not end within {limit} s"), &said))
        }
        Ok(Ok(Answer::Ready(_))) | Err(_) => Ran::Unsure(format!("{name}: nobody says how it ended")),
        Ok(Err(error)) => Ran::Unsure(format!("{name}: nobody says how it ended: {error}")),
    }
}

/// What is kept until the program has ended: its place among those that run, and the process that runs it.
type Held = (SemaphorePermit<'static>, Option<Child>);

/// Until it is ready to go, with the time that it will have.
async fn begin(runner: &Runner, order: &Order) -> Result<(BufReader<UnixStream>, Duration, Held), String> {
    let room = ROOM.try_acquire().map_err(|_| format!("{AT_ONCE} commands are running already"))?;
    let (stream, child) = connect(runner).await?;
    let mut stream = BufReader::new(stream);
    match timeout(ANSWER, ready(&mut stream, order)).await {
        Ok(Ok(Answer::Ready(limit))) => Ok((stream, Duration::from_secs(limit), (room, child))),
        Ok(Ok(Answer::Refused(why))) => Err(why),
        Ok(Ok(other)) => Err(format!("no command can be run on this node: it says {other:?}")),
        Ok(Err(error)) => Err(format!(
            "no command can be run on this node now: {error}; see journalctl -u 'elpis-command*'"
        )),
        Err(_) => Err(format!("no command was started within {} s", ANSWER.as_secs())),
    }
}

fn told(how: &str, said: &str) -> String {
    if said.is_empty() { how.to_owned() } else { format!("{how}; it said: {said}") }
}

/// A child ends by itself, and is then waited for.
async fn connect(runner: &Runner) -> Result<(UnixStream, Option<Child>), String> {
    match runner {
        Runner::Socket(path) => {
            let stream = UnixStream::connect(path).await;
            let text = |error| {
                format!(
                    "no command can be run on this node: {}: {error}; see systemctl status elpis-command.socket",
                    path.display()
                )
            };
            Ok((stream.map_err(text)?, None))
        }
        Runner::Child(program, folder) => {
            let text = |error: io::Error| format!("{} cannot be started: {error}", program.display());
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
        return Err(io::Error::other("the message is too long"));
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
