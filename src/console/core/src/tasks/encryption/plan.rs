//! Decides when encryption starts and when the stored credentials are checked. Performs no I/O.

use crate::tasks::ROLLBACK_WINDOW_S;
use elpis_node_api::ENCRYPTED_SECRETS_LEVEL;
use elpis_store::EncryptionSummary;
use elpis_store::secrets::EncryptionSchedule;

/// Seconds between two checks while there is a problem, or a retired key to delete.
const RECHECK_INTERVAL_S: i64 = 60;

/// A change to the encryption schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Start encryption at this Unix time.
    Schedule(i64),
    /// Clear the schedule, because a node runs a version that cannot decrypt.
    Cancel,
    /// Start encryption now.
    Enable,
}

/// Returns the change that is due. `level` is the cluster's compatibility level, if it is known.
pub(super) fn next_action(schedule: &EncryptionSchedule, level: Option<u16>, now: i64) -> Option<Action> {
    let level = level?;
    if schedule.has_active_key {
        return None;
    }
    match (level >= ENCRYPTED_SECRETS_LEVEL, schedule.encrypt_at) {
        (true, None) => Some(Action::Schedule(now + ROLLBACK_WINDOW_S)),
        (true, Some(at)) => (at <= now).then_some(Action::Enable),
        (false, at) => at.map(|_| Action::Cancel),
    }
}

/// Returns whether the credentials should be converted and counted again. All consoles share the summary, so one
/// check serves the cluster.
pub(super) fn is_check_due(
    schedule: &EncryptionSchedule,
    summary: Option<&EncryptionSummary>,
    now: i64,
) -> bool {
    let Some(summary) = summary else { return true };
    let is_settled = !schedule.has_retired_keys
        && summary.unconverted == 0
        && summary.error.is_empty()
        && !summary.has_unreadable();
    let interval = if is_settled { EncryptionSummary::CHECK_INTERVAL_S } else { RECHECK_INTERVAL_S };
    // The absolute value covers a clock that was set back.
    summary.has_active_key != schedule.has_active_key || (now - summary.checked_at).abs() >= interval
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    #[test]
    fn encryption_starts_after_a_full_window_with_only_new_nodes() {
        let (new, old) = (ENCRYPTED_SECRETS_LEVEL, ENCRYPTED_SECRETS_LEVEL - 1);
        for (has_active_key, encrypt_at, level, expected) in [
            (false, Some(0), new, Some(Action::Enable)),
            (false, None, 0, None),
            (false, None, old, None),
            (false, None, new, Some(Action::Schedule(NOW + ROLLBACK_WINDOW_S))),
            (false, Some(NOW + 1), new, None),
            (false, Some(NOW + 1), 0, Some(Action::Cancel)),
            (false, Some(NOW + 1), old, Some(Action::Cancel)),
            (false, Some(NOW), old, Some(Action::Cancel)),
            (false, Some(NOW), new + 1, Some(Action::Enable)),
            (true, None, new, None),
            (true, Some(NOW), old, None),
        ] {
            let schedule = EncryptionSchedule { has_active_key, has_retired_keys: false, encrypt_at };
            assert_eq!(next_action(&schedule, None, NOW), None);
            assert_eq!(next_action(&schedule, Some(level), NOW), expected, "{schedule:?} at level {level}");
        }
    }

    #[test]
    fn checks_are_more_frequent_while_something_is_unfinished() {
        let on = || EncryptionSchedule { has_active_key: true, has_retired_keys: false, encrypt_at: None };
        let healthy = || EncryptionSummary { checked_at: NOW, has_active_key: true, ..Default::default() };
        assert!(is_check_due(&on(), None, NOW));
        assert!(is_check_due(&on(), Some(&healthy()), NOW - 3600));
        for (schedule, summary, due_after) in [
            (on(), healthy(), 600),
            (EncryptionSchedule { has_active_key: false, ..on() }, healthy(), 0),
            (EncryptionSchedule { has_retired_keys: true, ..on() }, healthy(), 60),
            (on(), EncryptionSummary { unconverted: 1, ..healthy() }, 60),
            (on(), EncryptionSummary { unreadable_values: 1, ..healthy() }, 60),
            (on(), EncryptionSummary { error: "timed out".into(), ..healthy() }, 60),
        ] {
            let first = (0..1000).find(|age| is_check_due(&schedule, Some(&summary), NOW + age));
            assert_eq!(first, Some(due_after), "{schedule:?} {summary:?}");
        }
    }
}
