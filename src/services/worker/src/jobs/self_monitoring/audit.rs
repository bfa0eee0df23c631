//! The modules for the audit log's integrity and its stream. Performs no I/O.

use super::report::{Report, boolean};
use elpis_store::audit_integrity::AuditJobState;

/// Seconds that the job may need to catch up after an outage, or the stream to recover from a failure.
const GRACE_S: i64 = 90;

pub(super) fn measure(report: &mut Report<'_>, state: Option<&AuditJobState>) {
    let integrity =
        boolean("Audit log integrity".to_owned(), "Whether the audit log is sealed on time and verifies");
    let Some(state) = state else {
        return report.add_unreadable(integrity, "The audit job has not run; see `elpis job list`", false);
    };
    let is_current = state.is_current(report.now);
    if is_current && !state.waiting_for.is_empty() {
        return;
    }
    match state.break_message() {
        Some(message) => report.add_check(integrity, Some(message), 0, false),
        None => report.add_check(integrity, state.stall(report.now), GRACE_S, false),
    };
    if !state.stream_server.is_empty() {
        let stream =
            boolean("Audit log streaming".to_owned(), "Whether audit records reach the syslog server");
        let error = [&state.stream_error, &state.chain_error].into_iter().find(|error| !error.is_empty());
        if is_current {
            report.add_check(stream, error.cloned(), GRACE_S, false);
        } else {
            report.add_unreadable(stream, "The audit job is not running; see `elpis job list`", false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;

    const NOW: i64 = 1_800_000_000;

    /// Returns the notes of the modules that are problems once the state has lasted `seconds`.
    fn problems(state: &AuditJobState, seconds: i64) -> Vec<String> {
        let no_timers = Timers::new();
        let mut first = Report::new(NOW, &no_timers);
        measure(&mut first, Some(state));
        let mut later = Report::new(NOW + seconds, &first.timers);
        measure(&mut later, Some(state));
        let is_problem = |observation: &Observation| match observation {
            Observation::Value { value, max_status, .. } => *value == 0.0 && max_status.is_none(),
            other => matches!(other, Observation::Unreadable),
        };
        later
            .measurements
            .into_iter()
            .filter(|one| is_problem(&one.observation))
            .map(|one| one.note)
            .collect()
    }

    #[test]
    fn a_break_is_critical_at_once_and_failures_after_a_grace_period() {
        let healthy =
            AuditJobState { updated_at: NOW, sealed_at: NOW, verified_at: NOW, ..AuditJobState::default() };
        assert_eq!(problems(&healthy, GRACE_S), [""; 0]);
        let broken = AuditJobState { finding: "audit record 7 was modified".into(), ..healthy.clone() };
        assert!(problems(&broken, 0)[0].contains("record 7"));
        let stalled =
            AuditJobState { sealed_at: NOW - 400, seal_error: "no master".into(), ..healthy.clone() };
        let unsent =
            AuditJobState { stream_server: "a:1".into(), stream_error: "refused".into(), ..healthy.clone() };
        let unverified = AuditJobState { verified_at: 0, ..healthy.clone() };
        for (state, note) in
            [(&stalled, "no master"), (&unsent, "refused"), (&unverified, "not been verified")]
        {
            assert_eq!(problems(state, GRACE_S - 1), [""; 0]);
            assert!(problems(state, GRACE_S)[0].contains(note), "{note}");
        }
        let waiting =
            AuditJobState { updated_at: NOW, waiting_for: "an update".into(), ..AuditJobState::default() };
        assert_eq!(problems(&waiting, GRACE_S), [""; 0]);
        let abandoned = AuditJobState { updated_at: NOW - 400, sealed_at: NOW - 400, ..unsent };
        assert_eq!(problems(&abandoned, GRACE_S).len(), 2);
    }
}
