//! The module for policies, which exists while one is enabled. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::policies::PolicyHealth;

/// Seconds for which a policy may be pending or incomplete. A device that restarts misses a table walk, and a large
/// change takes minutes to apply.
const GRACE_S: i64 = 900;

pub(super) fn measure(report: &mut Report<'_>, policies: &[PolicyHealth]) {
    if policies.is_empty() {
        return;
    }
    let description = "Enabled policies that have not been fully applied for 15 minutes";
    let definition = numeric("Failing policies".to_owned(), description, "", ("1..", ""));
    // Users outside a policy's group can read this note, so it contains no names.
    let describe = |policy: &PolicyHealth| {
        let problem = match policy {
            PolicyHealth { has_failures: true, .. } => "has failed items or alert rules",
            PolicyHealth { has_conflicts: true, .. } => "has conflicts",
            PolicyHealth { is_pending: true, .. } => "is still pending",
            _ => return None,
        };
        let is_overdue = report.duration_s(&format!("policy {}", policy.id)) >= GRACE_S;
        is_overdue.then(|| format!("Policy {} {problem}", policy.id))
    };
    let problems: Vec<String> = policies.iter().filter_map(describe).collect();
    report.add(definition, capped(problems.len() as f64, None), &problems.join("; "));
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;

    #[test]
    fn counts_the_policies_that_stay_unapplied() {
        let applied = PolicyHealth { id: 1, ..PolicyHealth::default() };
        let policies = [
            applied,
            PolicyHealth { id: 2, has_conflicts: true, ..applied },
            PolicyHealth { id: 3, has_failures: true, is_pending: true, ..applied },
        ];
        let mut timers = Timers::new();
        let both = "Policy 2 has conflicts; Policy 3 has failed items or alert rules";
        for (now, count, note) in [(0, 0.0, ""), (GRACE_S - 1, 0.0, ""), (GRACE_S, 2.0, both)] {
            let mut report = Report::new(now, &timers);
            measure(&mut report, &[]);
            measure(&mut report, &policies);
            let [module] = &report.measurements[..] else { panic!("{:?}", report.measurements) };
            assert!(matches!(module.observation, Observation::Value { value, .. } if value == count));
            assert_eq!(module.note, note);
            timers = report.timers;
        }
    }
}
