//! Starts `cmd.exe` in a job object and collects its output.

use std::fs::File;
use std::io::{self, Read};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use windows_sys::Win32::System::Threading::{CREATE_NO_WINDOW, CREATE_SUSPENDED};

use super::{CommandError, CommandSpec, Output, Registration, STDERR_KEPT, STDERR_LIMIT};
use crate::encoding;
use crate::win32::job::{self, Job};
use crate::win32::{folders, pipe, text};

const PIPE_BYTES: u32 = 256 << 10;
/// An anonymous pipe cannot be waited for, so it is polled at this interval while it is empty.
const TICK_MS: u32 = 25;
const KILL_WAIT: Duration = Duration::from_secs(3);
/// The limit of `cmd.exe`, less its own path and options.
const MAX_COMMAND_CHARS: usize = 8_000;

pub(super) fn run(spec: &CommandSpec, registration: &Registration) -> Result<Output, CommandError> {
    let (mut stdout, stdout_writer) =
        Stream::new(spec.max_output_bytes, spec.max_output_bytes).map_err(CommandError::Spawn)?;
    let (mut stderr, stderr_writer) = Stream::new(STDERR_KEPT, STDERR_LIMIT).map_err(CommandError::Spawn)?;
    let job = Job::new().map_err(CommandError::Spawn)?;
    let mut shell = spawn(spec, &job, stdout_writer, stderr_writer).map_err(CommandError::Spawn)?;
    match supervise(&mut shell, spec.timeout, registration, &mut stdout, &mut stderr) {
        Ok(status) => {
            job.release().map_err(CommandError::Io)?;
            Ok(Output { status, stdout: stdout.text().into_bytes(), stderr: stderr.text() })
        }
        Err(cause) => Err(match kill(&job) {
            Ok(()) => cause,
            Err(error) => CommandError::NotStopped { cause: Box::new(cause), reason: error.to_string() },
        }),
    }
}

/// The shell stays suspended until it is in the job, so that no child can start outside it.
fn spawn(spec: &CommandSpec, job: &Job, stdout: File, stderr: File) -> io::Result<Child> {
    if spec.command_line.encode_utf16().count() > MAX_COMMAND_CHARS {
        return Err(io::Error::other(format!(
            "it is longer than the {MAX_COMMAND_CHARS} characters that cmd.exe accepts; move it into a script"
        )));
    }
    let mut shell = Command::new(folders::system()?.join("cmd.exe"))
        // /d skips AutoRun commands. With /s, the shell removes the outer quotes and leaves all others as they are.
        .raw_arg(format!("/d /s /c \"{}\"", spec.command_line))
        .envs(spec.env.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .stdout(stdout)
        .stderr(stderr)
        // With its own hidden console, a command cannot change the code page of another.
        .creation_flags(CREATE_SUSPENDED | CREATE_NO_WINDOW)
        .spawn()?;
    if let Err(error) = job.assign(&shell).and_then(|()| job::resume(&shell)) {
        shell.kill()?;
        return Err(error);
    }
    Ok(shell)
}

/// Reads both streams until the shell exits, and returns its exit code.
fn supervise(
    shell: &mut Child,
    timeout: Duration,
    registration: &Registration,
    stdout: &mut Stream,
    stderr: &mut Stream,
) -> Result<i32, CommandError> {
    let started = Instant::now();
    loop {
        // The status comes first, so that the reads see everything written before the exit.
        let status = shell.try_wait().map_err(CommandError::Io)?.and_then(|status| status.code());
        let count = stdout.read()? + stderr.read()?;
        if let Some(status) = status {
            return Ok(status);
        }
        if registration.is_cancelled() {
            return Err(CommandError::Cancelled);
        }
        if started.elapsed() >= timeout {
            return Err(CommandError::Timeout(timeout));
        }
        if count == 0 {
            job::wait(shell, TICK_MS).map_err(CommandError::Io)?;
        }
    }
}

fn kill(job: &Job) -> io::Result<()> {
    job.terminate()?;
    let deadline = Instant::now() + KILL_WAIT;
    while job.process_count()? > 0 {
        if Instant::now() >= deadline {
            return Err(io::Error::other(format!("they did not end within {KILL_WAIT:?}")));
        }
        std::thread::sleep(Duration::from_millis(TICK_MS.into()));
    }
    Ok(())
}

/// The reading end of one output stream.
struct Stream {
    pipe: File,
    kept: Vec<u8>,
    keep: usize,
    total: usize,
    limit: usize,
}

impl Stream {
    fn new(keep: usize, limit: usize) -> io::Result<(Self, File)> {
        let (pipe, writer) = pipe::create(PIPE_BYTES)?;
        Ok((Self { pipe, kept: Vec::new(), keep, total: 0, limit }, writer))
    }

    /// Reads what is available, without blocking, and returns its size.
    fn read(&mut self) -> Result<usize, CommandError> {
        let count = pipe::available(&self.pipe).map_err(CommandError::Io)? as usize;
        self.total += count;
        if self.total > self.limit {
            return Err(CommandError::TooMuchOutput(self.limit));
        }
        let start = self.kept.len();
        self.kept.resize(start + count, 0);
        self.pipe.read_exact(&mut self.kept[start..]).map_err(CommandError::Io)?;
        self.kept.truncate(self.keep);
        Ok(count)
    }

    fn text(&self) -> String {
        encoding::console_output(&self.kept, text::decode_oem)
    }
}
