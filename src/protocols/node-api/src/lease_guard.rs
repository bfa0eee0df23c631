//! The lease check before every side effect. The guard is open while this node's lease is valid and closes
//! when it expires.

use parking_lot::Mutex;
use std::sync::Arc;

use crate::{Lease, boottime_ms};

/// Permission to act, checked immediately before every probe packet and every COMMIT. Cheap to clone; all
/// clones share one lease.
///
/// The guard needs no explicit closing: when the node daemon's lease updates stop arriving, the lease
/// expires.
#[derive(Clone, Debug, Default)]
pub struct LeaseGuard {
    lease: Arc<Mutex<Lease>>,
}

impl LeaseGuard {
    /// Creates a guard with a fixed lease, for tests and for programs without a cluster.
    pub fn with_lease(lease: Lease) -> Self {
        LeaseGuard { lease: Arc::new(Mutex::new(lease)) }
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

    /// Stores the lease from an update sent by the node daemon. Sessions never go backwards, so a lease with
    /// an older session closes the guard.
    pub fn set(&self, lease: Lease) {
        let mut current = self.lease.lock();
        if lease.session < current.session {
            current.until_boot_ms = 0;
        } else {
            *current = lease;
        }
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
