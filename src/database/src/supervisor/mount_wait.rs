//! Waits for the history database's dedicated disk to be mounted. Otherwise the whole database would be
//! copied to the disk that holds the mount point.

use crate::datadir::{Folder, make_own};
use elpis_cluster::daemon::database::Events;
use elpis_node_api::DatabaseKind;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

/// Interval between checks.
const AGAIN: Duration = Duration::from_secs(5);

/// Returns the path of the marker file which records that the directory was on a dedicated disk.
fn mark(folder: &Folder) -> PathBuf {
    folder.node().join(DatabaseKind::Main.folder()).join("history.disk")
}

/// Waits until the directory is on a dedicated disk, if it was on one before.
pub(super) async fn wait(folder: &Folder, events: &Events) {
    if folder.kind() != DatabaseKind::History {
        return;
    }
    let (place, mark) = (folder.path(""), mark(folder));
    let mut told = false;
    while !is_there(&place, &mark) {
        if !told {
            told = true;
            events.say(
                "disk",
                &format!(
                    "the disk of the history database is not mounted on {}: mount it and restart this \
                     node, or delete {} if the disk no longer exists",
                    place.display(),
                    mark.display()
                ),
            );
        }
        sleep(AGAIN).await;
    }
}

/// Returns whether the directory can be used. Creates the marker file if the directory is on a dedicated
/// disk.
fn is_there(place: &Path, mark: &Path) -> bool {
    let device = |folder: &Path| fs::metadata(folder).map(|found| found.dev()).ok();
    let own = device(place).is_some_and(|disk| mark.parent().and_then(device) != Some(disk));
    if !own {
        return !mark.exists();
    }
    if !mark.exists()
        && let Err(error) = mark.parent().map_or(Ok(()), make_own).and_then(|()| fs::write(mark, ""))
    {
        tracing::warn!(%error, file = %mark.display(), "failed to write the disk marker file");
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_was_there_is_missed() {
        let node = tempfile::tempdir().unwrap();
        let (place, mark) = (node.path().join("history"), node.path().join("history.disk"));
        assert!(is_there(&place, &mark), "a directory that does not exist yet is created later");
        fs::create_dir(&place).unwrap();
        assert!(is_there(&place, &mark) && !mark.exists());
        fs::remove_dir(&place).unwrap();
        // Use a file system other than that of the node directory.
        std::os::unix::fs::symlink("/proc", &place).unwrap();
        assert!(is_there(&place, &mark) && mark.exists());
        fs::remove_file(&place).unwrap();
        fs::create_dir(&place).unwrap();
        assert!(!is_there(&place, &mark));
        fs::remove_file(&mark).unwrap();
        assert!(is_there(&place, &mark));
    }
}
