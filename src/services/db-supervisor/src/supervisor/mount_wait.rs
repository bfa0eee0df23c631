//! Waits for the history database's dedicated disk to be mounted. Otherwise the whole database would be
//! copied to the disk that holds the mount point.

use crate::datadir::{DatabaseDir, create_private_dir};
use elpis_cluster::daemon::database::EventSink;
use elpis_node_api::DatabaseKind;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the path of the marker file which records that the directory was on a dedicated disk.
fn marker_path(folder: &DatabaseDir) -> PathBuf {
    folder.node_dir().join(DatabaseKind::Main.directory()).join("history.disk")
}

/// Waits until the directory is on a dedicated disk, if it was on one before.
pub(super) async fn wait(folder: &DatabaseDir, events: &EventSink) {
    if folder.kind() != DatabaseKind::History {
        return;
    }
    let (dir, marker) = (folder.path(""), marker_path(folder));
    let mut reported = false;
    while !is_ready(&dir, &marker) {
        if !reported {
            reported = true;
            events.emit(
                "disk",
                &format!(
                    "the disk of the history database is not mounted on {}: mount it and restart this \
                     node, or delete {} if the disk no longer exists",
                    dir.display(),
                    marker.display()
                ),
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether the directory can be used. Creates the marker file if the directory is on a dedicated
/// disk.
fn is_ready(dir: &Path, marker: &Path) -> bool {
    let device = |folder: &Path| fs::metadata(folder).map(|found| found.dev()).ok();
    let is_dedicated = device(dir).is_some_and(|disk| marker.parent().and_then(device) != Some(disk));
    if !is_dedicated {
        return !marker.exists();
    }
    if !marker.exists()
        && let Err(error) =
            marker.parent().map_or(Ok(()), create_private_dir).and_then(|()| fs::write(marker, ""))
    {
        tracing::warn!(%error, file = %marker.display(), "failed to write the disk marker file");
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_missing_dedicated_disk() {
        let node = tempfile::tempdir().unwrap();
        let (dir, marker) = (node.path().join("history"), node.path().join("history.disk"));
        assert!(is_ready(&dir, &marker), "a directory that does not exist yet is created later");
        fs::create_dir(&dir).unwrap();
        assert!(is_ready(&dir, &marker) && !marker.exists());
        fs::remove_dir(&dir).unwrap();
        // Use a file system other than that of the node directory.
        std::os::unix::fs::symlink("/proc", &dir).unwrap();
        assert!(is_ready(&dir, &marker) && marker.exists());
        fs::remove_file(&dir).unwrap();
        fs::create_dir(&dir).unwrap();
        assert!(!is_ready(&dir, &marker));
        fs::remove_file(&marker).unwrap();
        assert!(is_ready(&dir, &marker));
    }
}
