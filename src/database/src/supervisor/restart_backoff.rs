//! Restart backoff for a server that exits soon after starting.

use std::time::Duration;
use tokio::time::Instant;

/// Delays before consecutive restarts of a server that exited early.
const STARTS: [Duration; 5] =
    [Duration::ZERO, Duration::ZERO, Duration::from_secs(1), Duration::from_secs(5), Duration::from_secs(20)];
/// Number of failed starts after which the local copy is considered unusable. Recovery cannot always truncate
/// unacknowledged transactions.
const IN_VAIN: u32 = 4;
const LIVED: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Starts {
    count: usize,
    last: Option<Instant>,
    /// Number of consecutive starts as a replica after which the server never responded.
    in_vain: u32,
}

impl Starts {
    /// Returns whether the server may be started now, and records the start if so. With `disk_full`, a failed
    /// start is attributed to the disk and does not count against the copy.
    pub(super) fn may(&mut self, as_replica: bool, full: bool) -> bool {
        let passed = self.last.map_or(Duration::MAX, |last| last.elapsed());
        if passed > LIVED {
            self.count = 0;
        }
        if passed < STARTS[self.count.min(STARTS.len() - 1)] {
            return false;
        }
        (self.count, self.last) = (self.count + 1, Some(Instant::now()));
        self.in_vain += u32::from(as_replica && !full);
        true
    }

    /// Records that the server has responded.
    pub(super) fn lives(&mut self) {
        self.in_vain = 0;
    }

    /// Returns whether the local copy is considered unusable.
    pub(super) fn hopeless(&self) -> bool {
        self.in_vain >= IN_VAIN
    }
}
