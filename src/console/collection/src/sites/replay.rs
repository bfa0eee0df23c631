//! Decides whether a poller is replaying, which makes the alerts of its site wait. Performs no I/O.

use elpis_source_api::poller::REPLAY_AFTER_S;
use std::time::{Duration, Instant};

/// A replay must reduce its delay by this many seconds in this time. Otherwise it may never end, and late alerts are better
/// than none.
const MIN_PROGRESS_S: u32 = 30;
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);

/// When the current replay last made progress, and its delay at that time.
#[derive(Debug, Default)]
pub(super) struct Replay(Option<(Instant, u32)>);

impl Replay {
    /// Records the delay of the poller's results, and returns whether it is replaying.
    pub(super) fn update(&mut self, delay_s: u32, now: Instant) -> bool {
        self.0.take_if(|(_, before_s)| {
            delay_s <= REPLAY_AFTER_S || delay_s <= before_s.saturating_sub(MIN_PROGRESS_S)
        });
        delay_s > REPLAY_AFTER_S && now - self.0.get_or_insert((now, delay_s)).0 < PROGRESS_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_poller_that_catches_up_is_replaying() {
        let (mut replay, start) = (Replay::default(), Instant::now());
        for (at_s, delay_s, expected) in [
            (0, 900, true),
            (100, 800, true),
            (219, 790, true),
            (220, 790, false),
            (900, 2_000, false),
            (901, 0, false),
            (902, 11, true),
        ] {
            assert_eq!(replay.update(delay_s, start + Duration::from_secs(at_s)), expected, "at {at_s}");
        }
    }
}
