//! Hold-down: a flapping node has to wait before it gets shards again.

use serde::{Deserialize, Serialize};

/// The first hold-down period, the longest one, and the time without a lost lease after which the history is
/// reset.
pub const HOLD_DOWN_MIN_MS: i64 = 10_000;
pub const HOLD_DOWN_MAX_MS: i64 = 600_000;
pub const HOLD_DOWN_RESET_MS: i64 = 60_000;
/// The number of lost leases within [`HOLD_DOWN_RESET_MS`] that starts the first hold-down.
const FLAP_THRESHOLD: usize = 3;

/// A node's recent lease losses and its hold-down, in cluster time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldDown {
    /// The times of the latest losses, oldest first, at most three.
    losses: Vec<i64>,
    /// The number of hold-downs since the last stable period of [`HOLD_DOWN_RESET_MS`].
    level: u32,
    /// The time until which the node gets no shards.
    pub until_ms: i64,
}

impl HoldDown {
    /// Records a lost lease.
    pub(super) fn record_loss(&mut self, at_ms: i64) {
        // The hold-down itself does not count as a stable period, because an idle node proves nothing.
        let stable_since = self.losses.last().copied().unwrap_or(i64::MIN).max(self.until_ms);
        if at_ms.saturating_sub(stable_since) > HOLD_DOWN_RESET_MS {
            *self = HoldDown::default();
        }
        self.losses.push(at_ms);
        if self.losses.len() > FLAP_THRESHOLD {
            self.losses.remove(0);
        }
        let is_flapping =
            self.losses.len() == FLAP_THRESHOLD && at_ms.saturating_sub(self.losses[0]) <= HOLD_DOWN_RESET_MS;
        if is_flapping || self.level > 0 {
            let wait = HOLD_DOWN_MIN_MS.saturating_mul(1i64 << self.level.min(16)).min(HOLD_DOWN_MAX_MS);
            self.level = (self.level + 1).min(16);
            self.until_ms = at_ms.saturating_add(wait);
        }
    }

    /// Returns whether the node is still in hold-down.
    #[must_use]
    pub fn is_active(&self, now_ms: i64) -> bool {
        now_ms < self.until_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn third_loss_in_a_minute_starts_doubling_hold_down() {
        let mut hold = HoldDown::default();
        hold.record_loss(0);
        hold.record_loss(20_000);
        assert!(!hold.is_active(20_000));
        hold.record_loss(40_000);
        assert_eq!(hold.until_ms, 50_000);
        hold.record_loss(55_000);
        assert_eq!(hold.until_ms, 75_000);
        hold.record_loss(76_000);
        assert_eq!(hold.until_ms, 116_000);
        for n in 0..12 {
            hold.record_loss(hold.until_ms + n);
        }
        assert_eq!(hold.until_ms - hold.losses[2], HOLD_DOWN_MAX_MS);
    }

    #[test]
    fn stable_minute_resets_hold_down() {
        let mut hold = HoldDown::default();
        for at in [0, 1000, 2000] {
            hold.record_loss(at);
        }
        assert!(hold.is_active(3000));
        hold.record_loss(12_000 + HOLD_DOWN_RESET_MS + 1);
        assert!(!hold.is_active(12_000 + HOLD_DOWN_RESET_MS + 2));
    }

    #[test]
    fn infrequent_losses_cause_no_hold_down() {
        let mut hold = HoldDown::default();
        for n in 0..20 {
            hold.record_loss(n * 45_000);
            assert!(!hold.is_active(n * 45_000));
        }
    }
}
