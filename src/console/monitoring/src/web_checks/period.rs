//! The time range of a heartbeat bar.

use crate::availability::uptime::{self, Subject};
use crate::graphs::range::TimeRange;
use elpis_availability::State;
use elpis_store::{ModuleRow, ScopedStore};
use std::ops::Range;

const SHORT_RANGES_S: [i64; 3] = [900, 3600, 6 * 3600];

/// Returns `default_s`, or a shorter length if that covers the subjects' whole history, so that the bars and graphs of
/// something new are not empty. `modules` are those of the subjects.
pub(crate) async fn fitted_length_s(
    store: &ScopedStore,
    subjects: &[Subject],
    modules: &[ModuleRow],
    default_s: i64,
    now: i64,
) -> i64 {
    if modules.iter().any(|row| (1..now - default_s).contains(&row.state.last_status_change)) {
        return default_s;
    }
    // The caller reads the same timelines next, and reports a failure.
    let timelines =
        Box::pin(uptime::timelines(store, subjects, now - default_s..now, now)).await.unwrap_or_default();
    let monitored = timelines
        .iter()
        .filter_map(|timeline| timeline.spans().find(|(_, state)| *state != State::NotMonitored));
    let age_s = monitored.map(|(span, _)| now - span.start).max().unwrap_or(default_s);
    SHORT_RANGES_S.into_iter().find(|length_s| age_s <= *length_s).unwrap_or(default_s)
}

/// Returns the part of a range that is not in the future, or else the last second.
pub(crate) fn elapsed(range: &TimeRange) -> Range<i64> {
    let end = range.span.1.min(range.now);
    range.span.0.min(end - 1)..end
}
