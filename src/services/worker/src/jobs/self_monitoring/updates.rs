//! The module for updates of agents and pollers, which exists while one is unfinished. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::updates::Host;

/// Seconds after which an unfinished update counts as failed. A node offers it to about 40,000 agents in this time.
const MAX_PENDING_S: i64 = 6 * 3600;

pub(super) fn measure(report: &mut Report<'_>, open: &[Host]) {
    let description =
        "Agents and pollers that have refused a requested update, rolled it back, or not received it";
    let definition = numeric("Failed updates".to_owned(), description, "", ("1..", ""));
    if open.is_empty() && report.open_status(&definition.name).is_none() {
        return;
    }
    let (failed, pending): (Vec<_>, Vec<_>) = open.iter().partition(|host| host.has_failed());
    let overdue =
        pending.iter().filter(|host| (report.now - host.requested_at).abs() > MAX_PENDING_S).count();
    // Users outside a host's group can read this note, so it contains no names.
    let note = match (failed.len(), overdue) {
        (0, 0) => "",
        (0, _) => {
            "They have not updated within six hours; check that they are online and start the update again, or run `elpis agent update cancel --all`"
        }
        _ => {
            "They run their previous version; see `elpis agent update list`, then start or cancel the update"
        }
    };
    report.add(definition, capped((failed.len() + overdue) as f64, None), note);
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;

    #[test]
    fn an_update_that_stays_pending_counts_as_failed() {
        let (timers, hosts) =
            (Timers::new(), [0, 10].map(|requested_at| Host { requested_at, ..Host::default() }));
        for (now, count) in [(MAX_PENDING_S, 0.0), (MAX_PENDING_S + 1, 1.0), (MAX_PENDING_S + 11, 2.0)] {
            let mut report = Report::new(now, &timers);
            measure(&mut report, &hosts);
            assert_eq!(report.measurements[0].observation, capped(count, None));
        }
    }
}
