//! Remembers the devices that accept fewer OIDs per request than the default, and their limits. Performs no
//! I/O.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of OIDs per request. The response fits into one 1,500-byte packet unless most values are
/// long strings.
pub(crate) const MOST: usize = 16;
/// How long a learned limit is kept. After that, the device may have been replaced or fixed, or the link may
/// be losing fewer packets.
const REMEMBER: Duration = Duration::from_secs(3600);
/// Maximum number of cached devices. The limits of further devices are rediscovered each time, which costs a
/// few requests.
const DEVICES: usize = 10_000;

/// The learned limit of each device, and when it was learned.
#[derive(Debug, Default)]
pub(super) struct Capacities(HashMap<SocketAddr, (usize, Instant)>);

impl Capacities {
    pub(super) fn of(&self, device: SocketAddr, now: Instant) -> usize {
        match self.0.get(&device) {
            Some((objects, learned)) if now.duration_since(*learned) < REMEMBER => *objects,
            _ => MOST,
        }
    }

    /// Records that `device` accepts at most `oid_count` OIDs per request. Returns whether this lowers its
    /// known limit.
    pub(super) fn learn(&mut self, device: SocketAddr, objects: usize, now: Instant) -> bool {
        if objects >= self.of(device, now) {
            return false;
        }
        if self.0.len() >= DEVICES {
            self.0.retain(|_, (_, learned)| now.duration_since(*learned) < REMEMBER);
        }
        if self.0.len() < DEVICES || self.0.contains_key(&device) {
            self.0.insert(device, (objects.max(1), now));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_number_counts_for_an_hour() {
        let (device, now) = (SocketAddr::from(([10, 0, 0, 1], 161)), Instant::now());
        let mut capacities = Capacities::default();
        assert_eq!(capacities.of(device, now), MOST);
        assert!(capacities.learn(device, 4, now) && !capacities.learn(device, 8, now));
        assert_eq!(capacities.of(device, now + REMEMBER / 2), 4);
        assert_eq!(capacities.of(device, now + REMEMBER), MOST);
        assert!(capacities.learn(device, 8, now + REMEMBER));
    }

    #[test]
    fn it_does_not_grow_without_bound() {
        let now = Instant::now();
        let device = |number: usize| SocketAddr::from(([10, 0, 0, 1], u16::try_from(number).unwrap()));
        let mut capacities = Capacities::default();
        for number in 0..=DEVICES {
            capacities.learn(device(number), 1, now);
        }
        assert_eq!((capacities.0.len(), capacities.of(device(DEVICES), now)), (DEVICES, MOST));
        capacities.learn(device(DEVICES), 1, now + REMEMBER);
        assert_eq!(capacities.0.len(), 1);
    }
}
