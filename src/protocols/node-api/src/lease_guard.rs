//! The lease check before every side effect. The guard is open while this node's lease is valid and closes
//! when it expires.

use parking_lot::Mutex;
use std::sync::Arc;

use crate::{Lease, boottime_ms};

/// Changes of cluster time, in milliseconds, that services tolerate without discarding the times in their memory.
const TOLERATED_STEP_MS: std::ops::RangeInclusive<i64> = -60_000..=1_800_000;

/// How often cluster time has jumped since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockSteps {
    /// Steps back by more than a minute.
    pub backward: u64,
    /// Steps forward by more than half an hour.
    pub forward: u64,
}

/// Permission to act, checked immediately before every probe packet and every COMMIT. Cheap to clone; all
/// clones share one lease.
///
/// The guard needs no explicit closing: when the node daemon's lease updates stop arriving, the lease
/// expires.
#[derive(Clone, Debug, Default)]
pub struct LeaseGuard {
    lease: Arc<Mutex<Lease>>,
    clock_steps: Arc<Mutex<ClockSteps>>,
}

impl LeaseGuard {
    /// Creates a guard with a fixed lease, for tests and for programs without a cluster.
    pub fn with_lease(lease: Lease) -> Self {
        LeaseGuard { lease: Arc::new(Mutex::new(lease)), clock_steps: Arc::default() }
    }

    /// Returns the session to act in, or `None` if the lease has expired.
    pub fn session_if_valid(&self) -> Option<u64> {
        // Read the clock after the lease, so that a pause in between can only close the guard.
        let lease = self.lease();
        (boottime_ms() < lease.until_boot_ms).then_some(lease.session)
    }

    /// Returns the lease from the node daemon's latest update, whether or not it is still valid.
    pub fn lease(&self) -> Lease {
        *self.lease.lock()
    }

    /// Returns cluster time in Unix milliseconds, or 0 before the node daemon's first lease update.
    pub fn cluster_now_ms(&self) -> i64 {
        let lease = self.lease();
        if lease == Lease::default() { 0 } else { boottime_ms().saturating_add(lease.cluster_offset_ms) }
    }

    /// Returns how often cluster time has jumped.
    pub fn clock_steps(&self) -> ClockSteps {
        *self.clock_steps.lock()
    }

    /// Stores the lease from an update sent by the node daemon. Sessions never go backwards, so a lease with
    /// an older session closes the guard.
    pub fn set(&self, mut lease: Lease) {
        let mut current = self.lease.lock();
        if lease.session < current.session {
            current.until_boot_ms = 0;
            return;
        }
        // A restarted node daemon sends 0 until it has learned cluster time.
        if lease.cluster_offset_ms == 0 {
            lease.cluster_offset_ms = current.cluster_offset_ms;
        }
        let step_ms = lease.cluster_offset_ms.saturating_sub(current.cluster_offset_ms);
        if current.cluster_offset_ms != 0 && !TOLERATED_STEP_MS.contains(&step_ms) {
            let mut steps = self.clock_steps.lock();
            if step_ms < 0 { steps.backward += 1 } else { steps.forward += 1 }
        }
        *current = lease;
    }

    /// Closes the guard until the node daemon's next lease update.
    pub fn close(&self) {
        self.lease.lock().until_boot_ms = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_cluster_time_while_the_daemon_restarts_and_counts_its_steps() {
        let guard = LeaseGuard::default();
        for minutes in [1000, 0, 1001, 1061, 1001, 999, 0] {
            guard.set(Lease { cluster_offset_ms: minutes * 60_000, ..Lease::default() });
        }
        assert_eq!(guard.lease().cluster_offset_ms, 999 * 60_000);
        assert_eq!(guard.clock_steps(), ClockSteps { backward: 2, forward: 1 });
    }

    #[test]
    fn expires_and_rejects_older_sessions() {
        let guard = LeaseGuard::default();
        assert_eq!(guard.session_if_valid(), None);
        let until = boottime_ms() + 60_000;
        guard.set(Lease { session: 7, until_boot_ms: until, ..Lease::default() });
        assert_eq!(guard.session_if_valid(), Some(7));
        guard.set(Lease { session: 6, until_boot_ms: until, ..Lease::default() });
        assert_eq!(guard.session_if_valid(), None);
        guard.set(Lease { session: 7, until_boot_ms: boottime_ms() - 1, ..Lease::default() });
        assert_eq!(guard.session_if_valid(), None);
    }
}
