//! Tracks up to which position the journal is known to be delivered. Performs no I/O. All times are
//! milliseconds on the same clock.

use std::collections::VecDeque;

/// Minimum time between two tracked positions, in milliseconds.
const APART_MS: u64 = 1000;

/// Journal positions of one connection.
#[derive(Debug)]
pub(crate) struct Positions {
    /// Unconfirmed cursors, each with the latest time at which it can have been sent. Ordered oldest first,
    /// and covers at most `confirm_after_ms`.
    sent: VecDeque<(u64, String)>,
    safe: Option<String>,
    /// Time after which written data counts as delivered, because the connection would otherwise have failed.
    sure_ms: u64,
}

impl Positions {
    /// Creates a tracker that starts at the stored position.
    pub(crate) fn from(safe: Option<String>, sure_ms: u64) -> Positions {
        Positions { sent: VecDeque::new(), safe, sure_ms }
    }

    /// Records that everything up to this cursor has been written to the connection.
    pub(crate) fn sent(&mut self, now_ms: u64, cursor: String) {
        match self.sent.back_mut() {
            Some((until, last)) if now_ms < *until => *last = cursor,
            _ => self.sent.push_back((now_ms + APART_MS, cursor)),
        }
    }

    /// Returns the confirmed position, which is safe to store and to resume from after a failure.
    pub(crate) fn safe(&mut self, now_ms: u64) -> Option<&str> {
        while self.sent.front().is_some_and(|(at, _)| at + self.sure_ms <= now_ms) {
            self.safe = self.sent.pop_front().map(|(_, cursor)| cursor);
        }
        self.safe.as_deref()
    }

    /// Confirms everything sent. Called when the server closed the connection cleanly, some time after the
    /// last record.
    pub(crate) fn taken(&mut self) {
        if let Some((_, cursor)) = self.sent.pop_back() {
            self.safe = Some(cursor);
        }
        self.sent.clear();
    }

    /// Discards the unconfirmed positions after the connection broke.
    pub(crate) fn broken(&mut self) {
        self.sent.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SURE_MS: u64 = 35_000;

    #[test]
    fn a_position_is_safe_when_its_connection_lived_on() {
        let mut positions = Positions::from(Some("old".into()), SURE_MS);
        for (at, cursor) in [(0, "a"), (900, "b"), (1000, "c"), (2500, "d")] {
            positions.sent(at, cursor.into());
        }
        assert_eq!(positions.safe(SURE_MS + 900), Some("old"));
        assert_eq!(positions.safe(SURE_MS + 1000), Some("b"));
        assert_eq!(positions.safe(SURE_MS + 2000), Some("c"));
        positions.broken();
        assert_eq!(positions.safe(u64::MAX), Some("c"), "d may have been lost, so it is resent");
        positions.sent(0, "d".into());
        positions.taken();
        assert_eq!(positions.safe(0), Some("d"));
        positions.taken();
        assert_eq!(positions.safe(0), Some("d"));
    }

    #[test]
    fn much_load_takes_no_room_and_becomes_safe() {
        let mut positions = Positions::from(None, SURE_MS);
        for at in 0..200_000 {
            positions.sent(at, at.to_string());
            positions.safe(at);
        }
        assert!(positions.sent.len() < 40);
        let safe: u64 = positions.safe(200_000).unwrap().parse().unwrap();
        assert!((163_000..=165_000).contains(&safe), "{safe}");
    }
}
