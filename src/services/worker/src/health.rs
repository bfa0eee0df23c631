//! Tracks errors that prevent this node from running jobs. If one persists, the master reassigns the jobs to
//! another node.

use elpis_node_api::Progress;
use elpis_store::{CommitError, StoreError};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Returns whether a write failed only because the database did not finish it in time.
pub(crate) fn is_slow(error: &CommitError) -> bool {
    let (CommitError::Unknown(cause) | CommitError::NotCommitted(cause)) = error else { return false };
    matches!(cause, StoreError::Timeout { .. }) || cause.is_lock_conflict()
}

#[derive(Debug)]
pub(crate) struct WorkerHealth {
    progress: Progress,
    errors: Mutex<BTreeMap<&'static str, String>>,
}

impl WorkerHealth {
    pub(crate) fn new(progress: Progress) -> WorkerHealth {
        WorkerHealth { progress, errors: Mutex::default() }
    }

    /// Sets the current error of a component, or clears it with `None`.
    pub(crate) fn set(&self, part: &'static str, why: Option<String>) {
        let mut errors = self.errors.lock();
        if errors.get(part) == why.as_ref() {
            return;
        }
        match why {
            Some(why) => {
                tracing::warn!(part, %why, "cannot run jobs on this node");
                errors.insert(part, why);
            }
            None => {
                tracing::info!(part, "jobs can run on this node again");
                errors.remove(part);
            }
        }
        self.progress.set_health_error(errors.values().next().cloned().unwrap_or_default());
    }
}
