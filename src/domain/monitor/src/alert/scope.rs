//! Selects modules by name, agent and group. New modules that match are included automatically.

use super::name_list;
use crate::{Agent, GroupId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A selection of modules by [lists of names](name_list). An empty field matches everything.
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
        self.covers_agent(agent, &agent.alias) && name_list::matches(&self.modules, module, &agent.name)
    }

    /// Returns whether the scope includes the agent if it has this alias.
    pub(super) fn covers_agent(&self, agent: &Agent, alias: &str) -> bool {
        (self.groups.is_empty() || self.groups.contains(&agent.group))
            && match &self.policy_agents {
                Some(names) => names.contains(&agent.name),
                None => [agent.name.as_str(), alias]
                    .into_iter()
                    .any(|name| name_list::matches(&self.agents, name, "")),
            }
    }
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
