//! Tells a compatibility level that is not known yet from a node that predates levels. Both are reported as 0.

use elpis_node_api::LeaseGuard;
use elpis_store::secrets::LEVEL_ZERO_GRACE_S;
use parking_lot::Mutex;

/// The time since which the level has been 0 with a valid lease, in Unix seconds.
#[derive(Debug, Default)]
pub(crate) struct LevelTracker(Mutex<Option<i64>>);

impl LevelTracker {
    /// Returns the cluster's compatibility level, or `None` while it is not known.
    pub(crate) fn level(&self, guard: &LeaseGuard) -> Option<u16> {
        self.observe(guard.lease().level, guard.session_if_valid().is_some(), guard.cluster_now_ms() / 1000)
    }

    fn observe(&self, level: u16, has_lease: bool, now: i64) -> Option<u16> {
        let mut since = self.0.lock();
        *since = (level == 0 && has_lease).then(|| since.unwrap_or(now).min(now));
        (level > 0 || since.is_some_and(|since| now - since >= LEVEL_ZERO_GRACE_S)).then_some(level)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_zero_counts_after_a_minute_with_a_lease() {
        let tracker = LevelTracker::default();
        for (now, level, has_lease, expected) in [
            (0, 0, false, None),
            (100, 0, true, None),
            (159, 0, true, None),
            (160, 0, true, Some(0)),
            (161, 0, false, None),
            (162, 0, true, None),
            (200, 4, true, Some(4)),
            (230, 0, true, None),
            (290, 0, true, Some(0)),
        ] {
            assert_eq!(tracker.observe(level, has_lease, now), expected, "at {now}");
        }
    }
}
