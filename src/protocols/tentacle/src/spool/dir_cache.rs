//! Cache of unchanged directories. A spool has thousands of directories, and listing one costs ten times as
//! much as reading its modification time.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

/// Minimum age of a modification time before it is trusted. Directory timestamps are coarse, so a second
/// change shortly after the first may leave the time unchanged.
const MIN_MTIME_AGE: Duration = Duration::from_secs(1);

/// Modification times, by shard, of the directories that had no work left at their last scan.
#[derive(Debug, Default)]
pub struct DirCache(HashMap<u16, SystemTime>);

/// A directory scan in progress.
#[derive(Debug)]
pub struct DirScan {
    shard: u16,
    /// The directory's modification time, if it is old enough that any further change will alter it.
    modified: Option<SystemTime>,
}

impl DirCache {
    /// Starts the scan of a directory whose modification time is `modified`. Returns `None` if the directory
    /// is unchanged and needs no scan.
    #[expect(clippy::disallowed_methods, reason = "directory timestamps come from the system clock")]
    pub fn begin_scan(&self, shard: u16, modified: Option<SystemTime>) -> Option<DirScan> {
        self.begin_scan_at(shard, modified, SystemTime::now())
    }

    fn begin_scan_at(&self, shard: u16, modified: Option<SystemTime>, now: SystemTime) -> Option<DirScan> {
        if modified.is_some() && self.0.get(&shard).copied() == modified {
            return None;
        }
        let is_settled = |at: &SystemTime| now.duration_since(*at).is_ok_and(|age| age > MIN_MTIME_AGE);
        Some(DirScan { shard, modified: modified.filter(is_settled) })
    }

    /// Finishes a scan. `is_drained` means that the directory has no work left.
    pub fn finish_scan(&mut self, scan: &DirScan, is_drained: bool) {
        match scan.modified.filter(|_| is_drained) {
            Some(modified) => self.0.insert(scan.shard, modified),
            None => self.0.remove(&scan.shard),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_directory_only_if_mtime_would_reveal_change() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let mut cache = DirCache::default();
        for (modified, now, is_drained, is_cached) in [
            (5_000, 5_500, true, false),
            (5_000, 6_001, true, true),
            (5_001, 9_000, false, false),
            // The clock was set back.
            (5_002, 4_000, true, false),
        ] {
            let scan = cache.begin_scan_at(1, Some(at(modified)), at(now)).unwrap();
            cache.finish_scan(&scan, is_drained);
            let is_skipped = |shard, modified| cache.begin_scan_at(shard, modified, at(now)).is_none();
            assert_eq!(is_skipped(1, Some(at(modified))), is_cached, "{modified} {now} {is_drained}");
            assert!(
                !is_skipped(1, Some(at(modified + 1)))
                    && !is_skipped(2, Some(at(modified)))
                    && !is_skipped(1, None)
            );
        }
    }
}
