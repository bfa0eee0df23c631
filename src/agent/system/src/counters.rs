//! Cumulative counters of the operating system.

use std::collections::BTreeMap;

/// Steal time that exceeds all other time by this factor comes from a counter that has wrapped around.
const MAX_STEAL_RATIO: f64 = 1000.0;

/// Clock ticks of all processors since boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CpuTimes {
    /// Includes niced processes and guests.
    pub user: u64,
    /// The kernel and interrupts.
    pub system: u64,
    /// Time taken by the hypervisor. After a live migration, some guests count it backwards until they reboot.
    pub steal: u64,
    /// Includes waiting for I/O.
    pub idle: u64,
    pub processors: usize,
}

impl CpuTimes {
    /// The user and the total busy percentage since `earlier`; `None` if the counters did not advance, or decreased.
    pub(crate) fn percent_since(&self, earlier: &Self) -> Option<(f64, f64)> {
        let user = self.user.checked_sub(earlier.user)? as f64;
        let busy = user + self.system.checked_sub(earlier.system)? as f64;
        let own = busy + self.idle.checked_sub(earlier.idle)? as f64;
        let steal = self.steal.saturating_sub(earlier.steal) as f64;
        let steal = if steal > own * MAX_STEAL_RATIO { 0.0 } else { steal };
        let total = own + steal;
        (total > 0.0).then(|| (100.0 * user / total, 100.0 * (busy + steal) / total))
    }
}

/// Bytes read and written, or received and sent, by device name.
pub(crate) type ByteCounters = BTreeMap<String, [u64; 2]>;
