//! Detects the start and end of an outage on this node. Performs no I/O. Times are boot-clock seconds.

use serde::{Deserialize, Serialize};

/// Without a lease for this long, the node has lost quorum. Elections take a few seconds.
const QUORUM_DELAY_S: i64 = 20;
/// Without proof that results are stored for this long, storage has failed. A failover takes at most about
/// half as long.
const STORAGE_DELAY_S: i64 = 40;
/// The database gets this long to open after quorum has returned.
const REOPEN_GRACE_S: i64 = 30;
/// Storage has failed after this long in any case, even if the node has just started or quorum is flapping.
const MAX_STORAGE_DELAY_S: i64 = 120;
/// Proof older than this does not show that the cluster works now.
const MAX_PROOF_AGE_S: i64 = 12;
/// The cluster must work for this long before the outage is resolved.
const RECOVERY_S: i64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cause {
    Quorum,
    Storage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Healthy,
    /// Neither state can be established yet.
    Undecided,
    /// An outage, with its cause and its duration in seconds.
    Outage(Cause, i64),
}

#[derive(Debug)]
pub(super) struct Detector {
    started: i64,
    has_lease: bool,
    /// When `has_lease` last changed.
    lease_changed: i64,
    healthy_since: Option<i64>,
    longest_without_quorum_s: i64,
}

impl Detector {
    pub(super) fn new(now: i64) -> Detector {
        Detector {
            started: now,
            has_lease: false,
            lease_changed: now,
            healthy_since: None,
            longest_without_quorum_s: 0,
        }
    }

    /// Evaluates the current state. `stored` is when results were last known to be stored, or `None` if not
    /// since this process started.
    pub(super) fn observe(&mut self, now: i64, has_lease: bool, stored: Option<i64>) -> Verdict {
        if has_lease != self.has_lease {
            (self.has_lease, self.lease_changed) = (has_lease, now);
        }
        let lease_s = now - self.lease_changed;
        let stored = stored.filter(|stored| *stored >= self.started);
        let stale_s = now - stored.unwrap_or(self.started);
        if has_lease
            && stored.is_some_and(|stored| stored >= self.lease_changed)
            && stale_s <= MAX_PROOF_AGE_S
        {
            self.longest_without_quorum_s = 0;
            let healthy_s = now - *self.healthy_since.get_or_insert(now);
            return if healthy_s >= RECOVERY_S { Verdict::Healthy } else { Verdict::Undecided };
        }
        self.healthy_since = None;
        if !has_lease {
            self.longest_without_quorum_s = self.longest_without_quorum_s.max(lease_s);
        }
        let is_past_grace = has_lease && lease_s >= REOPEN_GRACE_S && stored.is_some();
        if !has_lease && lease_s >= QUORUM_DELAY_S {
            Verdict::Outage(Cause::Quorum, lease_s)
        } else if stale_s >= if is_past_grace { STORAGE_DELAY_S } else { MAX_STORAGE_DELAY_S } {
            Verdict::Outage(Cause::Storage, stale_s)
        } else {
            Verdict::Undecided
        }
    }

    /// Returns the longest time without a lease since the cluster was last healthy.
    pub(super) fn longest_without_quorum_s(&self) -> i64 {
        self.longest_without_quorum_s
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs phases of (seconds, has a lease, results are stored). Returns each change between healthy and an outage.
    fn changes(phases: &[(i64, bool, bool)]) -> Vec<(i64, Option<Cause>)> {
        let (mut detector, mut now, mut stored, mut changes) = (Detector::new(0), 0, None, Vec::new());
        let mut in_outage = false;
        for (seconds, has_lease, stores) in phases {
            for _ in 0..*seconds {
                stored = if *stores && now % 5 == 0 { Some(now) } else { stored };
                match (detector.observe(now, *has_lease, stored), in_outage) {
                    (Verdict::Outage(cause, _), false) => changes.push((now, Some(cause))),
                    (Verdict::Healthy, true) => changes.push((now, None)),
                    _ => {}
                }
                in_outage = changes.len() % 2 == 1;
                now += 1;
            }
        }
        changes
    }

    #[test]
    fn failovers_and_slow_starts_are_not_outages() {
        assert_eq!(
            changes(&[(100, true, true), (4, false, false), (20, true, false), (100, true, true)]),
            []
        );
        assert_eq!(changes(&[(15, false, false), (90, true, false), (100, true, true)]), []);
        assert_eq!(
            changes(&[(100, true, true), (19, false, false), (25, true, false), (100, true, true)]),
            []
        );
    }

    #[test]
    fn an_outage_is_detected_once_and_ends_only_when_results_are_stored_again() {
        let (quorum, storage) = (Some(Cause::Quorum), Some(Cause::Storage));
        let lost = [(100, true, true), (100, false, false), (50, true, false), (100, true, true)];
        assert_eq!(changes(&lost), [(120, quorum), (255, None)]);
        assert_eq!(
            changes(&[(100, true, true), (100, true, false), (100, true, true)]),
            [(135, storage), (205, None)]
        );
        assert_eq!(changes(&[(100, false, false)]), [(20, quorum)], "after a restart without quorum");
        assert_eq!(changes(&[(200, true, false)]), [(120, storage)], "the database has never worked");
        assert_eq!(
            changes(&[(100, true, true), (100, false, true)]),
            [(120, quorum)],
            "isolated, with an external database"
        );
        let flapping: Vec<_> = (0..20).map(|phase| (10, phase % 2 == 0, phase == 0)).collect();
        assert_eq!(changes(&flapping), [(125, storage)]);
    }
}
