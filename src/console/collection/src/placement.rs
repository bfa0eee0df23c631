//! Proposes the group of a new agent.

use elpis_access::Permission::EditChecks;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::FormState;
use elpis_i18n::tr;
use elpis_monitor::format::group_label;
use elpis_store::{AgentRow, Group, ScopedStore};
use maud::Markup;
use std::net::IpAddr;

/// The name of the default group.
pub(crate) const UNGROUPED: &str = "Unknown";

/// Returns the groups to which the caller may add agents.
pub(crate) async fn writable_groups(caller: &Caller, store: &ScopedStore) -> Result<Vec<Group>, ApiError> {
    let mut groups = store.groups().await?;
    groups.retain(|group| caller.access().has_in(EditChecks, group.id.0));
    Ok(groups)
}

/// Returns whether two texts are spellings of one host name or address.
pub(crate) fn is_same_host(a: &str, b: &str) -> bool {
    a.trim_end_matches('.').eq_ignore_ascii_case(b.trim_end_matches('.'))
        || a.parse::<IpAddr>().is_ok_and(|address| b.parse::<IpAddr>() == Ok(address))
}

/// Returns what neighbouring hosts share: their /24 or /64 network, or their domain.
fn neighbourhood(address: &str) -> Option<String> {
    match address.parse() {
        Ok(IpAddr::V4(address)) => Some(format!("{}/24", address.to_bits() >> 8)),
        Ok(IpAddr::V6(address)) => Some(format!("{}/64", address.to_bits() >> 64)),
        Err(_) => Some(address.split_once('.')?.1.to_lowercase()).filter(|domain| domain.contains('.')),
    }
}

/// Returns the group of the host's neighbours if they all share one that a user has created, such as a site's or a
/// customer's. Otherwise it is the `usual` one for this kind of host.
pub(crate) fn propose(groups: &[Group], agents: &[AgentRow], address: &str, usual: &str) -> String {
    const BY_KIND: [&str; 8] =
        [UNGROUPED, "Servers", "Firewalls", "Databases", "Network", "Workstations", "Applications", "Web"];
    let own = neighbourhood(address);
    let neighbours = agents.iter().filter(|row| own.is_some() && neighbourhood(&row.agent.address) == own);
    let mut names = neighbours.map(|row| row.group.as_str()).filter(|name| *name != UNGROUPED);
    let shared = names.next().filter(|first| !BY_KIND.contains(first) && names.all(|name| name == *first));
    let found = shared
        .into_iter()
        .chain([usual, UNGROUPED])
        .find_map(|name| groups.iter().find(|group| group.name == name));
    found.or(groups.first()).map(|group| group.name.clone()).unwrap_or_default()
}

pub(crate) fn field(form: &FormState, groups: &[Group]) -> Markup {
    let options = groups.iter().map(|group| (group.name.as_str(), group_label(&group.name)));
    form.field("group", tr("Group"))
        .default(UNGROUPED)
        .hint(tr("An existing agent keeps its group."))
        .select(options)
}
