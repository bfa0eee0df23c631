//! Sites: remote networks whose checks pollers run (docs/how-to/sites.md).
//!
//! A site is identified by its name, and the empty name stands for the cluster's own network. Wherever a node's name says
//! who ran a check, a poller is `POLLER@SITE`. No node's name has that separator.

use crate::process::build_outcome;
use crate::{MissingData, Module, ModuleState, Outcome, Status};

/// The setting with which an agent or a group leaves the site of its group.
pub const CLUSTER: &str = "cluster";
/// Maximum length of a site's name.
pub const MAX_SITE_NAME_LEN: usize = 32;
/// Maximum length of a poller's name. With its site, it is no longer than a node's.
pub const MAX_POLLER_NAME_LEN: usize = 31;
/// Seconds without a poller after which a site is lost.
pub const LOST_AFTER_S: i64 = 30;

const SEPARATOR: char = '@';

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

/// Parses the name of a site, and returns it in lower case.
///
/// # Errors
/// If it is empty, too long, reserved or has other characters than a host name.
pub fn parse_name(input: &str) -> Result<String, String> {
    let name = input.trim().to_ascii_lowercase();
    let is_valid = name.len() <= MAX_SITE_NAME_LEN
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(is_name_character);
    match name.as_str() {
        CLUSTER => Err(format!("{CLUSTER} stands for the cluster's own network; choose another name")),
        _ if is_valid => Ok(name),
        _ => Err(format!(
            "use 1 to {MAX_SITE_NAME_LEN} letters, digits, dots, hyphens and underscores, starting with a letter or digit"
        )),
    }
}

/// Parses the site setting of an agent or a group: a name, [`CLUSTER`], or nothing to inherit it.
///
/// # Errors
/// If it cannot be a site's name.
pub fn parse_setting(input: &str) -> Result<String, String> {
    match input.trim().to_ascii_lowercase() {
        setting if setting.is_empty() || setting == CLUSTER => Ok(setting),
        name => parse_name(&name),
    }
}

/// Returns the site that a setting selects; empty = none.
pub fn selected_by(setting: &str) -> &str {
    if setting == CLUSTER { "" } else { setting }
}

/// Returns the name for a poller that proposes `wanted`, such as its host name, when these names are `taken`.
pub fn poller_name(wanted: &str, taken: &[&str]) -> String {
    let host = wanted.trim().split('.').next().unwrap_or_default().to_ascii_lowercase();
    // Leave room for the number.
    let base: String = host.chars().filter(|c| is_name_character(*c)).take(MAX_POLLER_NAME_LEN - 3).collect();
    let base = if base.is_empty() { "poller".to_owned() } else { base };
    let numbered = (2..=taken.len() + 1).map(|number| format!("{base}-{number}"));
    let mut candidates = std::iter::once(base.clone()).chain(numbered);
    candidates.find(|name| !taken.contains(&name.as_str())).unwrap_or_default()
}

/// Qualifies the name of a poller or a host with its site, if it has one.
pub fn qualify(name: &str, site: &str) -> String {
    if site.is_empty() { name.to_owned() } else { format!("{name}{SEPARATOR}{site}") }
}

/// Returns the name of the agent for a report that a poller forwards, unless an agent in its site has the report's own. No
/// poller can thus take a name that means another host elsewhere.
pub fn forwarded_name(name: &str, site: &str) -> String {
    if site_of(name) == site { name.to_owned() } else { qualify(name, site) }
}

/// Undoes [`qualify`].
pub fn without_site(name: &str) -> &str {
    name.rsplit_once(SEPARATOR).map_or(name, |(name, _)| name)
}

/// Returns the site of a qualified name; empty for a node's name.
pub fn site_of(name: &str) -> &str {
    name.rsplit_once(SEPARATOR).map_or("", |(_, site)| site)
}

/// Returns whether a module with this status and remark has no value because its site is lost.
pub fn is_unreachable(status: Status, remark: &str) -> bool {
    status == Status::Unknown && MissingData::from_remark(remark) == Some(MissingData::SiteUnreachable)
}

/// Makes a module unknown because its site is lost. Returns `None` if it has no status to lose. There is no event: the
/// site has one.
pub fn mark_unreachable(module: &Module, state: &ModuleState, site: &str, now: i64) -> Option<Outcome> {
    if module.disabled || matches!(state.status, Status::Unknown | Status::NotInit) {
        return None;
    }
    let last_error = MissingData::SiteUnreachable.remark(&format!("no poller of {site} is connected"));
    let next =
        ModuleState { status: Status::Unknown, known_status: state.status, last_error, ..state.clone() };
    Some(build_outcome(state, next, None, false, Vec::new(), now))
}

/// Undoes [`mark_unreachable`], also in the status history. The next sample then records the gap, if there is one.
pub fn restore(state: &ModuleState) -> Option<Outcome> {
    is_unreachable(state.status, &state.last_error).then(|| {
        let next = ModuleState { status: state.known_status, last_error: String::new(), ..state.clone() };
        build_outcome(state, next, None, false, Vec::new(), state.last_status_change)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, ModuleType};

    #[test]
    fn names_are_unambiguous() {
        assert_eq!(parse_name(" Branch-1 ").unwrap(), "branch-1");
        for invalid in ["", "Cluster", "a@b", "a b", "-a", "..", "é", &"a".repeat(33)] {
            assert!(parse_name(invalid).is_err(), "{invalid}");
        }
        assert_eq!(["", "CLUSTER", "A"].map(|one| parse_setting(one).unwrap()), ["", "cluster", "a"]);
        assert_eq!(
            ["web", "web@a", "web@b"].map(|name| forwarded_name(name, "a")),
            ["web@a", "web@a", "web@b@a"]
        );
        assert_eq!([qualify("p", "a").as_str(), "n1"].map(site_of), ["a", ""]);
    }

    #[test]
    fn every_poller_gets_a_valid_name_of_its_own() {
        assert_eq!(poller_name("Edge.example.org", &[]), "edge");
        assert_eq!(poller_name("edge", &["edge", "edge-2"]), "edge-3");
        assert_eq!(poller_name("@\n", &[]), "poller");
        let long = poller_name(&"x".repeat(99), &[]);
        assert!(poller_name(&long, &[&long]).len() <= MAX_POLLER_NAME_LEN);
    }

    #[test]
    fn a_restored_module_has_its_status_from_the_time_that_the_site_was_lost() {
        let module = Module::with_defaults(AgentId(1), "ping", ModuleType::GENERIC_PROC);
        let critical = ModuleState { status: Status::Critical, ..ModuleState::default() };
        let lost = mark_unreachable(&module, &critical, "a", 100).unwrap();
        assert!(is_unreachable(lost.state.status, &lost.state.last_error) && lost.events.is_empty());
        assert_eq!(mark_unreachable(&module, &lost.state, "a", 200), None);
        let state = restore(&lost.state).unwrap().state;
        assert_eq!((state.status, state.last_status_change), (Status::Critical, 100));
        assert_eq!((state.last_error.as_str(), restore(&state)), ("", None));
    }
}
