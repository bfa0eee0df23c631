//! The module for updates of agents and pollers, which exists while one is unfinished. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::updates::Host;

pub(super) fn measure(report: &mut Report<'_>, open: &[Host]) {
    let description = "Agents and pollers that have refused an ordered update, or rolled it back";
    let definition = numeric("Failed updates".to_owned(), description, "", ("1..", ""));
    if open.is_empty() && report.open_status(&definition.name).is_none() {
        return;
    }
    let failed = open.iter().filter(|host| host.has_failed()).count();
    // Users outside a host's group can read this note, so it contains no names.
    let note = match failed {
        0 => "",
        _ => {
            "They run their previous version; see `elpis agent update list`, then start or cancel the update"
        }
    };
    report.add(definition, capped(failed as f64, None), note);
}
