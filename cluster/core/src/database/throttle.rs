//! Measures replication lag and throttles writes on the primary to limit it. A failover has to wait until a
//! replica has applied everything it received, so lag lengthens failovers.

use std::collections::VecDeque;

/// How long samples of the primary's position are kept.
const KEPT_MS: i64 = 60_000;
/// The minimum interval between two samples.
const APART_MS: i64 = 50;
/// Writers are slowed down while a replica lags by more than [`HIGH_LAG_MS`], and sped up again below
/// [`LOW_LAG_MS`].
const HIGH_MS: i64 = 500;
const LOW_MS: i64 = 300;
/// The maximum delay per statement. It is capped so that a transaction with many statements can still finish.
const MOST_MS: f64 = 25.0;
/// The interval between adjustments of the delay. The effect of an adjustment only shows in the next report.
const LOOK_MS: i64 = 200;

/// Recent positions of the primary, timed by one master's clock, and the current write delay.
#[derive(Clone, Debug, Default)]
pub(super) struct Pace {
    head: VecDeque<(i64, u64)>,
    slow_ms: f64,
    looked: i64,
}

impl Pace {
    /// Records the primary's current position.
    pub(super) fn head(&mut self, seq: u64, now_ms: i64) {
        if self.head.back().is_some_and(|last| last.1 > seq) {
            // The recorded positions belong to a different primary.
            self.head.clear();
        }
        if self.head.back().is_none_or(|last| now_ms - last.0 >= APART_MS && last.1 != seq) {
            self.head.push_back((now_ms, seq));
        }
        while self.head.front().is_some_and(|first| now_ms - first.0 > KEPT_MS) && self.head.len() > 1 {
            self.head.pop_front();
        }
    }

    /// Returns how long the primary has been ahead of `applied`. Returns `None` if it was already ahead in
    /// the oldest sample, because the lag is then unknown.
    pub(super) fn lag_ms(&self, applied: u64, now_ms: i64) -> Option<i64> {
        let first = self.head.front()?;
        if applied < first.1 {
            return None;
        }
        let beyond = self.head.iter().find(|(_, seq)| *seq > applied);
        Some(beyond.map_or(0, |(at, _)| now_ms - at))
    }

    /// Updates and returns the delay per statement, given the lag of the slowest acknowledging replica.
    pub(super) fn slow_ms(&mut self, worst_lag_ms: i64, now_ms: i64) -> u32 {
        if now_ms - self.looked >= LOOK_MS {
            self.looked = now_ms;
            if worst_lag_ms > HIGH_MS {
                self.slow_ms = (self.slow_ms * 1.5 + 1.0).min(MOST_MS);
            } else if worst_lag_ms < LOW_MS {
                self.slow_ms = if self.slow_ms < 1.0 { 0.0 } else { self.slow_ms * 0.8 };
            }
        }
        self.slow_ms as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_age_of_what_is_not_applied_yet() {
        let mut pace = Pace::default();
        assert_eq!(pace.lag_ms(5, 0), None);
        for step in 0..20 {
            pace.head(100 + 10 * step, 100 * step.cast_signed());
        }
        assert_eq!(pace.lag_ms(290, 1_950), Some(0));
        assert_eq!(pace.lag_ms(255, 1_950), Some(350), "position 260 was reached at 1,600");
        assert_eq!(pace.lag_ms(99, 1_950), None, "older than the oldest sample");
        pace.head(3, 2_000);
        assert_eq!(pace.lag_ms(3, 2_500), Some(0), "a different primary");
    }

    #[test]
    fn writers_slow_down_for_a_replica_and_get_faster_again() {
        let mut pace = Pace::default();
        assert_eq!(pace.slow_ms(0, 1_000), 0);
        let slow: Vec<u32> = (0..12).map(|step| pace.slow_ms(5_000, 2_000 + 200 * step)).collect();
        assert!(slow.is_sorted() && slow[0] == 1 && slow[11] == 25, "{slow:?}");
        assert_eq!(pace.slow_ms(400, 10_000), slow[11], "the delay is unchanged between the two thresholds");
        let fast = (0..40).map(|step| pace.slow_ms(0, 20_000 + 200 * step)).last();
        assert_eq!(fast, Some(0));
    }
}
