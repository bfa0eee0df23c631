//! File system primitives for the spool.

use super::SpoolError;
use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

pub(super) fn create_dir(path: &Path) -> Result<(), SpoolError> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(path).map_err(|e| SpoolError::io("create", path, e))?;
    sync_dir(path.parent().unwrap_or(path))
}

pub(super) fn write(path: &Path, bytes: &[u8], synced: bool) -> Result<(), SpoolError> {
    let mut file = File::create(path).map_err(|e| SpoolError::io("create", path, e))?;
    let written = file.write_all(bytes).and_then(|()| if synced { file.sync_all() } else { Ok(()) });
    written.map_err(|e| SpoolError::io("write", path, e))
}

pub(super) fn sync_dir(path: &Path) -> Result<(), SpoolError> {
    File::open(path).and_then(|folder| folder.sync_all()).map_err(|e| SpoolError::io("sync", path, e))
}

pub(super) fn remove(path: &Path) -> Result<(), SpoolError> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(SpoolError::io("delete", path, e)),
        _ => Ok(()),
    }
}

/// Updates a directory's timestamps, using the same clock as a change in the directory would. Sets both to
/// the current time, which needs only write permission; any other update requires ownership.
pub(super) fn touch(folder: &File) -> io::Result<()> {
    Ok(futimens(folder, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW)?)
}

/// Flushes the whole file system that contains `root` to disk.
pub(super) fn sync_file_system(root: &Path) -> Result<(), SpoolError> {
    let synced = File::open(root).and_then(|folder| Ok(nix::unistd::syncfs(&folder)?));
    synced.map_err(|e| SpoolError::io("sync", root, e))
}
