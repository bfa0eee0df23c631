//! The first run of a remote configuration. A marker file that exists during the run reveals a crash to the next start.

use crate::{log, state_file};
use elpis_agent_collector::ModuleFailure;
use elpis_agent_config::Config;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

const MARKER_FILE: &str = "remote-config.trial";

/// The state directory, once a trial has begun.
static STATE_DIR: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Fails a configuration if every one of its modules has failed. One failure among working modules is more likely a
/// problem of the monitored system.
pub(crate) fn evaluate(config: &Config, failures: &[ModuleFailure]) -> Result<(), String> {
    let names = || config.remote_modules.iter().map(|index| &config.modules[*index].name);
    match names().next() {
        // The reasons are not quoted, because a command's error output stays on this host.
        Some(first) if names().all(|name| failures.iter().any(|failure| failure.module == *name)) => {
            Err(format!(
                "all of its modules failed in the first run, such as \"{first}\"; the agent's log has the reasons"
            ))
        }
        _ => Ok(()),
    }
}

pub(super) fn mark(state_dir: &Path) {
    let mut current = STATE_DIR.lock().unwrap_or_else(PoisonError::into_inner);
    *current = Some(state_dir.to_owned());
    if let Err(error) = state_file::write(&state_dir.join(MARKER_FILE), &()) {
        log::warn(format!("a crash would not roll back the remote configuration: {error:#}"));
    }
}

pub(super) fn is_marked(state_dir: &Path) -> bool {
    state_dir.join(MARKER_FILE).exists()
}

pub(super) fn unmark(state_dir: &Path) {
    if let Err(error) = state_file::remove(&state_dir.join(MARKER_FILE)) {
        log::warn(format!("cannot delete {MARKER_FILE} in {}: {error}", state_dir.display()));
    }
}

/// Records that the process stops on request, so that the next start repeats the trial. No trial begins afterwards.
pub(crate) fn interrupt() {
    let current = STATE_DIR.lock().unwrap_or_else(PoisonError::into_inner);
    current.as_deref().inspect(|state_dir| unmark(state_dir));
    std::mem::forget(current);
}
