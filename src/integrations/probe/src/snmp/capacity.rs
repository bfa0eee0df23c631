//! Remembers the devices that accept fewer OIDs per request than the default, and their limits. Performs no
//! I/O.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of OIDs per request. The response fits into one 1,500-byte packet unless most values are
/// long strings.
pub(crate) const MAX_OIDS_PER_REQUEST: usize = 16;
/// How long a learned limit is kept. After that, the device may have been replaced or fixed, or the link may
/// be losing fewer packets.
const CACHE_TTL: Duration = Duration::from_secs(3600);
/// Maximum number of cached devices. The limits of further devices are rediscovered each time, which costs a
/// few requests.
const MAX_DEVICES: usize = 10_000;

/// The learned limit of each device, and when it was learned. Other devices have the limit `MAX`.
#[derive(Debug, Default)]
pub(super) struct Capacities<const MAX: usize = MAX_OIDS_PER_REQUEST>(HashMap<SocketAddr, (usize, Instant)>);

impl<const MAX: usize> Capacities<MAX> {
    pub(super) fn get(&self, device: SocketAddr, now: Instant) -> usize {
        match self.0.get(&device) {
            Some((oid_count, learned_at)) if now.duration_since(*learned_at) < CACHE_TTL => *oid_count,
            _ => MAX,
        }
    }

    /// Records that `device` accepts at most `oid_count` OIDs per request. Returns whether this lowers its
    /// known limit.
    pub(super) fn learn(&mut self, device: SocketAddr, oid_count: usize, now: Instant) -> bool {
        if oid_count >= self.get(device, now) {
            return false;
        }
        if self.0.len() >= MAX_DEVICES {
            self.0.retain(|_, (_, learned_at)| now.duration_since(*learned_at) < CACHE_TTL);
        }
        if self.0.len() < MAX_DEVICES || self.0.contains_key(&device) {
            self.0.insert(device, (oid_count.max(1), now));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_lowest_limit_for_an_hour() {
        let (device, now) = (SocketAddr::from(([10, 0, 0, 1], 161)), Instant::now());
        let mut capacities: Capacities = Capacities::default();
        assert_eq!(capacities.get(device, now), MAX_OIDS_PER_REQUEST);
        assert!(capacities.learn(device, 4, now) && !capacities.learn(device, 8, now));
        assert_eq!(capacities.get(device, now + CACHE_TTL / 2), 4);
        assert_eq!(capacities.get(device, now + CACHE_TTL), MAX_OIDS_PER_REQUEST);
        assert!(capacities.learn(device, 8, now + CACHE_TTL));
    }

    #[test]
    fn cache_size_is_bounded() {
        let now = Instant::now();
        let device = |number: usize| SocketAddr::from(([10, 0, 0, 1], u16::try_from(number).unwrap()));
        let mut capacities: Capacities = Capacities::default();
        for number in 0..=MAX_DEVICES {
            capacities.learn(device(number), 1, now);
        }
        assert_eq!(
            (capacities.0.len(), capacities.get(device(MAX_DEVICES), now)),
            (MAX_DEVICES, MAX_OIDS_PER_REQUEST)
        );
        capacities.learn(device(MAX_DEVICES), 1, now + CACHE_TTL);
        assert_eq!(capacities.0.len(), 1);
    }
}
