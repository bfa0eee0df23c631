//! Rejects replayed SNMPv3 traps. Performs no I/O.
//!
//! RFC 3414 rejects a trap whose sender's clock went back. Many devices do not count their restarts, however, and would
//! be rejected from then on. An earlier clock is therefore accepted if a restart since the sender's last trap explains
//! it. To make up for that, a trap that was already received is recognized by its digest.

use async_snmp::v3::TIME_WINDOW;
use std::collections::{HashMap, VecDeque};

/// Maximum number of senders whose clocks are tracked.
const MAX_SENDERS: usize = 65_536;
/// Number of recent traps whose digests are remembered.
const MAX_DIGESTS: usize = 100_000;
const WINDOW_S: i64 = TIME_WINDOW as i64;

/// An engine ID and a user name.
type Sender = (Vec<u8>, Vec<u8>);
/// An engine's number of boots, and its seconds since the last one.
type EngineClock = (u32, u32);

#[derive(Default)]
pub(crate) struct ReplayGuard {
    /// The latest clock of each sender, and when it was received.
    clocks: HashMap<Sender, (EngineClock, i64)>,
    /// When each digest was first received.
    digests: HashMap<u64, i64>,
    digest_order: VecDeque<u64>,
}

impl ReplayGuard {
    pub(crate) fn retain_users(&mut self, exists: impl Fn(&[u8]) -> bool) {
        self.clocks.retain(|(_, user), _| exists(user));
    }

    /// Records an authenticated trap that arrived at `now`, in seconds. Returns whether to accept it.
    pub(crate) fn admit(&mut self, sender: Sender, sent: EngineClock, digest: &[u8], now: i64) -> bool {
        let digest = digest.iter().take(8).fold(0, |number, byte| (number << 8) | u64::from(*byte));
        if let Some(first_received) = self.digests.get(&digest) {
            return now - first_received <= WINDOW_S;
        }
        if !self.track_clock(sender, sent, now) {
            return false;
        }
        if self.digests.len() >= MAX_DIGESTS
            && let Some(oldest) = self.digest_order.pop_front()
        {
            self.digests.remove(&oldest);
        }
        self.digests.insert(digest, now);
        self.digest_order.push_back(digest);
        true
    }

    /// Returns whether a clock is within the time window, or follows a restart.
    fn track_clock(&mut self, sender: Sender, sent: EngineClock, now: i64) -> bool {
        if self.clocks.len() >= MAX_SENDERS && !self.clocks.contains_key(&sender) {
            return true;
        }
        let (latest, received) = self.clocks.entry(sender).or_insert((sent, now));
        if sent < *latest {
            if sent.0 == latest.0 && latest.1 - sent.1 <= TIME_WINDOW {
                return true;
            }
            // A device's clock may run slightly fast.
            let silence = (now - *received).max(0);
            if i64::from(sent.1) > silence + silence / 100 + WINDOW_S {
                return false;
            }
        }
        (*latest, *received) = (sent, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(guard: &mut ReplayGuard, sent: EngineClock, digest: u64, now: i64) -> bool {
        guard.admit((b"engine".to_vec(), b"kim".to_vec()), sent, &digest.to_be_bytes(), now)
    }

    #[test]
    fn accepts_an_uncounted_restart_but_no_replay() {
        let guard = &mut ReplayGuard::default();
        assert!(admit(guard, (1, 20), 1, 20) && admit(guard, (1, 9000), 2, 9000));
        assert!(admit(guard, (1, 9000), 2, 9001), "the network may duplicate a datagram");
        assert!(!admit(guard, (1, 20), 1, 9100), "a replay that looks like a restart");
        assert!(!admit(guard, (1, 5000), 3, 9100), "no restart explains this clock");
        assert!(admit(guard, (1, 30), 4, 9100) && admit(guard, (1, 930), 5, 10_000));
        assert!(!admit(guard, (1, 9000), 2, 10_000), "a replay from before the restart");
        assert!(admit(guard, (0, 4000), 6, 15_000), "a factory reset, and a first trap long after it");
    }

    #[test]
    fn forgets_the_oldest_digests() {
        let guard = &mut ReplayGuard::default();
        assert!((0..=MAX_DIGESTS as u64).all(|digest| admit(guard, (1, 1), digest, 0)));
        assert_eq!((guard.digests.len(), guard.digest_order.front()), (MAX_DIGESTS, Some(&1)));
    }
}
