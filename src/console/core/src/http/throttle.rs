//! A rate limit per key that allows bursts. Performs no I/O.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Maximum number of keys. Beyond it, the half that is furthest from its limit is forgotten.
const MAX_KEYS: usize = 10_000;

/// Allows each key `burst` events at once, and then one per `interval`.
#[derive(Debug)]
pub struct Throttle {
    interval: Duration,
    burst: u32,
    /// When each key has its whole burst available again.
    refilled_at: Mutex<HashMap<String, Instant>>,
}

impl Throttle {
    pub fn new(interval: Duration, burst: u32) -> Throttle {
        Throttle { interval, burst, refilled_at: Mutex::default() }
    }

    /// Returns how long an event has to wait; zero = it is allowed.
    fn delay(&self, refilled_at: Instant, now: Instant) -> Duration {
        let used = refilled_at.saturating_duration_since(now) + self.interval;
        used.saturating_sub(self.interval * self.burst)
    }

    /// Returns whether the next event of `key` would be rejected.
    pub(crate) fn is_exhausted(&self, key: &str, now: Instant) -> bool {
        let keys = self.refilled_at.lock();
        keys.get(key).is_some_and(|refilled_at| !self.delay(*refilled_at, now).is_zero())
    }

    /// Counts an event.
    ///
    /// # Errors
    /// If the limit is exceeded; the error is the time to wait. A rejected event does not count.
    pub fn acquire(&self, key: &str, now: Instant) -> Result<(), Duration> {
        let mut keys = self.refilled_at.lock();
        if keys.len() >= MAX_KEYS {
            let mut times: Vec<Instant> = keys.values().copied().collect();
            let median = *times.select_nth_unstable(MAX_KEYS / 2).1;
            keys.retain(|_, refilled_at| *refilled_at > median);
        }
        let refilled_at = keys.entry(key.to_owned()).or_insert(now);
        match self.delay(*refilled_at, now) {
            Duration::ZERO => *refilled_at = (*refilled_at).max(now) + self.interval,
            delay => return Err(delay),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn allows_a_burst_and_then_the_rate() {
        let (throttle, start) = (Throttle::new(SECOND, 2), Instant::now());
        assert_eq!([(); 3].map(|()| throttle.acquire("a", start)), [Ok(()), Ok(()), Err(SECOND)]);
        assert!(throttle.is_exhausted("a", start) && !throttle.is_exhausted("b", start));
        assert_eq!([(); 2].map(|()| throttle.acquire("a", start + SECOND)), [Ok(()), Err(SECOND)]);
        let later = start + 60 * SECOND;
        assert_eq!([(); 3].map(|()| throttle.acquire("a", later)), [Ok(()), Ok(()), Err(SECOND)]);
    }

    #[test]
    fn a_flood_of_keys_is_bounded_and_lifts_no_limit() {
        let (throttle, now) = (Throttle::new(SECOND, 2), Instant::now());
        assert_eq!([(); 2].map(|()| throttle.acquire("a", now)), [Ok(()); 2]);
        for key in 0..3 * MAX_KEYS {
            assert_eq!(throttle.acquire(&key.to_string(), now), Ok(()));
        }
        assert!(throttle.is_exhausted("a", now) && throttle.refilled_at.lock().len() <= MAX_KEYS);
    }
}
