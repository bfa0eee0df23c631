//! A disk that was mounted for the history database is waited for: without it, a copy of everything would be made on the disk
//! below.

use crate::folder::{Folder, make_own};
use elpis_cluster::agent::database::Events;
use elpis_node_api::DatabaseKind;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

/// Pause between two looks.
const AGAIN: Duration = Duration::from_secs(5);

/// Says that the folder was a disk of its own.
fn mark(folder: &Folder) -> PathBuf {
    folder.node().join(DatabaseKind::Main.folder()).join("history.disk")
}

/// Returns when the folder is what it was before, or a disk for the first time.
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
                    "the disk of the history database is not mounted on {}: mount it, and start this node anew; if there is \
                     none any more, remove {}",
                    place.display(),
                    mark.display()
                ),
            );
        }
        sleep(AGAIN).await;
    }
}

/// One that is a disk of its own is remembered as such.
fn is_there(place: &Path, mark: &Path) -> bool {
    let device = |folder: &Path| fs::metadata(folder).map(|found| found.dev()).ok();
    let own = device(place).is_some_and(|disk| mark.parent().and_then(device) != Some(disk));
    if !own {
        return !mark.exists();
    }
    if !mark.exists()
        && let Err(error) = mark.parent().map_or(Ok(()), make_own).and_then(|()| fs::write(mark, ""))
    {
        tracing::warn!(%error, file = %mark.display(), "not kept");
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
        assert!(is_there(&place, &mark), "it is made later");
        fs::create_dir(&place).unwrap();
        assert!(is_there(&place, &mark) && !mark.exists());
        fs::remove_dir(&place).unwrap();
        // Another file system than that of the folder.
        std::os::unix::fs::symlink("/proc", &place).unwrap();
        assert!(is_there(&place, &mark) && mark.exists());
        fs::remove_file(&place).unwrap();
        fs::create_dir(&place).unwrap();
        assert!(!is_there(&place, &mark));
        fs::remove_file(&mark).unwrap();
        assert!(is_there(&place, &mark));
    }
}
