//! Logic for scheduled downtimes that the API and the pages share.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::alert::Downtime;
use elpis_store::{Group, ScopedStore};
use std::ops::RangeInclusive;

/// Valid range of a downtime's duration, and of an extension, in seconds.
pub(super) const DURATION_RANGE_S: RangeInclusive<u32> = 60..=100 * 365 * 86_400;

/// Returns the name of the group that a downtime applies to; empty means all groups.
pub(crate) fn group_name<'a>(downtime: &Downtime, groups: &'a [Group]) -> &'a str {
    let first = downtime.scope.groups.first();
    groups.iter().find(|group| Some(&group.id) == first).map_or("", |group| &group.name)
}

/// Describes what a downtime applies to, such as `disk* on db-* in Databases`.
pub(super) fn describe_scope(downtime: &Downtime, groups: &[Group]) -> String {
    let agents = if downtime.scope.agents.is_empty() { "all agents" } else { &downtime.scope.agents };
    let in_group = match group_name(downtime, groups) {
        _ if downtime.scope.groups.is_empty() => String::new(),
        "" => " in a deleted group".to_owned(),
        group => format!(" in {}", elpis_reports::labels::group_label(group)),
    };
    match downtime.scope.modules.as_str() {
        "" => format!("{agents}{in_group}"),
        modules => format!("{modules} on {agents}{in_group}"),
    }
}

pub(super) async fn find(store: &ScopedStore, id: u32) -> Result<Downtime, ApiError> {
    let downtimes = store.alerting(None).await?.unwrap_or_default().downtimes;
    let missing =
        || ApiError::not_found(format!("there is no downtime {id}; it may have been ended or deleted"));
    downtimes.into_iter().find(|downtime| downtime.id == id).ok_or_else(missing)
}
