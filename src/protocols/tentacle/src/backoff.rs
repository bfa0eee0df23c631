//! Slows down password guessing, separately for each address. Performs no I/O.
//!
//! A correct password is delayed like a wrong one, so the delay reveals nothing. It stays below the clients' default
//! timeout, so agents that share an address with a misconfigured one still get through.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// Number of recent failures that cause no delay.
const FREE_FAILURES: u32 = 3;
const FIRST_DELAY: Duration = Duration::from_millis(125);
const MAX_DELAY: Duration = Duration::from_secs(2);
/// Time after which an address's failure count is halved.
const HALF_LIFE: Duration = Duration::from_secs(60);
/// The limit of the failure count, so that the delay ends minutes after the last failure.
const MAX_FAILURES: u32 = 128;
/// Maximum number of delayed attempts from one address at a time. Further ones are rejected.
const MAX_WAITING: usize = 16;
const MAX_ADDRESSES: usize = 10_000;

#[derive(Debug)]
struct History {
    failures: u32,
    decayed_at: Instant,
    /// When each delayed attempt ends.
    waiting: Vec<Instant>,
}

/// The recent authentication failures of each address.
#[derive(Debug, Default)]
pub(crate) struct Backoff(HashMap<IpAddr, History>);

/// Returns the key of an address. An IPv6 host usually controls a whole /64 network.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

impl Backoff {
    /// Records an attempt, and returns how long to delay its response. `None` = close the connection.
    pub(crate) fn record(&mut self, address: IpAddr, is_valid: bool, now: Instant) -> Option<Duration> {
        let key = network(address);
        if !is_valid && !self.0.contains_key(&key) {
            if self.0.len() >= MAX_ADDRESSES {
                // Forgetting an arbitrary half takes constant time on average.
                self.0 = self.0.drain().take(MAX_ADDRESSES / 2).collect();
            }
            self.0.insert(key, History { failures: 0, decayed_at: now, waiting: Vec::new() });
        }
        let Some(history) = self.0.get_mut(&key) else { return Some(Duration::ZERO) };
        let halvings = u32::try_from(now.duration_since(history.decayed_at).as_secs() / HALF_LIFE.as_secs())
            .unwrap_or(u32::MAX);
        if halvings > 0 {
            (history.failures, history.decayed_at) =
                (history.failures.checked_shr(halvings).unwrap_or(0), now);
        }
        let excess = history.failures.checked_sub(FREE_FAILURES);
        history.failures = MAX_FAILURES.min(history.failures + u32::from(!is_valid));
        let Some(excess) = excess else { return Some(Duration::ZERO) };
        history.waiting.retain(|end| *end > now);
        let delay = MAX_DELAY.min(FIRST_DELAY * (1 << excess.min(8)));
        (history.waiting.len() < MAX_WAITING).then(|| {
            history.waiting.push(now + delay);
            delay
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_one_address_until_its_failures_have_decayed() {
        let (mut backoff, now) = (Backoff::default(), Instant::now());
        let (guesser, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let delays: Vec<_> =
            (0..20).map(|_| backoff.record(guesser, false, now).map(|delay| delay.as_millis())).collect();
        assert_eq!(delays[..9], [0, 0, 0, 125, 250, 500, 1000, 2000, 2000].map(Some));
        assert_eq!((delays[19], backoff.record(guesser, true, now)), (None, None));
        assert_eq!(backoff.record(other, true, now), Some(Duration::ZERO));
        assert_eq!(backoff.record(guesser, true, now + 2 * MAX_DELAY), Some(MAX_DELAY));
        assert_eq!(backoff.record(guesser, true, now + 4 * HALF_LIFE), Some(Duration::ZERO));
    }

    #[test]
    fn tracks_a_bounded_number_of_addresses() {
        let (mut backoff, now) = (Backoff::default(), Instant::now());
        for number in 0..25_000_u32 {
            backoff.record(number.to_be_bytes().into(), false, now);
        }
        assert!(backoff.0.len() <= MAX_ADDRESSES);
    }
}
