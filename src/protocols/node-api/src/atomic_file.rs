//! File operations that survive a power loss.

use std::fs::{File, OpenOptions, rename};
use std::io::{ErrorKind, Result, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Writes a file atomically: after a power loss, it has either the old or the new contents. `mode` sets its
/// permissions regardless of the umask.
///
/// # Errors
/// If the file cannot be written, synced or renamed.
pub fn write_atomic(path: &Path, body: &[u8], mode: u32) -> Result<()> {
    let temp_path = path.with_extension("new");
    // Do not follow symlinks: root also writes to directories owned by services, which could plant one there.
    let no_follow = nix::libc::O_NOFOLLOW;
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .custom_flags(no_follow)
        .open(&temp_path)?;
    file.write_all(body)?;
    file.set_permissions(PermissionsExt::from_mode(mode))?;
    file.sync_all()?;
    rename(&temp_path, path)?;
    sync_parent_dir(path)
}

/// Removes a file durably, so that it does not reappear after a power loss. A missing file is not an error.
///
/// # Errors
/// If the file cannot be removed or its directory cannot be synced.
pub fn remove(path: &Path) -> Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        done => done?,
    }
    sync_parent_dir(path)
}

/// Syncs the parent directory of `path`, which makes creations, renames and removals in it durable.
///
/// # Errors
/// If the directory cannot be opened or synced.
pub fn sync_parent_dir(path: &Path) -> Result<()> {
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}
