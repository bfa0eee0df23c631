//! Tracks whether the database is reachable. After two seconds of failures the node is marked unhealthy, so
//! that its shards move to other nodes. A database that is slow but responds is not a failure: every node uses the same
//! one, and moving shards would add to its load.

use elpis_node_api::Progress;
use elpis_store::StoreError;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;
use tokio::time::Instant;

/// How long an operation may keep failing before the node is marked unhealthy.
const UNHEALTHY_AFTER: Duration = Duration::from_secs(2);
/// How long an operation may be slow while others succeed.
const MAX_SLOW_PERIOD: Duration = Duration::from_secs(30);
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
    failing: BTreeMap<&'static str, Failure>,
    last_success: Option<Instant>,
    is_unhealthy: bool,
}

/// An operation that has not succeeded yet.
#[derive(Debug)]
struct Failure {
    since: Instant,
    /// The latest error.
    why: String,
    /// Whether load can explain the failure.
    is_slow: bool,
}

impl Inner {
    /// Returns an operation that has been failing for longer than `limit`.
    fn failing_for(&self, limit: Duration, now: Instant) -> Option<(&'static str, &Failure)> {
        let is_responding = self.last_success.is_some_and(|success| now - success <= limit);
        let has_lasted = |failure: &Failure| {
            now - failure.since > if failure.is_slow && is_responding { MAX_SLOW_PERIOD } else { limit }
        };
        self.failing.iter().map(|(operation, failure)| (*operation, failure)).find(|(_, one)| has_lasted(one))
    }
}

impl DatabaseHealth {
    pub(crate) fn new(progress: Progress) -> DatabaseHealth {
        progress.update_metrics(|metrics| metrics.write_errors = Some(0));
        DatabaseHealth { progress, inner: Mutex::default() }
    }

    /// Records the start of a database operation. It counts as failing until it succeeds, so a missing
    /// response is detected too.
    pub(crate) fn begin(&self, operation: &'static str) {
        let mut inner = self.inner.lock();
        inner.failing.entry(operation).or_insert_with(|| Failure {
            since: Instant::now(),
            why: "no response yet".to_owned(),
            is_slow: true,
        });
    }

    /// Records that an operation succeeded.
    pub(crate) fn succeeded(&self, operation: &'static str) {
        let mut inner = self.inner.lock();
        inner.failing.remove(operation);
        inner.last_success = Some(Instant::now());
    }

    /// Records that an operation failed.
    pub(crate) fn failed(&self, operation: &'static str, why: &(dyn Display + Sync)) {
        self.record_failure(operation, why.to_string(), false);
    }

    /// Records the failure of an operation whose cost grows with the load. A lost connection counts as slowness, because
    /// the database closes it if this process leaves a transaction idle for a second.
    pub(crate) fn failed_under_load(&self, operation: &'static str, error: &StoreError) {
        let is_slow = match error {
            StoreError::Timeout { .. } => true,
            StoreError::ReadOnly => false,
            // The server is read-only, offline or without quorum, which load does not explain.
            other if matches!(other.number(), Some(1290 | 1792 | 1836 | 1047 | 3032)) => false,
            other => other.is_transient(),
        };
        self.record_failure(operation, error.to_string(), is_slow);
    }

    fn record_failure(&self, operation: &'static str, why: String, is_slow: bool) {
        let mut inner = self.inner.lock();
        let entry = inner.failing.entry(operation).or_insert_with(|| Failure {
            since: Instant::now(),
            why: String::new(),
            is_slow,
        });
        entry.is_slow = is_slow;
        if entry.since.elapsed() > FAILOVER_GRACE_PERIOD {
            self.count_write_error();
        }
        if entry.why != why {
            tracing::warn!(operation, error = %why, "database request failed; retrying");
            entry.why = why;
        }
    }

    /// Counts a write that the database rejected.
    pub(crate) fn count_write_error(&self) {
        self.progress.update_metrics(|metrics| *metrics.write_errors.get_or_insert(0) += 1);
    }

    /// Returns whether an operation has been stalled or failing for a while. If so, recent data may still be
    /// waiting to be read.
    pub(crate) fn is_unavailable(&self) -> bool {
        let inner = self.inner.lock();
        inner.failing_for(UNAVAILABLE_AFTER, Instant::now()).is_some()
    }

    /// Clears all failures. Called when a session ends, because its operations will never complete.
    pub(crate) fn clear(&self) {
        self.inner.lock().failing.clear();
    }

    /// Reports the health status to the node daemon. Call about once per second.
    pub(crate) fn report_status(&self) {
        let mut inner = self.inner.lock();
        let failure = inner.failing_for(UNHEALTHY_AFTER, Instant::now()).map(
            |(operation, Failure { since, why, .. })| {
                format!(
                    "database requests have been failing for {} s ({operation}): {why}",
                    since.elapsed().as_secs()
                )
            },
        );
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_operation_is_tolerated_while_others_succeed() {
        let since = Instant::now();
        let at = |seconds| since + Duration::from_secs(seconds);
        for (is_slow, success_s, now_s, is_failing) in [
            (true, 0, 2, false),
            (true, 0, 3, true),
            (true, 29, 30, false),
            (true, 31, 31, true),
            (false, 3, 3, true),
        ] {
            let failing = [("batch", Failure { since, why: String::new(), is_slow })].into();
            let inner = Inner { failing, last_success: Some(at(success_s)), is_unhealthy: false };
            assert_eq!(inner.failing_for(UNHEALTHY_AFTER, at(now_s)).is_some(), is_failing, "at {now_s} s");
        }
    }
}
