//! Counts failed attempts in this node's memory, per client address and per name. Performs no I/O.

use parking_lot::Mutex;
use std::collections::HashMap;

/// Length of the window in which failures are counted, in seconds.
const WINDOW_S: i64 = 300;
/// Maximum failures per client address within the window.
const MAX_FAILURES_PER_ADDRESS: u32 = 10;
/// Maximum failures per user name within the window, from any address. Higher than the per-address limit,
/// because reaching it also locks out the legitimate user.
const MAX_FAILURES_PER_NAME: u32 = 30;
/// Maximum number of counters. See [`evict`] for what happens at the limit.
const MAX_ENTRIES: usize = 10_000;
/// Number of counters that an eviction tries to free, so that a flood does not trigger one for every attempt.
const EVICTION_BATCH: usize = 1_000;

/// Failure counters for sign-in attempts.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    failures: Mutex<HashMap<String, (i64, u32)>>,
}

fn keys(address: &str, name: &str) -> [(String, u32); 2] {
    let name: String = name.chars().take(150).collect();
    [(format!("a {address}"), MAX_FAILURES_PER_ADDRESS), (format!("n {name}"), MAX_FAILURES_PER_NAME)]
}

/// Frees space for new counters. Expired counters are evicted first, then those with the fewest failures, oldest
/// first. A lockout is lifted only if nothing but lockouts is left.
fn evict(failures: &mut HashMap<String, (i64, u32)>, now: i64) {
    failures.retain(|_, (since, _)| now - *since < WINDOW_S);
    let is_locked = |key: &str, count: u32| {
        count >= if key.starts_with("a ") { MAX_FAILURES_PER_ADDRESS } else { MAX_FAILURES_PER_NAME }
    };
    let mut candidates: Vec<_> = failures
        .iter()
        .map(|(key, (since, count))| (is_locked(key, *count), *count, *since, key.clone()))
        .collect();
    candidates.sort_unstable();
    for (is_locked, _, _, key) in candidates {
        if failures.len() <= MAX_ENTRIES - if is_locked { 2 } else { EVICTION_BATCH } {
            break;
        }
        failures.remove(&key);
    }
}

impl RateLimiter {
    /// Starts an attempt. It counts as a failure until [`record_success`](Self::record_success) is called, so
    /// that concurrent attempts cannot bypass the limit.
    ///
    /// # Errors
    /// If there were too many failures; the error is the number of seconds to wait.
    pub(crate) fn start_attempt(&self, address: &str, name: &str, now: i64) -> Result<(), i64> {
        let mut failures = self.failures.lock();
        let keys = keys(address, name);
        for (key, max) in &keys {
            if let Some((since, n)) = failures.get(key)
                && now - since < WINDOW_S
                && n >= max
            {
                return Err((WINDOW_S - (now - since)).max(1));
            }
        }
        if failures.len() + 2 > MAX_ENTRIES {
            evict(&mut failures, now);
        }
        for (key, _) in keys {
            let entry = failures.entry(key).or_insert((now, 0));
            if now - entry.0 >= WINDOW_S {
                *entry = (now, 0);
            }
            entry.1 += 1;
        }
        Ok(())
    }

    /// Uncounts an attempt that ended before the password was checked, so that a database failover does not
    /// lock users out.
    pub(crate) fn cancel_attempt(&self, address: &str, name: &str) {
        let mut failures = self.failures.lock();
        for (key, _) in keys(address, name) {
            if let Some((_, count)) = failures.get_mut(&key) {
                *count = count.saturating_sub(1);
            }
        }
    }

    /// Resets the counters after a correct password.
    pub(crate) fn record_success(&self, address: &str, name: &str) {
        let mut failures = self.failures.lock();
        for (key, _) in keys(address, name) {
            failures.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_attempts_do_not_cause_lockout() {
        let limiter = RateLimiter::default();
        for _ in 0..MAX_FAILURES_PER_NAME * 2 {
            assert_eq!(limiter.start_attempt("1.2.3.4", "admin", 1000), Ok(()));
            limiter.cancel_attempt("1.2.3.4", "admin");
        }
        limiter.cancel_attempt("1.2.3.4", "nobody");
    }

    #[test]
    fn limits_by_address_and_name_until_reset() {
        let limiter = RateLimiter::default();
        for _ in 0..MAX_FAILURES_PER_ADDRESS {
            assert_eq!(limiter.start_attempt("1.2.3.4", "admin", 1000), Ok(()));
        }
        assert_eq!(limiter.start_attempt("1.2.3.4", "other", 1010), Err(290));
        assert_eq!(limiter.start_attempt("1.2.3.5", "admin", 1010), Ok(()));
        assert_eq!(limiter.start_attempt("1.2.3.4", "admin", 1300), Ok(()));
        for i in 0..MAX_FAILURES_PER_NAME {
            let _ = limiter.start_attempt(&format!("10.0.0.{i}"), "root", 2000);
        }
        assert_eq!(limiter.start_attempt("10.0.1.1", "root", 2001), Err(299));
        limiter.record_success("10.0.1.1", "root");
        assert_eq!(limiter.start_attempt("10.0.1.1", "root", 2001), Ok(()));
    }

    #[test]
    fn a_flood_of_addresses_lifts_no_lockout() {
        let limiter = RateLimiter::default();
        for _ in 0..MAX_FAILURES_PER_ADDRESS {
            assert_eq!(limiter.start_attempt("1.2.3.4", "admin", 5), Ok(()));
        }
        for i in 0..2 * MAX_ENTRIES {
            assert_eq!(limiter.start_attempt(&i.to_string(), &i.to_string(), 6), Ok(()));
        }
        assert_eq!(limiter.start_attempt("1.2.3.4", "other", 7), Err(298));
        assert_eq!(limiter.failures.lock()["n admin"], (5, MAX_FAILURES_PER_ADDRESS));
    }

    #[test]
    fn memory_is_bounded() {
        let limiter = RateLimiter::default();
        for i in 0..3 * MAX_ENTRIES {
            let _ = limiter.start_attempt(&i.to_string(), &i.to_string(), 5);
        }
        assert!(limiter.failures.lock().len() <= MAX_ENTRIES);
    }
}
