//! Cache of unchanged directories. A spool has thousands of directories, and listing one costs ten times as
//! much as reading its modification time.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

/// Minimum age of a modification time before it is trusted. Directory timestamps are coarse, so a second
/// change shortly after the first may leave the time unchanged.
const SETTLED: Duration = Duration::from_secs(1);

/// Modification times, by shard, of the directories that had no work left at their last scan.
#[derive(Debug, Default)]
pub struct Quiet(HashMap<u16, SystemTime>);

/// A directory scan in progress.
#[derive(Debug)]
pub struct Look {
    shard: u16,
    /// The directory's modification time, if it is old enough that any further change will alter it.
    changed: Option<SystemTime>,
}

impl Quiet {
    /// Starts the scan of a directory whose modification time is `modified`. Returns `None` if the directory
    /// is unchanged and needs no scan.
    #[expect(clippy::disallowed_methods, reason = "directory timestamps come from the system clock")]
    pub fn look(&self, shard: u16, changed: Option<SystemTime>) -> Option<Look> {
        self.look_at(shard, changed, SystemTime::now())
    }

    fn look_at(&self, shard: u16, changed: Option<SystemTime>, now: SystemTime) -> Option<Look> {
        if changed.is_some() && self.0.get(&shard).copied() == changed {
            return None;
        }
        let is_settled = |at: &SystemTime| now.duration_since(*at).is_ok_and(|age| age > SETTLED);
        Some(Look { shard, changed: changed.filter(is_settled) })
    }

    /// Finishes a scan. `is_drained` means that the directory has no work left.
    pub fn looked(&mut self, look: &Look, is_over: bool) {
        match look.changed.filter(|_| is_over) {
            Some(changed) => self.0.insert(look.shard, changed),
            None => self.0.remove(&look.shard),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_quiet_only_if_its_time_would_tell_of_a_change() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let mut quiet = Quiet::default();
        for (changed, now, is_over, is_quiet) in [
            (5_000, 5_500, true, false),
            (5_000, 6_001, true, true),
            (5_001, 9_000, false, false),
            // The clock was set back.
            (5_002, 4_000, true, false),
        ] {
            let look = quiet.look_at(1, Some(at(changed)), at(now)).unwrap();
            quiet.looked(&look, is_over);
            let again = |shard, changed| quiet.look_at(shard, changed, at(now)).is_none();
            assert_eq!(again(1, Some(at(changed))), is_quiet, "{changed} {now} {is_over}");
            assert!(!again(1, Some(at(changed + 1))) && !again(2, Some(at(changed))) && !again(1, None));
        }
    }
}
