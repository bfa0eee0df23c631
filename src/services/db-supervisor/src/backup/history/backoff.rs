//! Postpones the retry of a slow copy that failed. Every attempt scans the whole history database, and no binary
//! logs are archived meanwhile. Times are Unix seconds.

use crate::Error;
use elpis_node_api::atomic_file::{self, write_atomic};
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

/// File in a node's data directory that records the node's last failed copy.
const FAILURE_FILE: &str = "history-backup-failure";
/// An attempt that fails sooner hardly delays the binary logs, so the next run retries it.
const MIN_SLOW_ATTEMPT_SECS: i64 = 60;
const MAX_DELAY_SECS: i64 = 12 * 3600;

/// The last of one or more consecutive slow attempts that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::backup) struct FailedCopy {
    /// ID of the backup that the copy was for. A newer backup is attempted at once.
    backup: String,
    attempts: u32,
    /// The period in which no attempt starts.
    pub(in crate::backup) pause: Range<i64>,
    pub(in crate::backup) error: String,
}

impl FailedCopy {
    /// Returns the record of an attempt that ended with `error`, or `None` if the next run may retry. The delay
    /// is twice the attempt's duration, and the factor doubles with each further failure.
    pub(in crate::backup) fn after(
        previous: Option<&FailedCopy>,
        backup: &str,
        attempt: Range<i64>,
        error: &Error,
    ) -> Option<FailedCopy> {
        let duration = attempt.end - attempt.start;
        if duration < MIN_SLOW_ATTEMPT_SECS || matches!(error, Error::UploadPaused(_)) {
            return None;
        }
        let previous = previous.filter(|previous| previous.backup == backup);
        let attempts = previous.map_or(1, |previous| previous.attempts.saturating_add(1));
        let delay = duration.saturating_mul(2_i64.saturating_pow(attempts)).min(MAX_DELAY_SECS);
        let pause = attempt.end..attempt.end + delay;
        Some(FailedCopy { backup: backup.to_owned(), attempts, pause, error: error.to_string() })
    }

    /// Returns whether the copy for this backup has to wait.
    pub(in crate::backup) fn postpones(&self, backup: &str, now: i64) -> bool {
        self.backup == backup && self.pause.contains(&now)
    }

    /// Reads the record of the node whose data directory is `node`.
    pub(in crate::backup) fn load(node: &Path) -> Result<Option<FailedCopy>, Error> {
        let file = node.join(FAILURE_FILE);
        let failure: io::Result<Option<FailedCopy>> = match std::fs::read(&file) {
            Ok(json) => serde_json::from_slice(&json).map_err(io::Error::from),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        };
        failure.map_err(|error| Error::File(format!("cannot read {}", file.display()), error))
    }

    /// Replaces the node's record, or deletes it if `failure` is `None`.
    pub(in crate::backup) fn save(node: &Path, failure: Option<&FailedCopy>) -> Result<(), Error> {
        let file = node.join(FAILURE_FILE);
        let written = match failure.map(serde_json::to_vec) {
            Some(json) => json.map_err(io::Error::from).and_then(|json| write_atomic(&file, &json, 0o600)),
            None => atomic_file::remove(&file),
        };
        written.map_err(|error| Error::File(format!("cannot write {}", file.display()), error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_failures_postpone_the_next_attempt() {
        let (node, full) = (tempfile::tempdir().unwrap(), Error::Other("full".to_owned()));
        assert_eq!(FailedCopy::after(None, "a", 0..59, &full), None);
        assert_eq!(FailedCopy::after(None, "a", 0..3600, &Error::UploadPaused(1)), None);
        for hours in [2, 4, 8, 12, 12] {
            let previous = FailedCopy::load(node.path()).unwrap();
            let failure = FailedCopy::after(previous.as_ref(), "a", 0..3600, &full).unwrap();
            let end = 3600 + hours * 3600;
            // The first time is that of a clock that has been set back.
            assert_eq!(
                [0, 3600, end - 1, end].map(|now| failure.postpones("a", now)),
                [false, true, true, false]
            );
            assert!(!failure.postpones("b", 3600));
            assert_eq!(FailedCopy::after(Some(&failure), "b", 0..60, &full).unwrap().pause, 60..180);
            FailedCopy::save(node.path(), Some(&failure)).unwrap();
        }
        FailedCopy::save(node.path(), None).unwrap();
        assert_eq!(FailedCopy::load(node.path()).unwrap(), None);
    }
}
