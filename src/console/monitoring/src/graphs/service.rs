//! Logic for module history that the API and the pages share.

use elpis_store::ModuleHistory;

/// Returns the warnings that an export must include if the time series is incomplete.
pub(crate) fn warnings(series: &ModuleHistory) -> impl Iterator<Item = &'static str> {
    let unreachable =
        series.history_unavailable.then_some("older values are missing: the history database is unreachable");
    let truncated = series
        .truncated
        .then_some("too many values: the end of the time range is missing; choose a shorter range");
    let damaged = series.is_damaged.then_some("some values are missing: their stored samples are damaged");
    let discarded = series
        .is_discarded
        .then_some("some values are missing: their stored samples were damaged and discarded");
    unreachable.into_iter().chain(truncated).chain(damaged).chain(discarded)
}
