//! Spaces out the probes of a scan.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Unused time that later probes may catch up on. Timers are too coarse for high rates without it.
const MAX_CATCH_UP: Duration = Duration::from_millis(20);
/// Maximum delay that unplanned packets can cause, so that one talkative device cannot stall a slow scan.
const MAX_DEBT: Duration = Duration::from_secs(10);

/// A first-come, first-served rate limiter. An operation waits for one slot before it starts. If it then sends more
/// than one packet, the operations after it wait longer.
pub(super) struct RateLimiter {
    interval: Duration,
    queue: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

struct State {
    next_slot: Instant,
    /// Number of slots for which no packet has been sent yet.
    unused_slots: u32,
}

impl RateLimiter {
    pub(super) fn new(per_second: u32) -> RateLimiter {
        RateLimiter {
            interval: Duration::from_secs(1) / per_second.max(1),
            queue: tokio::sync::Mutex::new(()),
            state: Mutex::new(State { next_slot: Instant::now(), unused_slots: 0 }),
        }
    }

    pub(super) async fn acquire(&self) {
        let _first_in_line = self.queue.lock().await;
        let slot = self.state.lock().next_slot;
        if slot > Instant::now() {
            sleep_until(slot).await;
        }
        let mut state = self.state.lock();
        state.unused_slots = state.unused_slots.saturating_add(1);
        self.advance(&mut state);
    }

    /// Accounts for a packet that is about to be sent.
    pub(super) fn count_packet(&self) {
        let mut state = self.state.lock();
        match state.unused_slots.checked_sub(1) {
            Some(rest) => state.unused_slots = rest,
            None => self.advance(&mut state),
        }
    }

    fn advance(&self, state: &mut State) {
        let now = Instant::now();
        let earliest = now.checked_sub(MAX_CATCH_UP).unwrap_or(now);
        state.next_slot = (state.next_slot.max(earliest) + self.interval).min(now + MAX_DEBT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_packet_takes_a_slot() {
        let (start, limiter) = (Instant::now(), RateLimiter::new(1000));
        for _ in 0..20 {
            limiter.acquire().await;
            (0..5).for_each(|_| limiter.count_packet());
        }
        limiter.acquire().await;
        assert!(start.elapsed() >= Duration::from_millis(100));
    }
}
