//! Logic for scheduled downtimes that the API and the pages share.

use elpis_console_core::http::error::ApiError;
use elpis_i18n::tr;
use elpis_monitor::alert::Downtime;
use elpis_monitor::alert::name_list::{Entry, entries, entry_for, exact};
use elpis_store::{Group, ScopedStore};
use std::collections::HashMap;
use std::ops::RangeInclusive;

/// Valid range of a downtime's duration, and of an extension, in seconds.
pub(super) const DURATION_RANGE_S: RangeInclusive<u32> = 60..=100 * 365 * 86_400;

/// Returns the name of the group that a downtime applies to; empty means all groups.
pub(crate) fn group_name<'a>(downtime: &Downtime, groups: &'a [Group]) -> &'a str {
    let first = downtime.scope.groups.first();
    groups.iter().find(|group| Some(&group.id) == first).map_or("", |group| &group.name)
}

/// Returns the name in an entry such as `exact:"web-1"`, unless it would read as a pattern or a list without its quotes.
fn exact_name(entry: &Entry<'_>) -> Option<String> {
    let name = entry.parts().concat();
    (entry.text == exact(&name) && entry_for(&name) == name).then_some(name)
}

/// Returns the aliases of the agents that downtimes select exactly, by name. Such a name is often a hash.
pub(super) async fn aliases(
    store: &ScopedStore,
    downtimes: &[Downtime],
) -> Result<HashMap<String, String>, ApiError> {
    let names: Vec<String> = downtimes
        .iter()
        .flat_map(|one| entries(&one.scope.agents))
        .filter_map(|entry| exact_name(&entry))
        .collect();
    let agents = if names.is_empty() { Vec::new() } else { store.agents_with_names(&names).await? };
    Ok(agents
        .into_iter()
        .filter(|agent| !agent.alias.is_empty())
        .map(|agent| (agent.name, agent.alias))
        .collect())
}

/// Returns a list for display: its exact names lose their quotes, or give way to their aliases.
pub(super) fn describe_list(list: &str, aliases: &HashMap<String, String>) -> String {
    if entries(list).all(|entry| exact_name(&entry).is_none()) {
        return list.to_owned();
    }
    let describe = |entry: Entry<'_>| match exact_name(&entry) {
        Some(name) => aliases.get(&name).cloned().unwrap_or(name),
        None => entry.text.to_owned(),
    };
    entries(list).map(describe).collect::<Vec<_>>().join(", ")
}

/// Describes what a downtime applies to, such as `disk* on db-* in Databases`.
pub(super) fn describe_scope(
    downtime: &Downtime,
    groups: &[Group],
    aliases: &HashMap<String, String>,
) -> String {
    let agents = if downtime.scope.agents.is_empty() { tr("all agents") } else { &downtime.scope.agents };
    let agents = describe_list(agents, aliases);
    let in_group = match group_name(downtime, groups) {
        _ if downtime.scope.groups.is_empty() => String::new(),
        "" => tr(" in a deleted group").to_owned(),
        group => tr!(" in {}", elpis_reports::labels::group_label(group)),
    };
    match describe_list(&downtime.scope.modules, &HashMap::new()).as_str() {
        "" => format!("{agents}{in_group}"),
        modules => tr!("{modules} on {agents}") + &in_group,
    }
}

pub(super) async fn find(store: &ScopedStore, id: u32) -> Result<Downtime, ApiError> {
    let downtimes = store.alerting(None).await?.unwrap_or_default().downtimes;
    let missing =
        || ApiError::not_found(format!("there is no downtime {id}; it may have been ended or deleted"));
    downtimes.into_iter().find(|downtime| downtime.id == id).ok_or_else(missing)
}
