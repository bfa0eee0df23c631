//! Syncs files that MariaDB creates without syncing. MariaDB never calls fsync on a table's partition list
//! (`.par`), so after a power failure the file may be empty and the table can no longer be opened (error
//! 1696).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Delays after a change at which the file system is synced. It is synced twice because a file may be written
/// long after it was created.
const SYNC_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(6)];
/// Delay before retrying a failed sync.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Modification time of each schema directory as (seconds, nanoseconds). It changes when a file is created,
/// renamed or removed.
type SchemaMtimes = BTreeMap<OsString, (i64, i64)>;

#[derive(Debug)]
pub(super) struct SchemaSyncer {
    data: PathBuf,
    last_check: Option<Instant>,
    mtimes: SchemaMtimes,
    /// Scheduled sync times, with the next one last.
    due: Vec<Instant>,
    task: Option<JoinHandle<std::io::Result<()>>>,
}

impl SchemaSyncer {
    /// Creates a syncer for MariaDB's data directory `data`. Existing files are synced too.
    pub(super) fn new(data: PathBuf) -> SchemaSyncer {
        SchemaSyncer { data, last_check: None, mtimes: SchemaMtimes::new(), due: Vec::new(), task: None }
    }

    /// Checks for created or altered tables, and syncs the file system when a sync is due.
    pub(super) async fn step(&mut self, now: Instant) {
        if self.last_check.is_some_and(|last_check| now < last_check + POLL_INTERVAL) {
            return;
        }
        self.last_check = Some(now);
        let mtimes = schema_mtimes(&self.data);
        if mtimes != self.mtimes {
            self.mtimes = mtimes;
            self.due = SYNC_DELAYS.iter().rev().map(|delay| now + *delay).collect();
        }
        if let Some(task) = self.task.take_if(|task| task.is_finished())
            && let Err(error) = task.await.unwrap_or_else(|join_error| Err(std::io::Error::other(join_error)))
        {
            tracing::warn!(%error, folder = %self.data.display(), "failed to sync the file system; retrying");
            self.due.push(now + RETRY_DELAY);
        }
        if self.task.is_none() && self.due.pop_if(|due| *due <= now).is_some() {
            let data = self.data.clone();
            self.task = Some(tokio::task::spawn_blocking(move || sync(&data)));
        }
    }
}

/// Returns the modification times of the schema directories, or an empty map if the data directory does not
/// exist.
fn schema_mtimes(data: &Path) -> SchemaMtimes {
    let Ok(entries) = fs::read_dir(data) else { return SchemaMtimes::new() };
    let folder = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok().filter(fs::Metadata::is_dir)?;
        Some((entry.file_name(), (metadata.mtime(), metadata.mtime_nsec())))
    };
    entries.flatten().filter_map(folder).collect()
}

fn sync(data: &Path) -> std::io::Result<()> {
    Ok(nix::unistd::syncfs(File::open(data)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn syncs_twice_after_each_change() {
        let folder = elpis_test_devices::disk_tempdir();
        let schema = folder.path().join("pandora");
        fs::create_dir(&schema).expect("failed to create the schema directory");
        let mut syncer = (SchemaSyncer::new(folder.path().to_owned()), Instant::now());
        assert_eq!(count_syncs(&mut syncer).await, 2, "existing files");
        assert_eq!(count_syncs(&mut syncer).await, 0, "nothing changed");
        fs::write(schema.join("t.par"), "0").expect("failed to write the file");
        assert_eq!(count_syncs(&mut syncer).await, 2, "a table was created");
        fs::write(folder.path().join("binlog.000001"), "0").expect("failed to write the file");
        assert_eq!(count_syncs(&mut syncer).await, 0, "the new file is not a table");
        fs::remove_dir_all(&schema).expect("failed to remove the schema directory");
        assert_eq!(count_syncs(&mut syncer).await, 2, "a schema was removed");
    }

    /// Returns the number of syncs within 20 s of simulated time.
    async fn count_syncs((syncer, now): &mut (SchemaSyncer, Instant)) -> usize {
        let mut count = 0;
        for _ in 0..40 {
            syncer.step(*now).await;
            if let Some(task) = syncer.task.take() {
                task.await.expect("the sync task panicked").expect("the sync failed");
                count += 1;
            }
            *now += POLL_INTERVAL;
        }
        count
    }
}
