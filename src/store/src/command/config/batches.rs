//! Splits a configuration that is too large for one transaction.

use super::{Config, ConfigAgent, MAX_MODULES};
use elpis_monitor::SettingValues;
use std::collections::HashSet;

/// The number of modules that an agent counts as, because it needs several statements of its own.
const AGENT_WEIGHT: usize = 10;

impl Config {
    /// Splits the configuration into batches that each fit one transaction. Each batch also works on its own,
    /// as a dry run requires: it contains all groups and names the parents of its agents. A configuration of
    /// at most 5,000 modules is not split.
    pub fn batches(self) -> Vec<Config> {
        if self.agents.iter().map(|agent| agent.modules.len().max(1)).sum::<usize>() <= MAX_MODULES {
            return vec![self];
        }
        let described: HashSet<String> = self.agents.iter().map(|agent| agent.name.clone()).collect();
        let (mut batches, mut current, mut weight) = (Vec::new(), Vec::new(), 0);
        for agent in self.agents.into_iter().flat_map(split_agent) {
            let added = AGENT_WEIGHT + agent.modules.len();
            if weight + added > MAX_MODULES && !current.is_empty() {
                batches.push(std::mem::take(&mut current));
                weight = 0;
            }
            weight += added;
            current.push(agent);
        }
        batches.push(current);
        let batch = |agents| Config { groups: self.groups.clone(), agents: with_parents(agents, &described) };
        batches.into_iter().map(batch).collect()
    }
}

/// Splits an agent into parts that each fill a batch. Its settings are in the last part, because they may
/// refer to any of its modules.
fn split_agent(mut agent: ConfigAgent) -> Vec<ConfigAgent> {
    let mut parts = Vec::new();
    while agent.modules.len() > MAX_MODULES {
        let modules = agent.modules.drain(..MAX_MODULES).collect();
        parts.push(ConfigAgent { name: agent.name.clone(), values: SettingValues::new(), modules });
    }
    parts.push(agent);
    parts
}

/// Adds, by name only, the parents that the configuration describes in another batch.
fn with_parents(mut agents: Vec<ConfigAgent>, described: &HashSet<String>) -> Vec<ConfigAgent> {
    let mut present: HashSet<String> = agents.iter().map(|agent| agent.name.clone()).collect();
    let parents = agents.iter().filter_map(|agent| agent.values.get("parent"));
    let absent = parents.filter(|name| described.contains(*name) && present.insert((*name).clone()));
    let absent: Vec<ConfigAgent> =
        absent.map(|name| ConfigAgent { name: name.clone(), ..ConfigAgent::default() }).collect();
    agents.extend(absent);
    agents
}
