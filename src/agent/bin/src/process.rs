//! The agent's own process: user, priority, signals and state directory.

use crate::log;
use crate::run::Event;
use anyhow::{Context, Result, bail};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{self, User};
use std::ffi::CString;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::SyncSender;

/// Applies `pandora_nice` and `pandora_user`. A `state_dir` that does not exist yet is created for that user. Must be
/// called before any thread starts, because Linux applies a priority to one thread.
pub(crate) fn configure(nice: Option<i32>, user: Option<&str>, state_dir: Option<&Path>) -> Result<()> {
    if let Some(nice) = nice
        && let Err(error) = rustix::process::setpriority_process(None, nice)
    {
        log::warn(format!("cannot apply pandora_nice {nice}: {error}; raising the priority requires root"));
    }
    let Some(name) = user else { return Ok(()) };
    let user = User::from_name(name)?
        .with_context(|| format!("the pandora_user {name} does not exist; create it or remove the token"))?;
    if user.uid == unistd::geteuid() {
        return Ok(());
    }
    if !unistd::geteuid().is_root() {
        log::warn(format!("pandora_user {name} has no effect, because the agent was not started as root"));
        return Ok(());
    }
    if let Some(dir) = state_dir {
        create_state_dir_for(dir, Some(name))?;
    }
    unistd::initgroups(&CString::new(name)?, user.gid)
        .and_then(|()| unistd::setgid(user.gid))
        .and_then(|()| unistd::setuid(user.uid))
        .with_context(|| format!("cannot switch to the user {name}"))
}

/// Creates the state directory if it does not exist. Root creates it for `user`, if there is such a user.
pub(crate) fn create_state_dir_for(dir: &Path, user: Option<&str>) -> Result<()> {
    if dir.exists() {
        return Ok(());
    }
    create_state_dir(dir)?;
    if let Some(user) =
        user.filter(|_| unistd::geteuid().is_root()).map(User::from_name).transpose()?.flatten()
    {
        unistd::chown(dir, Some(user.uid), Some(user.gid)).with_context(|| state_dir_advice(dir))?;
    }
    Ok(())
}

/// Why `pandora_user` cannot be applied.
pub(crate) fn user_problem(name: &str) -> Option<String> {
    (!matches!(User::from_name(name), Ok(Some(_))))
        .then(|| format!("the pandora_user {name} does not exist; create it or remove the token"))
}

/// The log file for a configuration that names none. Under systemd, standard error already goes to the system log.
pub(crate) fn default_log_file() -> Option<PathBuf> {
    None
}

fn create_state_dir(dir: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(|| state_dir_advice(dir))
}

fn state_dir_advice(dir: &Path) -> String {
    format!(
        "cannot use the state directory {}; choose one that this user can write to with --state-dir",
        dir.display()
    )
}

/// Creates the state directory and locks it while the returned file is open. The directory itself is locked, so that a
/// full disk does not prevent the start, and a run as root leaves no lock file that the service cannot open.
pub(crate) fn lock_state_dir(dir: &Path) -> Result<File> {
    create_state_dir(dir)?;
    unistd::access(dir, unistd::AccessFlags::W_OK).with_context(|| state_dir_advice(dir))?;
    let lock = File::open(dir).with_context(|| state_dir_advice(dir))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => bail!(
            "another agent is running with the state directory {}; stop it, or use --print or another --state-dir",
            dir.display()
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(|| state_dir_advice(dir)),
    }
}

/// Lets SIGTERM and SIGINT end the process, and its trial of an update with it. After a restart for one, they are still blocked.
pub(crate) fn allow_stop_during_trial() {
    let signal = elpis_self_update::is_on_trial().then_some(rustix::process::Signal::TERM);
    let unblocked =
        SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]).thread_unblock().map_err(std::io::Error::from);
    if let Err(error) = unblocked.and_then(|()| Ok(rustix::process::set_parent_process_death_signal(signal)?))
    {
        log::warn(format!("a stop may wait for the trial of an update: {error}"));
    }
}

/// Handles signals in a thread, and sends an event for each SIGHUP. SIGTERM and SIGINT end the running
/// commands and the process at once, with `exit_code`. Undelivered reports are already in the buffer.
pub(crate) fn handle_signals(exit_code: i32, events: SyncSender<Event>) -> Result<()> {
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]);
    signals.thread_block()?;
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        while signals.wait() == Ok(Signal::SIGHUP) {
            // A full channel means that several reloads are already pending.
            let _ = events.try_send(Event::Reload);
        }
        log::info("stopping");
        crate::remote::trial::interrupt();
        crate::update::record_exit();
        elpis_agent_system::command::shut_down();
        crate::delivery::log_reports_lost_from_memory();
        std::process::exit(exit_code);
    })?;
    Ok(())
}
