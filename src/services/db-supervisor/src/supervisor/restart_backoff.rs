//! Restart backoff for a server that exits soon after starting.

use std::time::Duration;
use tokio::time::Instant;

/// Delays before consecutive restarts of a server that exited early.
const RESTART_DELAYS: [Duration; 5] =
    [Duration::ZERO, Duration::ZERO, Duration::from_secs(1), Duration::from_secs(5), Duration::from_secs(20)];
/// Number of failed starts after which the local copy is considered unusable. Recovery cannot always truncate
/// unacknowledged transactions.
const MAX_FAILED_STARTS: u32 = 4;
const STABLE_UPTIME: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct RestartBackoff {
    count: usize,
    last_start: Option<Instant>,
    /// Number of consecutive starts as a replica after which the server never responded.
    failed_starts: u32,
}

impl RestartBackoff {
    /// Returns whether the server may be started now, and records the start if so. With `disk_full`, a failed
    /// start is attributed to the disk and does not count against the copy.
    pub(super) fn try_start(&mut self, as_replica: bool, disk_full: bool) -> bool {
        let elapsed = self.last_start.map_or(Duration::MAX, |last| last.elapsed());
        if elapsed > STABLE_UPTIME {
            self.count = 0;
        }
        if elapsed < RESTART_DELAYS[self.count.min(RESTART_DELAYS.len() - 1)] {
            return false;
        }
        (self.count, self.last_start) = (self.count + 1, Some(Instant::now()));
        self.failed_starts += u32::from(as_replica && !disk_full);
        true
    }

    /// Records that the server has responded.
    pub(super) fn record_success(&mut self) {
        self.failed_starts = 0;
    }

    /// Returns whether the local copy is considered unusable.
    pub(super) fn is_exhausted(&self) -> bool {
        self.failed_starts >= MAX_FAILED_STARTS
    }
}
