//! Selects exactly the members of a downtime.

use elpis_monitor::alert::Scope;
use elpis_monitor::alert::name_list::{exact, quoted_entry};
use std::collections::{BTreeMap, BTreeSet};

/// The sizes of a downtime's lists, in characters.
const MAX_AGENTS_CHARS: usize = 255;
const MAX_MODULES_CHARS: usize = 600;
const SEPARATOR: &str = ", ";

/// The names of modules by the name of their agent; `None` = all of its modules.
pub type Members = BTreeMap<String, Option<BTreeSet<String>>>;

/// Returns one scope for each downtime that is needed to cover the members. Without members, there is none, because an
/// empty scope covers everything.
///
/// A name in a list of agents also selects the agents with that alias. Use [`scopes_by_name`] if there are any.
pub fn scopes(members: &Members) -> Vec<Scope> {
    let mut alike: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (agent, modules) in members {
        alike.entry(modules).or_default().push(exact(agent));
    }
    let mut scopes = Vec::new();
    for (modules, agents) in alike {
        let module_lists = module_lists(modules.as_ref());
        for agents in lists(agents, MAX_AGENTS_CHARS) {
            let scope = |modules: &String| Scope {
                agents: agents.clone(),
                modules: modules.clone(),
                ..Scope::default()
            };
            scopes.extend(module_lists.iter().map(scope));
        }
    }
    scopes
}

/// Like [`scopes`], but ignores aliases. The lists are longer and harder to read.
pub fn scopes_by_name(members: &Members) -> Vec<Scope> {
    let mut scopes = Vec::new();
    for (agent, modules) in members {
        let entries = match modules {
            Some(modules) => modules.iter().map(|name| quoted_entry(&[name.as_str()], Some(agent))).collect(),
            None => vec![quoted_entry(&["", ""], Some(agent))],
        };
        let scope = |modules| Scope { agents: exact(agent), modules, ..Scope::default() };
        scopes.extend(lists(entries, MAX_MODULES_CHARS).into_iter().map(scope));
    }
    scopes
}

/// Returns the lists that together select these modules; `None` = all.
pub(super) fn module_lists(modules: Option<&BTreeSet<String>>) -> Vec<String> {
    match modules {
        Some(modules) => lists(modules.iter().map(|name| exact(name)), MAX_MODULES_CHARS),
        None => vec![String::new()],
    }
}

/// Joins entries into as few lists as their size allows.
fn lists(entries: impl IntoIterator<Item = String>, max_chars: usize) -> Vec<String> {
    let mut lists: Vec<String> = Vec::new();
    for entry in entries {
        match lists.last_mut() {
            Some(list) if list.chars().count() + SEPARATOR.len() + entry.chars().count() <= max_chars => {
                list.extend([SEPARATOR, entry.as_str()]);
            }
            _ => lists.push(entry),
        }
    }
    lists
}
