//! Tracks up to which position messages are known to be delivered. Performs no I/O. All times are
//! milliseconds on the same clock.

use std::collections::VecDeque;

/// Minimum time between two tracked positions, in milliseconds.
const MIN_SPACING_MS: u64 = 1000;

/// The positions of one connection.
#[derive(Debug)]
pub(crate) struct PositionTracker<T> {
    /// Unconfirmed cursors, each with the latest time at which it can have been sent. Ordered oldest first,
    /// and covers at most `confirm_after_ms`.
    pending: VecDeque<(u64, T)>,
    confirmed: Option<T>,
    /// Time after which written data counts as delivered, because the connection would otherwise have failed.
    confirm_after_ms: u64,
}

impl<T: Clone> PositionTracker<T> {
    /// Creates a tracker that starts at the stored position.
    pub(crate) fn new(confirmed: Option<T>, confirm_after_ms: u64) -> PositionTracker<T> {
        PositionTracker { pending: VecDeque::new(), confirmed, confirm_after_ms }
    }

    /// Records that everything up to this cursor has been written to the connection.
    pub(crate) fn record_sent(&mut self, now_ms: u64, cursor: T) {
        match self.pending.back_mut() {
            Some((until, last)) if now_ms < *until => *last = cursor,
            _ => self.pending.push_back((now_ms + MIN_SPACING_MS, cursor)),
        }
    }

    /// Returns the confirmed position, which is safe to store and to resume from after a failure.
    pub(crate) fn confirmed(&mut self, now_ms: u64) -> Option<T> {
        while self.pending.front().is_some_and(|(at, _)| at + self.confirm_after_ms <= now_ms) {
            self.confirmed = self.pending.pop_front().map(|(_, cursor)| cursor);
        }
        self.confirmed.clone()
    }

    /// Confirms everything sent. Called when the server closed the connection cleanly, some time after the
    /// last record.
    pub(crate) fn confirm_all(&mut self) {
        if let Some((_, cursor)) = self.pending.pop_back() {
            self.confirmed = Some(cursor);
        }
        self.pending.clear();
    }

    /// Discards the unconfirmed positions after the connection broke.
    pub(crate) fn discard_pending(&mut self) {
        self.pending.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIRM_AFTER_MS: u64 = 35_000;

    #[test]
    fn position_is_confirmed_when_connection_survives() {
        let mut positions = PositionTracker::new(Some("old"), CONFIRM_AFTER_MS);
        for (at, cursor) in [(0, "a"), (900, "b"), (1000, "c"), (2500, "d")] {
            positions.record_sent(at, cursor);
        }
        assert_eq!(positions.confirmed(CONFIRM_AFTER_MS + 900), Some("old"));
        assert_eq!(positions.confirmed(CONFIRM_AFTER_MS + 1000), Some("b"));
        assert_eq!(positions.confirmed(CONFIRM_AFTER_MS + 2000), Some("c"));
        positions.discard_pending();
        assert_eq!(positions.confirmed(u64::MAX), Some("c"), "d may have been lost, so it is resent");
        positions.record_sent(0, "d");
        positions.confirm_all();
        assert_eq!(positions.confirmed(0), Some("d"));
        positions.confirm_all();
        assert_eq!(positions.confirmed(0), Some("d"));
    }

    #[test]
    fn memory_is_bounded_and_position_advances_under_load() {
        let mut positions = PositionTracker::new(None, CONFIRM_AFTER_MS);
        for at in 0..200_000 {
            positions.record_sent(at, at.to_string());
            positions.confirmed(at);
        }
        assert!(positions.pending.len() < 40);
        let confirmed: u64 = positions.confirmed(200_000).unwrap().parse().unwrap();
        assert!((163_000..=165_000).contains(&confirmed), "{confirmed}");
    }
}
