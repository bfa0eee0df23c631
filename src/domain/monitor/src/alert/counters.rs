//! Firing limits and the counters that enforce them.

use serde::{Deserialize, Serialize};

/// The limits on how often an alert fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FiringLimits {
    /// Repeat interval in seconds, measured from the first match (`time_threshold`).
    pub period_s: i64,
    /// Number of matches that are counted without firing (`min_alerts`).
    pub min_alerts: u32,
    /// Maximum number of firings per repeat interval (`max_alerts`).
    pub max_alerts: u32,
    /// Whether a sample that does not match resets the match count (`min_alerts_reset_counter`).
    #[serde(rename = "starts_over")]
    pub resets_on_mismatch: bool,
    /// Whether the alert recovers as soon as its condition is no longer met (`recovery_notify`).
    pub recovers: bool,
}

impl Default for FiringLimits {
    fn default() -> FiringLimits {
        FiringLimits {
            period_s: 86_400,
            min_alerts: 0,
            max_alerts: 1,
            resets_on_mismatch: false,
            recovers: false,
        }
    }
}

/// An alert's match and firing counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Matches in the current repeat interval (`internal_counter`).
    pub matches: u32,
    /// Firings in the current repeat interval (`times_fired`).
    pub fired: u32,
    /// Time of the last firing, in Unix seconds.
    pub last_fired: i64,
    /// Start of the current repeat interval, in Unix seconds (`last_reference`).
    pub since: i64,
}

/// The result of an evaluation in which the alert's condition is not met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecoveryStep {
    /// The alert had not fired, or stays fired until its repeat interval ends.
    Unchanged,
    /// The alert has ended with its repeat interval, without a recovery.
    Ceased,
    /// The alert has recovered.
    Recovered {
        /// Firings in the current repeat interval; 0 if that has ended.
        times_fired: u32,
    },
}

impl Counters {
    /// Returns the counters after an evaluation at `time` (Unix seconds) in which the condition is not met.
    pub(super) fn recover(self, limits: &FiringLimits, time: i64) -> (Counters, RecoveryStep) {
        let has_interval_ended = time > self.since + limits.period_s;
        let cleared = Counters { matches: 0, fired: 0, ..self };
        match self.fired {
            0 if has_interval_ended || limits.resets_on_mismatch => (cleared, RecoveryStep::Unchanged),
            0 => (self, RecoveryStep::Unchanged),
            fired if limits.recovers => {
                (cleared, RecoveryStep::Recovered { times_fired: if has_interval_ended { 0 } else { fired } })
            }
            _ if has_interval_ended => (cleared, RecoveryStep::Ceased),
            _ if limits.resets_on_mismatch => (Counters { matches: 0, ..self }, RecoveryStep::Unchanged),
            _ => (self, RecoveryStep::Unchanged),
        }
    }
}
