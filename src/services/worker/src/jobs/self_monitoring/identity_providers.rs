//! The module of each enabled sign-in provider. Performs no I/O.

use super::report::{Report, boolean};
use elpis_store::identity_providers::ProviderState;

/// Seconds in which another sign-in can show that a failure was temporary.
const GRACE_S: i64 = 90;
/// Viewers can read this note, so the details are only on the provider's page.
const FAILURE: &str = "The last sign-in or re-check failed. Administration > Authentication > Sign-in providers shows the error";

pub(super) fn measure(report: &mut Report<'_>, providers: &[ProviderState]) {
    for ProviderState { name, is_failing } in providers {
        let module =
            boolean(format!("Sign-in provider {name}"), "Whether the provider and its settings work");
        report.add_check(module, is_failing.then(|| FAILURE.to_owned()), GRACE_S, false);
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;

    #[test]
    fn a_failing_provider_is_a_problem_until_it_recovers() {
        let mut timers = Timers::new();
        for (seconds, is_failing, is_problem) in
            [(0, true, false), (GRACE_S - 1, true, false), (GRACE_S, true, true), (GRACE_S + 5, false, false)]
        {
            let mut report = Report::new(1_800_000_000 + seconds, &timers);
            measure(&mut report, &[ProviderState { name: "corp".to_owned(), is_failing }]);
            let observation = &report.measurements[0].observation;
            let is_critical =
                matches!(observation, Observation::Value { value, max_status: None, .. } if *value == 0.0);
            assert_eq!(is_critical, is_problem, "after {seconds} s");
            timers = report.timers;
        }
    }
}
