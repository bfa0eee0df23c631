//! Splits a configuration that is too large for one transaction.

use super::{Config, ConfigAgent, MAX_MODULES};
use elpis_monitor::{SettingValues, normalize_name};
use std::collections::{BTreeMap, HashMap, HashSet};

/// The number of modules that an agent counts as, because it has rows in several tables, and locking it delays its samples.
const AGENT_WEIGHT: usize = 10;

impl Config {
    /// Returns whether the configuration is small enough for one transaction: at most 5,000 modules.
    pub fn fits_one_transaction(&self) -> bool {
        self.agents.iter().map(|agent| agent.modules.len().max(1)).sum::<usize>() <= MAX_MODULES
    }

    /// Splits the configuration into batches that each fit one transaction. Each batch also works on its own,
    /// as a dry run requires: it contains all groups, credentials and plugins, and the parents of its agents.
    pub fn batches(&self) -> Vec<Config> {
        if self.fits_one_transaction() {
            return vec![self.clone()];
        }
        let described: HashMap<&str, &ConfigAgent> =
            self.agents.iter().map(|agent| (agent.name.as_str(), agent)).collect();
        let (mut batches, mut current, mut weight) = (Vec::new(), Vec::new(), 0);
        for agent in self.agents.iter().cloned().flat_map(split_agent) {
            let added = AGENT_WEIGHT + agent.modules.len();
            if weight + added > MAX_MODULES && !current.is_empty() {
                batches.push(std::mem::take(&mut current));
                weight = 0;
            }
            weight += added;
            current.push(agent);
        }
        batches.push(current);
        let batch = |agents| self.with_agents(with_parents(agents, &described));
        batches.into_iter().map(batch).collect()
    }

    /// Returns the groups and only the given modules, which is what a dry run of the file's other sections
    /// needs. `modules` has normalized module names by agent name or alias.
    pub fn subset(&self, modules: &HashMap<String, HashSet<String>>) -> Config {
        let agent = |agent: &ConfigAgent| {
            let keys = std::iter::once(&agent.name).chain(agent.values.get("alias"));
            let names: Vec<&HashSet<String>> = keys.filter_map(|key| modules.get(key)).collect();
            let is_needed = |name: &str| names.iter().any(|names| names.contains(&normalize_name(name)));
            (!names.is_empty()).then(|| {
                let mut values = agent.values.clone();
                // These settings decide which rules apply to the agent.
                values.retain(|name, _| name == "alias" || name == "group");
                let modules = agent.modules.iter().filter(|one| is_needed(&one.base.name)).cloned().collect();
                ConfigAgent { name: agent.name.clone(), values, modules }
            })
        };
        self.with_agents(self.agents.iter().filter_map(agent).collect())
    }

    fn with_agents(&self, agents: Vec<ConfigAgent>) -> Config {
        let (credentials, plugins) = (self.credentials.clone(), self.plugins.clone());
        Config { groups: self.groups.clone(), credentials, plugins, agents }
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

/// Adds the parents that the configuration describes in another batch, with only the modules that their
/// children depend on.
fn with_parents(mut agents: Vec<ConfigAgent>, described: &HashMap<&str, &ConfigAgent>) -> Vec<ConfigAgent> {
    let present: HashSet<&str> = agents.iter().map(|agent| agent.name.as_str()).collect();
    let mut absent: BTreeMap<&str, HashSet<String>> = BTreeMap::new();
    for agent in &agents {
        if let Some(parent) = agent.values.get("parent").filter(|name| !present.contains(name.as_str())) {
            let module = agent.values.get("cascade_module").map(|name| normalize_name(name));
            absent.entry(parent).or_default().extend(module);
        }
    }
    let parent = |(name, needed): (&str, HashSet<String>)| {
        let modules = described.get(name)?.modules.iter();
        let modules =
            modules.filter(|one| needed.contains(&normalize_name(&one.base.name))).cloned().collect();
        Some(ConfigAgent { name: name.to_owned(), values: SettingValues::new(), modules })
    };
    let parents: Vec<ConfigAgent> = absent.into_iter().filter_map(parent).collect();
    agents.extend(parents);
    agents
}
