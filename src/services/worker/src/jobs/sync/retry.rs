//! Decides when to poll a remote next. Performs no I/O.

use elpis_store::SyncRemote;
use std::time::Duration;

/// The longest delay after a failure, unless the poll interval is longer, in seconds.
const MAX_BACKOFF_S: u32 = 60;

/// Returns the delay after a poll, given the number of failures in a row. The configured attempts follow each other
/// quickly, and then the delay doubles.
pub(super) fn next_delay(remote: &SyncRemote, failures: u32) -> Duration {
    let seconds = match failures.checked_sub(remote.retries.max(1)) {
        None if failures == 0 => remote.interval_s,
        None => 1,
        Some(excess) => {
            remote.interval_s.saturating_mul(1 << excess.min(8)).min(MAX_BACKOFF_S.max(remote.interval_s))
        }
    };
    Duration::from_secs(seconds.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_quickly_and_then_backs_off() {
        let delays = |remote: SyncRemote| {
            [0, 1, 2, 3, 4, 5, 6, u32::MAX].map(|failures| next_delay(&remote, failures).as_secs())
        };
        assert_eq!(delays(SyncRemote::default()), [10, 1, 1, 10, 20, 40, 60, 60]);
        assert_eq!(delays(SyncRemote { retries: 0, interval_s: 600, ..SyncRemote::default() }), [600; 8]);
    }
}
