//! What the installed program does at each start: try a new update, and hand over to the newest one that works.

use crate::state::{MAX_CRASHES, State};
use crate::{
    INSTALLED_VARIABLE, INSTALLED_VERSION, Level, Release, STAGE_VARIABLE, TRIAL_PASSED, Updater,
    VERSION_VARIABLE,
};
use elpis_agent_protocol::update::{Manifest, is_newer};
use std::env;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The standard library cannot wait for a process with a timeout.
const WAIT_INTERVAL: Duration = Duration::from_millis(20);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// It is determined at the start, before a package update can replace the file.
static INSTALLED_PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    env::var_os(INSTALLED_VARIABLE).map_or_else(|| env::current_exe().unwrap_or_default(), PathBuf::from)
});

/// Runs a program, and kills it if it takes longer than `timeout`.
pub(crate) fn run_until(command: &mut Command, timeout: Duration) -> Result<ExitStatus, String> {
    let deadline = Instant::now() + timeout;
    let mut child = loop {
        match command.stdin(Stdio::null()).spawn() {
            // A process that another thread started during the download has the file open until its `exec`.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy && Instant::now() < deadline => {
                sleep(WAIT_INTERVAL);
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(format!("{error}; check whether its file system is mounted with noexec"));
            }
            spawned => break spawned.map_err(|error| error.to_string())?,
        }
    };
    while Instant::now() < deadline {
        match child.try_wait().map_err(|error| error.to_string())? {
            Some(status) => return Ok(status),
            None => sleep(WAIT_INTERVAL),
        }
    }
    child.kill().and_then(|()| child.wait()).map_err(|error| error.to_string())?;
    Err(format!("it was stopped after {} s", timeout.as_secs()))
}

pub(crate) fn describe(status: ExitStatus) -> String {
    format!("it ended with {status}; see the host's log")
}

/// Returns the command that runs a program with this process's arguments.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.args(env::args_os().skip(1)).env(INSTALLED_VARIABLE, &*INSTALLED_PROGRAM);
    command
}

#[cfg(unix)]
fn exec(command: &mut Command) -> io::Error {
    std::os::unix::process::CommandExt::exec(command)
}

#[cfg(not(unix))]
fn exec(_: &mut Command) -> io::Error {
    ErrorKind::Unsupported.into()
}

fn version_of(manifest: &str) -> String {
    Manifest::parse(manifest).map_or_else(|_| String::new(), |manifest| manifest.version)
}

impl Updater {
    /// Replaces this process with the newest update that works. Returns if this program is the one to run. A new update first
    /// has its trial. The caller must hold no lock and no port.
    pub fn launch(&self) {
        LazyLock::force(&INSTALLED_PROGRAM);
        if env::var_os(VERSION_VARIABLE).is_some() {
            return;
        }
        let mut state = self.load();
        if state.adopted.is_empty() && state.candidate.is_none() {
            return;
        }
        // The package has caught up with these.
        state.adopted.retain(|manifest| is_newer(&version_of(manifest), INSTALLED_VERSION));
        if let Some(candidate) =
            state.candidate.take().filter(|one| is_newer(&version_of(one), INSTALLED_VERSION))
        {
            // A trial that is interrupted has no result, and the cluster offers the update again.
            state.failed_attempts += 1;
            self.save(&state);
            let version = version_of(&candidate);
            match self.run_trial(&state, &candidate) {
                Ok(()) => {
                    (self.log)(Level::Info, &format!("updated to version {version}"));
                    state.adopt(candidate);
                }
                Err(why) => {
                    self.fail(
                        &mut state,
                        &format!("rolled back version {version}, which did not report: {why}"),
                    );
                }
            }
        }
        while let Some(manifest) = state.adopted.last().cloned() {
            let Err(why) = self.hand_over(&mut state, &manifest);
            self.fail(&mut state, &format!("rolled back version {}: {why}", version_of(&manifest)));
            state.adopted.pop();
            state.unfinished_starts = 0;
        }
        self.prune(&state);
        self.save(&state);
    }

    fn verified(&self, manifest: &str) -> Result<Release, String> {
        let release = self.release(manifest)?;
        release.verify_program().map(|()| release)
    }

    fn run_trial(&self, state: &State, manifest: &str) -> Result<(), String> {
        let release = self.verified(manifest)?;
        (self.log)(Level::Info, &format!("trying version {}", release.version));
        let previous =
            state.adopted.last().map_or_else(|| INSTALLED_VERSION.to_owned(), |one| version_of(one));
        let mut command = command(&release.path);
        // systemd accepts notifications only from the main process.
        command.env(STAGE_VARIABLE, "trial").env(VERSION_VARIABLE, previous).env_remove("NOTIFY_SOCKET");
        let status = run_until(&mut command, Duration::from_secs(state.trial_s))?;
        if status.code() == Some(TRIAL_PASSED.into()) { Ok(()) } else { Err(describe(status)) }
    }

    fn hand_over(&self, state: &mut State, manifest: &str) -> Result<!, String> {
        let release = self.verified(manifest)?;
        #[expect(clippy::disallowed_methods, reason = "only the time between two starts matters")]
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if !state.count_start(now, &std::fs::read_to_string(BOOT_ID).unwrap_or_default()) {
            return Err(format!("it has crashed {MAX_CRASHES} times in a row; see the host's log"));
        }
        self.prune(state);
        if !self.save(state) {
            return Err("its crashes cannot be counted; check the free disk space".to_owned());
        }
        let error = exec(command(&release.path).env(VERSION_VARIABLE, &release.version));
        Err(format!("it does not start: {error}"))
    }

    /// Records that this process ends without a failure of its own.
    pub fn record_exit(&self) {
        let mut state = self.load();
        if state.unfinished_starts > 0 && !crate::is_on_trial() {
            state.unfinished_starts = 0;
            self.save(&state);
        }
    }

    /// Replaces this process with the installed program, which tries the update. Returns only if that fails.
    pub fn restart(&self) -> io::Error {
        self.record_exit();
        exec(command(&INSTALLED_PROGRAM).env_remove(VERSION_VARIABLE).env(STAGE_VARIABLE, "restart"))
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_hangs_is_killed() {
        let result = run_until(Command::new("sleep").arg("600"), Duration::from_secs(1));
        assert_eq!(result, Err("it was stopped after 1 s".to_owned()));
    }
}
