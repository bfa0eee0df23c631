//! Temporary directories for tests of durability.

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use std::path::PathBuf;
use tempfile::TempDir;

/// Creates a temporary directory on a disk. `TMPDIR` may be in memory, where `fsync` does nothing.
///
/// Do not use it for nodes that hold leases: a disk that is busy with other tests would make them expire.
#[must_use]
pub fn disk_tempdir() -> TempDir {
    let parent = [std::env::temp_dir(), PathBuf::from("/var/tmp")]
        .into_iter()
        .find(|path| statfs(path.as_path()).is_ok_and(|found| found.filesystem_type() != TMPFS_MAGIC))
        .expect("this test needs a disk, but neither TMPDIR nor /var/tmp is on one; set TMPDIR");
    tempfile::tempdir_in(&parent).unwrap_or_else(|error| {
        panic!("cannot create a directory in {}: {error}; set TMPDIR to one on a disk", parent.display())
    })
}
