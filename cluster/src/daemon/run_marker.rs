//! A file that exists from the daemon's start until its planned stop, and so reveals a crash or power loss.

use elpis_node_api::atomic_file;
use std::path::Path;

const FILE_NAME: &str = "daemon-running";

/// Creates the marker. Returns whether the previous daemon has left it behind.
pub(super) fn create(data_dir: &Path) -> bool {
    let path = data_dir.join(FILE_NAME);
    let exists = path.exists();
    // The daemon must also start on a full disk.
    if !exists && let Err(error) = atomic_file::write_atomic(&path, b"", 0o600) {
        tracing::warn!(%error, "cannot create {FILE_NAME}, so a crash will not count as an unplanned restart");
    }
    exists
}

/// Records that the daemon's stop is planned.
pub(super) fn remove(data_dir: &Path) {
    if let Err(error) = atomic_file::remove(&data_dir.join(FILE_NAME)) {
        tracing::warn!(%error, "cannot delete {FILE_NAME}, so the next start will count as unplanned");
    }
}
