//! Rewrites a scope so that it selects the same objects after some of them were renamed.

use super::Scope;
use super::name_list::{self, Entry, entries, entry_for, quoted_entry};
use crate::tags::ModuleRef;
use crate::{Agent, AgentId};
use std::collections::{BTreeSet, HashSet};

/// A new alias of an agent, or a new name of one of its modules.
#[derive(Clone, Debug)]
pub struct Rename {
    /// The agent, as it is afterwards.
    pub agent: Agent,
    /// Whether a module was renamed.
    pub is_module: bool,
    /// The previous alias or name.
    pub from: String,
    /// The new alias or name.
    pub to: String,
    /// Whether the new name only omits a secret. No module that had another name may have or get it on any agent, so that an
    /// entry for all agents can remain one.
    pub hides_secret: bool,
    /// Whether the previous name shows a secret and no module keeps it, so that no entry may keep it either.
    pub is_retired: bool,
}

impl Rename {
    /// Returns whether a scope selected the object before the rename.
    pub fn was_in(&self, scope: &Scope) -> bool {
        self.is_selected_as(scope, &self.from)
    }

    /// Returns whether a scope selects the object after the rename.
    pub fn is_in(&self, scope: &Scope) -> bool {
        self.is_selected_as(scope, &self.to)
    }

    fn is_selected_as(&self, scope: &Scope, name: &str) -> bool {
        match self.is_module {
            // A module keeps its tags, so only the entries that select it by name matter.
            true => scope.covers(&self.agent, ModuleRef::untagged(name)),
            false => scope.covers_alias(&self.agent, name),
        }
    }

    fn is_matched_as(&self, entry: &Entry<'_>, name: &str) -> bool {
        match self.is_module {
            true => entry.matches(name, &self.agent.name),
            false => entry.matches(name, "") || entry.matches(&self.agent.name, ""),
        }
    }

    /// Returns whether an entry is the previous name, and no longer matches the object.
    fn outdates(&self, entry: &Entry<'_>) -> bool {
        !entry.has_wildcard() && self.is_matched_as(entry, &self.from) && !self.is_matched_as(entry, &self.to)
    }
}

/// How a scope may be rewritten.
#[derive(Clone, Copy, Debug)]
pub struct RewriteLimits {
    /// Whether an object gets an entry of its own if the one that selected it also stands for others.
    pub may_add: bool,
    /// Returns whether a scope can be stored.
    pub accepts: fn(&Scope) -> bool,
}

/// Returns a scope that selects as many of the renamed objects as the limits allow, and the same others as before.
/// `renames` are all of modules or all of aliases. `agents` have their new aliases.
pub fn follow_renames(scope: &Scope, renames: &[Rename], agents: &[Agent], limits: RewriteLimits) -> Scope {
    let is_module = renames.iter().any(|rename| rename.is_module);
    let aliased: HashSet<AgentId> =
        renames.iter().filter(|_| !is_module).map(|rename| rename.agent.id).collect();
    let renames: &[&Rename] = &renames.iter().filter(|rename| rename.was_in(scope)).collect::<Vec<_>>();
    let renamed: HashSet<AgentId> = renames.iter().map(|rename| rename.agent.id).collect();
    let (selected, others): (Vec<&Agent>, Vec<&Agent>) = agents
        .iter()
        .filter(|agent| scope.groups.is_empty() || scope.groups.contains(&agent.group))
        .filter(|agent| !renamed.contains(&agent.id))
        .partition(|agent| !aliased.contains(&agent.id) && scope.covers_agent(agent));
    let rewriter = Rewriter { scope, renames, renamed, selected, others };
    let with_list = |list: &str| match is_module {
        true => Scope { modules: list.to_owned(), ..scope.clone() },
        false => Scope { agents: list.to_owned(), ..scope.clone() },
    };
    let original = if is_module { &scope.modules } else { &scope.agents };
    let replaced = rewriter.replace_names(original).filter(|list| {
        let new = with_list(list);
        (limits.accepts)(&new) && rewriter.selected.iter().all(|agent| new.covers_agent(agent))
    });
    let mut list = replaced.unwrap_or_else(|| original.clone());
    for rename in renames.iter().filter(|rename| limits.may_add || rewriter.is_for_all_agents(rename)) {
        if !rename.is_in(&with_list(&list))
            && let Some(entry) = rewriter.own_entry(rename, true)
        {
            let longer = format!("{list}, {entry}");
            if !(limits.accepts)(&with_list(&longer)) {
                break;
            }
            list = longer;
        }
    }
    with_list(&list)
}

struct Rewriter<'a> {
    scope: &'a Scope,
    renames: &'a [&'a Rename],
    /// The agents of the renames.
    renamed: HashSet<AgentId>,
    /// The other agents that the scope selects.
    selected: Vec<&'a Agent>,
    /// The agents of its groups that it must not select.
    others: Vec<&'a Agent>,
}

fn matches_any(list: &str, agents: &[&Agent]) -> bool {
    agents.iter().flat_map(|agent| [&agent.name, &agent.alias]).any(|name| name_list::matches(list, name, ""))
}

impl Rewriter<'_> {
    /// Returns whether an entry for all agents selected a module, and one with the new name would select no others.
    fn is_for_all_agents(&self, rename: &Rename) -> bool {
        let is_for_all =
            |entry: &Entry<'_>| entry.agent.is_none() && rename.is_matched_as(entry, &rename.from);
        rename.hides_secret && name_list::any(&self.scope.modules, is_for_all)
    }

    /// Returns an entry that adds nothing but the renamed object; `None` = other agents have both of its names.
    fn own_entry(&self, rename: &Rename, is_quoted: bool) -> Option<String> {
        if rename.is_module {
            if self.is_for_all_agents(rename) {
                return Some(name_list::exact(&rename.to));
            }
            return Some(quoted_entry(&[&rename.to], Some(&rename.agent.name)));
        }
        let entry = |name: &String| if is_quoted { quoted_entry(&[name], None) } else { entry_for(name) };
        [&rename.to, &rename.agent.name]
            .into_iter()
            .map(entry)
            .find(|entry| !matches_any(entry, &self.others))
    }

    /// Returns whether the scope names each of its agents, and a module was renamed in the same way on all of them.
    fn is_renamed_everywhere(&self, rename: &Rename) -> bool {
        let alike = self.renames.iter().filter(|one| (&one.from, &one.to) == (&rename.from, &rename.to));
        !self.scope.agents.is_empty()
            && self.scope.policy_agents.is_none()
            && entries(&self.scope.agents).all(|entry| !entry.has_wildcard())
            && self.selected.is_empty()
            && alike.count() == self.renamed.len()
    }

    /// Returns what replaces an outdated entry; `None` = the entry also stands for other objects.
    fn replacement(&self, entry: &Entry<'_>, rename: &Rename) -> Option<String> {
        if rename.is_module && entry.agent.is_none() {
            return self.is_renamed_everywhere(rename).then(|| entry_for(&rename.to));
        }
        let is_shared = !rename.is_module && matches_any(entry.text, &self.selected);
        if is_shared { None } else { self.own_entry(rename, entry.is_quoted()) }
    }

    /// Replaces all previous names at once, because two objects may have swapped theirs. `None` = there is none.
    fn replace_names(&self, list: &str) -> Option<String> {
        let outdated_by = |entry: &Entry<'_>| self.renames.iter().find(|rename| rename.outdates(entry));
        let is_retired =
            |entry: &Entry<'_>| entry.agent.is_none() && outdated_by(entry).is_some_and(|one| one.is_retired);
        let all = name_list::entries_joining(list, is_retired).into_iter();
        let all: Vec<_> = all.map(|entry| (outdated_by(&entry), entry)).collect();
        let (mut texts, mut has_changed) = (Vec::<String>::new(), false);
        for (rename, entry) in &all {
            if is_retired(entry) {
                // An entry ignores case, so it may stand for several secrets.
                let renames = self.renames.iter().filter(|rename| rename.outdates(entry));
                let names: BTreeSet<&str> = renames.map(|rename| rename.to.as_str()).collect();
                for text in names.into_iter().map(|name| entry.with_name(name)) {
                    if !texts.contains(&text) {
                        texts.push(text);
                    }
                }
                has_changed = true;
                continue;
            }
            let Some((rename, text)) = rename.and_then(|one| Some((one, self.replacement(entry, one)?)))
            else {
                texts.push(entry.text.to_owned());
                continue;
            };
            has_changed = true;
            // Undoing a rename removes the entry that it added.
            let is_redundant = entry.is_quoted()
                && all.iter().any(|(by, other)| {
                    by.is_none() && other.agent.is_none() && rename.is_matched_as(other, &rename.to)
                });
            texts.extend((!is_redundant).then_some(text));
        }
        has_changed.then(|| texts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RewriteLimits = RewriteLimits { may_add: true, accepts: |scope| scope.modules.len() < 50 };

    /// Returns the agents a1, a2 and a3.
    fn agents(aliases: [&str; 3]) -> Vec<Agent> {
        let agent = |(id, alias): (u32, &str)| Agent {
            id: AgentId(id),
            name: format!("a{id}"),
            alias: alias.into(),
            ..Agent::default()
        };
        (1..).zip(aliases).map(agent).collect()
    }

    fn follow(scope: &Scope, renames: &[Rename], agents: &[Agent]) -> Scope {
        follow_renames(scope, renames, agents, LIMITS)
    }

    #[test]
    fn a_module_is_followed_only_on_its_agent_and_back() {
        let all = agents(["x", "y", "z"]);
        let rename = |from: &str, to: &str| {
            [Rename {
                agent: all[0].clone(),
                is_module: true,
                from: from.into(),
                to: to.into(),
                hides_secret: false,
                is_retired: false,
            }]
        };
        for (agents, modules, to, expected) in [
            ("x", "Ping, Port", "Till", "Ping, Till"),
            ("a1", "Port", "A, *", r#"exact:"A, *""#),
            ("a1, a2", "Port", "Till", r#"Port, exact:"Till" on "a1""#),
            ("x*", "Port", "Till", r#"Port, exact:"Till" on "a1""#),
            ("", "P*", "Till", r#"P*, exact:"Till" on "a1""#),
            ("", "P*,Q", "Pier", "P*,Q"),
            ("", "", "Till", ""),
            ("", "Port", &"long".repeat(9), "Port"),
        ] {
            let before = Scope { agents: agents.into(), modules: modules.into(), ..Scope::default() };
            let after = follow(&before, &rename("Port", to), &all);
            assert_eq!((after.agents.as_str(), after.modules.as_str()), (agents, expected));
            assert_eq!(follow(&after, &rename(to, "Port"), &all), before);
        }
    }

    #[test]
    fn an_alias_is_followed_without_affecting_other_agents() {
        for (list, before, after, expected) in [
            ("x, z", ["x", "y", "z"], ["new", "y", "z"], "new, z"),
            ("a1", ["x", "y", "z"], ["new", "y", "z"], "a1"),
            ("x", ["x", "y", "z"], ["Y", "y", "z"], "a1"),
            ("x", ["x", "y", "a1"], ["y", "y", "a1"], "x"),
            ("x", ["x", "x", "z"], ["new", "x", "z"], r#"x, exact:"new""#),
            ("x", ["x", "x", "z"], ["v", "w", "z"], r#"v, exact:"w""#),
            ("x*", ["x", "y", "z"], ["new", "y", "z"], r#"x*, exact:"new""#),
            (r#"x*, exact:"new""#, ["new", "y", "z"], ["x", "y", "z"], "x*"),
            ("x, q", ["x", "x, q", "z"], ["new", "x, q", "z"], r#"x, q, exact:"new""#),
            ("x", ["x", "y", "z"], ["y", "x", "z"], "y"),
        ] {
            let all = agents(after);
            let changed = all.iter().zip(before).filter(|(agent, from)| agent.alias != *from);
            let renames: Vec<Rename> = changed
                .map(|(agent, from)| Rename {
                    hides_secret: false,
                    is_retired: false,
                    agent: agent.clone(),
                    is_module: false,
                    from: from.into(),
                    to: agent.alias.clone(),
                })
                .collect();
            let scope = Scope { agents: list.into(), ..Scope::default() };
            assert_eq!(follow(&scope, &renames, &all).agents, expected, "{before:?} to {after:?}");
        }
    }

    #[test]
    fn a_name_without_its_secret_is_followed_on_a_whole_fleet() {
        let all: Vec<Agent> = (1..=200)
            .map(|id| Agent { id: AgentId(id), name: format!("a{id}"), ..Agent::default() })
            .collect();
        for (list, from, is_retired, may_add, expected) in [
            ("Ping, nt pw", "nt pw", true, true, "Ping, nt …, nt … (2)"),
            ("nt pw", "nt pw", true, false, "nt …, nt … (2)"),
            ("nt pw 5,80", "nt pw 5,80", true, false, "nt …, nt … (2)"),
            (r#"exact:"nt pw" on "a1""#, "nt pw", true, true, r#"exact:"nt …" on "a1""#),
            ("nt p*", "nt pw", true, true, r#"nt p*, exact:"nt …", exact:"nt … (2)""#),
            ("n* pw", "nt pw", true, false, r#"n* pw, exact:"nt …", exact:"nt … (2)""#),
            ("nt pw", "nt pw", false, true, r#"nt pw, exact:"nt …", exact:"nt … (2)""#),
        ] {
            let rename = |agent: &Agent| Rename {
                agent: agent.clone(),
                is_module: true,
                from: from.into(),
                to: if agent.id == AgentId(7) { "nt … (2)" } else { "nt …" }.into(),
                hides_secret: true,
                is_retired,
            };
            let renames: Vec<Rename> = all.iter().map(rename).collect();
            let before = Scope { modules: list.into(), ..Scope::default() };
            let after = follow_renames(&before, &renames, &all, RewriteLimits { may_add, ..LIMITS });
            assert_eq!(after.modules, expected);
            assert!(renames.iter().all(|one| one.is_in(&after) == one.was_in(&before)), "{list}");
        }
    }
}
