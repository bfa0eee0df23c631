//! Selects modules by name, agent and group. New modules that match are included automatically.

use crate::{Agent, GroupId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A selection of modules. Names are comma-separated and case-insensitive, and `*` is a wildcard. An empty
/// field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// Module name patterns.
    pub modules: String,
    /// Patterns for agent names or aliases.
    pub agents: String,
    /// The selected group and all its subgroups.
    pub groups: Vec<GroupId>,
    /// The names of the agents, if `agents` refers to a policy instead of listing patterns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_agents: Option<BTreeSet<String>>,
}

impl Scope {
    /// Returns whether the scope includes this module of the agent.
    pub fn covers(&self, agent: &Agent, module: &str) -> bool {
        // A name may itself contain commas, so the list is also tried as a single pattern.
        let is_listed =
            |list: &str, name: &str| list.split(',').any(|pattern| matches_wildcard(pattern.trim(), name));
        let matches_list =
            |list: &str, name: &str| list.is_empty() || matches_wildcard(list, name) || is_listed(list, name);
        (self.groups.is_empty() || self.groups.contains(&agent.group))
            && matches_list(&self.modules, module)
            && match &self.policy_agents {
                Some(names) => names.contains(&agent.name),
                None => matches_list(&self.agents, &agent.name) || matches_list(&self.agents, &agent.alias),
            }
    }
}

/// Returns whether a name matches a pattern in which `*` stands for any text, ignoring case.
pub fn matches_wildcard(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.to_lowercase(), name.to_lowercase());
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut remaining) = name.strip_prefix(first) else { return false };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    for part in middle.split('*') {
        let Some((_, after)) = remaining.split_once(part) else { return false };
        remaining = after;
    }
    remaining.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_by_name_pattern_and_group() {
        let agent =
            Agent { name: "db-2".into(), alias: "Orders".into(), group: GroupId(4), ..Agent::default() };
        for (modules, agents, groups, covers) in [
            ("", "", &[][..], true),
            ("disk*", "", &[], true),
            ("DISK /", "db-*", &[4], true),
            ("*/*", "orders", &[3, 4], true),
            ("d*k*/", "*2", &[], true),
            ("ping, disk*", "web-1,DB-2", &[], true),
            ("ping, load", "", &[], false),
            ("disk", "", &[], false),
            ("disk*x", "", &[], false),
            ("*disk /*disk /*", "", &[], false),
            ("", "web*", &[], false),
            ("", "", &[3], false),
        ] {
            let groups = groups.iter().copied().map(GroupId).collect();
            let scope = Scope { modules: modules.into(), agents: agents.into(), groups, policy_agents: None };
            assert_eq!(scope.covers(&agent, "disk /"), covers, "{scope:?}");
        }
    }
}
