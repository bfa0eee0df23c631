//! The clock used for all lease decisions.

use nix::time::{ClockId, clock_gettime};

/// Returns `CLOCK_BOOTTIME` in milliseconds. This clock advances during suspend, never jumps, and is shared
/// by all processes on a machine.
pub fn boottime_ms() -> i64 {
    match clock_gettime(ClockId::CLOCK_BOOTTIME) {
        Ok(t) => t.tv_sec() * 1000 + t.tv_nsec() / 1_000_000,
        // Linux has had this clock since 2.6.39. Without it, no lease may ever be valid.
        Err(_) => i64::MAX,
    }
}
