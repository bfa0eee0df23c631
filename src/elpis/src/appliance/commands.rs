//! The directory for alert commands. Only root can write to it, and it survives updates.
//! `/etc/elpis/commands` links to it.

use anyhow::{Context, Result};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;

const FOLDER: &str = "/var/lib/elpis-data/commands";

pub(super) fn provide() -> Result<()> {
    let made = fs::create_dir_all(FOLDER);
    // The user who runs the commands must be able to read them.
    let made = made.and_then(|()| fs::set_permissions(FOLDER, fs::Permissions::from_mode(0o755)));
    made.with_context(|| format!("cannot create {FOLDER}"))
}

/// Removes all alert commands, for a factory reset.
pub(super) fn forget() -> Result<()> {
    match fs::remove_dir_all(FOLDER) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {FOLDER}"))
        }
        _ => Ok(()),
    }
}
