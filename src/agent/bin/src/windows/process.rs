//! The agent's own process on Windows: priority, console events and state directory.

use super::{files, layout, service};
use crate::log;
use crate::run::Event;
use anyhow::{Context, Result, anyhow, bail};
use elpis_agent_system::host;
use elpis_agent_system::win32::console;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::mpsc::SyncSender;

static EVENTS: OnceLock<SyncSender<Event>> = OnceLock::new();

/// Applies `pandora_nice`, and reports that `pandora_user` has no effect.
pub(crate) fn configure(nice: Option<i32>, user: Option<&str>, _state_dir: Option<&Path>) -> Result<()> {
    if let Some(nice) = nice
        && let Err(error) = host::set_priority(nice)
    {
        log::warn(format!("cannot apply pandora_nice {nice}: {error}; remove the token"));
    }
    user.and_then(user_problem).inspect(|problem| log::warn(problem));
    Ok(())
}

/// Why `pandora_user` cannot be applied.
pub(crate) fn user_problem(name: &str) -> Option<String> {
    Some(format!(
        "pandora_user {name} has no effect on Windows; remove the token, and set the service's account"
    ))
}

/// The log file for a configuration that names none. A service has no standard error.
pub(crate) fn default_log_file() -> Option<PathBuf> {
    service::is_running().then(layout::log_file)
}

/// Creates the state directory if it does not exist. The service can use the default one, whoever creates it.
pub(crate) fn create_state_dir_for(dir: &Path, _user: Option<&str>) -> Result<()> {
    files::create_private_dir_all(dir).with_context(|| state_dir_advice(dir))
}

fn state_dir_advice(dir: &Path) -> String {
    format!(
        "cannot use the state directory {}; run this as an administrator, or pass --state-dir",
        dir.display()
    )
}

/// Creates the state directory and locks it while the returned file is open.
pub(crate) fn lock_state_dir(dir: &Path) -> Result<File> {
    let (shown, advice) = (dir.display(), || state_dir_advice(dir));
    create_state_dir_for(dir, None)?;
    let lock = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(dir.join("lock"))
        .with_context(advice)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => bail!(
            "another agent is running with the state directory {shown}; stop it, or use --print or another --state-dir"
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(advice),
    }
}

/// Sends an event for each request to reload the service. Outside the service, Ctrl+C ends the running commands and the
/// process at once, with `exit_code`. Undelivered reports are already in the buffer.
pub(crate) fn handle_signals(exit_code: i32, events: SyncSender<Event>) -> Result<()> {
    EVENTS.set(events).map_err(|_| anyhow!("the agent is already running in this process"))?;
    if !service::is_running() {
        console::on_interrupt(move || {
            prepare_to_exit();
            std::process::exit(exit_code);
        })
        .context("cannot handle Ctrl+C")?;
    }
    Ok(())
}

/// Returns false if the agent is still starting.
pub(super) fn request_reload() -> bool {
    // A full channel means that several reloads are already pending.
    EVENTS.get().map(|events| events.try_send(Event::Reload)).is_some()
}

pub(super) fn prepare_to_exit() {
    log::info("stopping");
    crate::remote::trial::interrupt();
    elpis_agent_system::command::shut_down();
    crate::delivery::log_reports_lost_from_memory();
}
