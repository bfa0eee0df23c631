//! Measures replication lag and throttles writes on the primary to limit it. A failover has to wait until a
//! replica has applied everything it received, so lag lengthens failovers.

use std::collections::VecDeque;

/// How long samples of the primary's position are kept.
const HISTORY_MS: i64 = 60_000;
/// The minimum interval between two samples.
const MIN_SAMPLE_INTERVAL_MS: i64 = 50;
/// Writers are slowed down while a replica lags by more than [`HIGH_LAG_MS`], and sped up again below
/// [`LOW_LAG_MS`].
const HIGH_LAG_MS: i64 = 500;
const LOW_LAG_MS: i64 = 300;
/// The maximum delay per statement. It is capped so that a transaction with many statements can still finish.
const MAX_DELAY_MS: f64 = 25.0;
/// The interval between adjustments of the delay. The effect of an adjustment only shows in the next member
/// status report.
const ADJUST_INTERVAL_MS: i64 = 200;

/// Recent positions of the primary, timed by one master's clock, and the current write delay.
#[derive(Clone, Debug, Default)]
pub(super) struct Throttle {
    positions: VecDeque<(i64, u64)>,
    delay_ms: f64,
    last_adjusted_ms: i64,
}

impl Throttle {
    /// Records the primary's current position.
    pub(super) fn record_position(&mut self, seq: u64, now_ms: i64) {
        if self.positions.back().is_some_and(|last| last.1 > seq) {
            // The recorded positions belong to a different primary.
            self.positions.clear();
        }
        if self.positions.back().is_none_or(|last| now_ms - last.0 >= MIN_SAMPLE_INTERVAL_MS && last.1 != seq)
        {
            self.positions.push_back((now_ms, seq));
        }
        while self.positions.front().is_some_and(|first| now_ms - first.0 > HISTORY_MS)
            && self.positions.len() > 1
        {
            self.positions.pop_front();
        }
    }

    /// Returns how long the primary has been ahead of `applied`. Returns `None` if it was already ahead in
    /// the oldest sample, because the lag is then unknown.
    pub(super) fn lag_ms(&self, applied: u64, now_ms: i64) -> Option<i64> {
        let first = self.positions.front()?;
        if applied < first.1 {
            return None;
        }
        let beyond = self.positions.iter().find(|(_, seq)| *seq > applied);
        Some(beyond.map_or(0, |(at, _)| now_ms - at))
    }

    /// Updates and returns the delay per statement, given the lag of the slowest acknowledging replica.
    pub(super) fn update_delay_ms(&mut self, worst_lag_ms: i64, now_ms: i64) -> u32 {
        if now_ms - self.last_adjusted_ms >= ADJUST_INTERVAL_MS {
            self.last_adjusted_ms = now_ms;
            if worst_lag_ms > HIGH_LAG_MS {
                self.delay_ms = (self.delay_ms * 1.5 + 1.0).min(MAX_DELAY_MS);
            } else if worst_lag_ms < LOW_LAG_MS {
                self.delay_ms = if self.delay_ms < 1.0 { 0.0 } else { self.delay_ms * 0.8 };
            }
        }
        self.delay_ms as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_age_of_oldest_unapplied_position() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.lag_ms(5, 0), None);
        for step in 0..20 {
            throttle.record_position(100 + 10 * step, 100 * step.cast_signed());
        }
        assert_eq!(throttle.lag_ms(290, 1_950), Some(0));
        assert_eq!(throttle.lag_ms(255, 1_950), Some(350), "position 260 was reached at 1,600");
        assert_eq!(throttle.lag_ms(99, 1_950), None, "older than the oldest sample");
        throttle.record_position(3, 2_000);
        assert_eq!(throttle.lag_ms(3, 2_500), Some(0), "a different primary");
    }

    #[test]
    fn delay_rises_with_lag_and_falls_again() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.update_delay_ms(0, 1_000), 0);
        let slow: Vec<u32> =
            (0..12).map(|step| throttle.update_delay_ms(5_000, 2_000 + 200 * step)).collect();
        assert!(slow.is_sorted() && slow[0] == 1 && slow[11] == 25, "{slow:?}");
        assert_eq!(
            throttle.update_delay_ms(400, 10_000),
            slow[11],
            "the delay is unchanged between the two thresholds"
        );
        let fast = (0..40).map(|step| throttle.update_delay_ms(0, 20_000 + 200 * step)).last();
        assert_eq!(fast, Some(0));
    }
}
