//! Matches many modules against one list.

use super::name_list::{self, Entry};
use crate::Agent;
use crate::tags::{ModuleRef, ReportedTags};
use std::collections::{HashMap, HashSet};

/// The module's name and tag lines, and its agent's name and tags if the list depends on them.
type Key<'a> = [&'a str; 4];

/// Matches modules against a list. Most agents have the same modules, so those that are alike are matched once.
#[derive(Debug)]
pub struct ModuleMatcher<'a> {
    list: &'a str,
    reported: ReportedTags,
    has_tags: bool,
    /// The agents to which an entry is limited.
    named: HashSet<String>,
    /// One module for each key, if it is selected.
    known: HashMap<Key<'a>, Option<(&'a Agent, ModuleRef<'a>)>>,
}

impl<'a> ModuleMatcher<'a> {
    /// Returns a matcher for a [list](name_list) of modules.
    pub fn new(list: &'a str, reported: ReportedTags) -> ModuleMatcher<'a> {
        let named = name_list::entries(list).filter_map(|entry| entry.agent).collect();
        ModuleMatcher { list, reported, has_tags: name_list::has_tags(list), named, known: HashMap::new() }
    }

    /// Returns whether the list selects a module.
    pub fn matches(&mut self, agent: &'a Agent, module: ModuleRef<'a>) -> bool {
        let agent_name = if self.named.contains(&agent.name) { agent.name.as_str() } else { "" };
        let agent_tags = if self.has_tags { agent.tags.as_str() } else { "" };
        let select = || {
            name_list::any(self.list, |entry| entry.selects_module(agent, module, self.reported))
                .then_some((agent, module))
        };
        self.known
            .entry([module.name, module.extended_info, agent_name, agent_tags])
            .or_insert_with(select)
            .is_some()
    }

    /// Returns the entries that have selected none of the modules so far.
    pub fn unmatched(&self) -> Vec<&'a str> {
        let has_match = |entry: &Entry<'_>| {
            self.known
                .values()
                .flatten()
                .any(|(agent, module)| entry.selects_module(agent, *module, self.reported))
        };
        name_list::unmatched(self.list, has_match)
    }
}
