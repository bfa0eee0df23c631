//! Runs the server in the background. Forking is unsafe in Rust, so the parent executes the program again and waits
//! until the child is listening. Until then, the child writes its errors to the parent's standard error.

use anyhow::{Context as _, Result};
use nix::unistd::{dup2_stderr, dup2_stdin, dup2_stdout, setsid};
use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};

/// The environment variable that marks the child.
const CHILD_VARIABLE: &str = "ELPIS_TENTACLE_DETACHED";
/// The child's last output before it closes standard output.
const READY: &[u8] = b"\0ready\n";

pub(super) fn is_child() -> bool {
    env::var_os(CHILD_VARIABLE).is_some()
}

/// Starts the child with the same command line, and returns the parent's exit code.
pub(super) fn spawn(command_line: &[OsString]) -> Result<ExitCode> {
    let (name, arguments) = command_line.split_first().context("the command line is empty")?;
    let child = env::current_exe().and_then(|program| {
        Command::new(program)
            .arg0(name)
            .args(arguments)
            .env(CHILD_VARIABLE, "1")
            .stdout(Stdio::piped())
            .spawn()
    });
    let mut child = child.context("cannot start the background process; omit -d")?;
    let mut output = Vec::new();
    child.stdout.take().context("the background process has no output")?.read_to_end(&mut output)?;
    if output.ends_with(READY) {
        return Ok(ExitCode::SUCCESS);
    }
    let status = child.wait()?;
    let code =
        status.code().with_context(|| format!("the background process ended during startup ({status})"))?;
    Ok(u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Leaves the terminal and the working directory, and lets the parent exit.
pub(super) fn detach() -> io::Result<()> {
    setsid()?;
    env::set_current_dir("/")?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&null)?;
    dup2_stderr(&null)?;
    io::stdout().write_all(READY)?;
    io::stdout().flush()?;
    Ok(dup2_stdout(&null)?)
}
