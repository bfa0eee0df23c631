//! The agent and the group that a viewer chooses above a dashboard. A choice only narrows what a widget matches.

use elpis_monitor::format::natural_cmp;
use elpis_store::{AgentSummary, Group, Scope};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};

/// The choice that a widget follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Variable {
    Agent,
    Group,
}

/// The values of a dashboard's variables, and the values that they can have.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    /// The name or alias of an agent; empty = the first of `agents`.
    pub agent: String,
    /// The name of a group, which includes its subgroups; empty = all.
    pub group: String,
    /// The name and alias of each agent to choose from.
    pub agents: Vec<(String, String)>,
    /// The groups to choose from.
    pub groups: Vec<String>,
}

impl Variables {
    /// Lists the choices, given the agents that each following widget matches, and sets `agent` to a name.
    pub fn resolve(&mut self, matches: &[(Variable, Vec<&AgentSummary>)], groups: &[Group]) {
        let of =
            |variable: Variable| matches.iter().filter(move |one| one.0 == variable).flat_map(|one| &one.1);
        let agents: BTreeMap<&String, &String> =
            of(Variable::Agent).map(|row| (&row.agent.name, &row.agent.alias)).collect();
        self.agents = agents.into_iter().map(|(name, alias)| (name.clone(), alias.clone())).collect();
        self.agents.sort_by(|a, b| natural_cmp(&a.1, &b.1));
        let by_name = self.agents.iter().find(|one| self.agent.is_empty() || one.0 == self.agent);
        if let Some((name, _)) = by_name.or_else(|| self.agents.iter().find(|one| one.1 == self.agent)) {
            self.agent.clone_from(name);
        }
        let parents: HashMap<u32, u32> = groups.iter().map(|one| (one.id.0, one.parent.0)).collect();
        let mut used = HashSet::new();
        for row in of(Variable::Group) {
            let mut id = row.agent.group.0;
            while used.insert(id) {
                id = parents.get(&id).copied().unwrap_or(id);
            }
        }
        self.groups =
            groups.iter().filter(|one| used.contains(&one.id.0)).map(|one| one.name.clone()).collect();
    }

    /// Removes the agents that the value of `variable` excludes.
    pub(super) fn narrow(&self, variable: Variable, agents: &mut Vec<&AgentSummary>, groups: &[Group]) {
        match variable {
            Variable::Agent => agents.retain(|row| row.agent.name == self.agent),
            Variable::Group if self.group.is_empty() => {}
            Variable::Group => {
                let roots = groups.iter().filter(|one| one.name == self.group).map(|one| one.id.0).collect();
                let tree: Vec<(u32, u32)> = groups.iter().map(|one| (one.id.0, one.parent.0)).collect();
                let scope = Scope::with_subgroups(&roots, &tree);
                agents.retain(|row| scope.contains(row.agent.group.0));
            }
        }
    }
}
