//! Tracks whether the database is reachable. After two seconds of failures the node is marked unhealthy, so
//! that its shards move to other nodes.

use elpis_node_api::Progress;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long an operation may keep failing before the node is marked unhealthy.
const UNHEALTHY_AFTER: Duration = Duration::from_secs(2);
/// Failures shorter than this are attributed to a database failover and do not count as write errors.
const FAILOVER_GRACE_PERIOD: Duration = Duration::from_secs(15);
/// Response time above which the database is considered unavailable.
const UNAVAILABLE_AFTER: Duration = Duration::from_secs(1);

/// The latest database status of each of the server's operations.
#[derive(Debug)]
pub(crate) struct DatabaseHealth {
    progress: Progress,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The failing operations, each with the time of its first failure and its latest error.
    failing: BTreeMap<&'static str, (Instant, String)>,
    is_unhealthy: bool,
}

impl DatabaseHealth {
    pub(crate) fn new(progress: Progress) -> DatabaseHealth {
        progress.update_metrics(|metrics| metrics.write_errors = Some(0));
        DatabaseHealth { progress, inner: Mutex::default() }
    }

    /// Records the start of a database operation. It counts as failing until it succeeds, so a missing
    /// response is detected too.
    pub(crate) fn begin(&self, operation: &'static str) {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.failing.entry(operation).or_insert_with(|| (Instant::now(), "no response yet".to_owned()));
    }

    /// Records that an operation succeeded.
    pub(crate) fn succeeded(&self, operation: &'static str) {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).failing.remove(operation);
    }

    /// Records that an operation failed.
    pub(crate) fn failed(&self, operation: &'static str, why: &(dyn Display + Sync)) {
        let why = why.to_string();
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = inner.failing.entry(operation).or_insert_with(|| (Instant::now(), String::new()));
        if entry.0.elapsed() > FAILOVER_GRACE_PERIOD {
            self.count_write_error();
        }
        if entry.1 != why {
            tracing::warn!(operation, error = %why, "database request failed; retrying");
            entry.1 = why;
        }
    }

    /// Counts a write that the database rejected.
    pub(crate) fn count_write_error(&self) {
        self.progress.update_metrics(|metrics| *metrics.write_errors.get_or_insert(0) += 1);
    }

    /// Returns whether an operation has been stalled or failing for a while. If so, recent data may still be
    /// waiting to be read.
    pub(crate) fn is_unavailable(&self) -> bool {
        let inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.failing.values().any(|(since, _)| since.elapsed() > UNAVAILABLE_AFTER)
    }

    /// Clears all failures. Called when a session ends, because its operations will never complete.
    pub(crate) fn clear(&self) {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).failing.clear();
    }

    /// Reports the health status to the node daemon. Call about once per second.
    pub(crate) fn report_status(&self) {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        let failure = inner
            .failing
            .iter()
            .filter(|(_, (since, _))| since.elapsed() > UNHEALTHY_AFTER)
            .map(|(operation, (since, why))| {
                format!(
                    "database requests have been failing for {} s ({operation}): {why}",
                    since.elapsed().as_secs()
                )
            })
            .next();
        match (failure, inner.is_unhealthy) {
            (Some(why), _) => {
                self.progress.set_health_error(why);
                inner.is_unhealthy = true;
            }
            (None, true) => {
                self.progress.set_health_error("");
                inner.is_unhealthy = false;
            }
            (None, false) => {}
        }
    }
}
