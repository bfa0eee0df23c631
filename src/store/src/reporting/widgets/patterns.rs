//! Finds the groups in which the patterns of a widget match, when the widget is saved.

use super::{AGENTS, ModuleNames, PatternGroups, WidgetSource};
use crate::Scope;
use crate::db::keep_alive::KeepAlive;
use crate::db::named_object::invalid;
use crate::db::scoped::BindScope;
use crate::db::tags::{self, TaggedModules};
use crate::db::transaction::TxAbort;
use elpis_monitor::AgentId;
use elpis_monitor::alert::name_list::{self, Entry, matches_parts};
use elpis_monitor::tags::{ModuleTags, ReportedTags, Tags};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The groups in which names and tags occur.
#[derive(Default)]
struct NameIndex {
    /// The names are in lower case.
    names: HashMap<String, BTreeSet<u32>>,
    /// The tags of an agent, and those of one of its modules.
    tags: BTreeMap<(Tags, ModuleTags), BTreeSet<u32>>,
}

impl NameIndex {
    fn add(&mut self, name: &str, group: u32) {
        self.names.entry(name.to_lowercase()).or_default().insert(group);
    }

    fn add_tags(&mut self, agent: &Tags, module: ModuleTags, group: u32) {
        self.tags.entry((agent.clone(), module)).or_default().insert(group);
    }
}

struct Matcher<'a> {
    connection: &'a mut MySqlConnection,
    keep_alive: KeepAlive,
    is_limited: bool,
}

impl Matcher<'_> {
    async fn groups_of(
        &mut self,
        index: &NameIndex,
        entry: &Entry<'_>,
    ) -> Result<BTreeSet<u32>, sqlx::Error> {
        let mut found = BTreeSet::new();
        if let Some(condition) = entry.tag_condition() {
            let tagged = index
                .tags
                .iter()
                .filter(|((agent, module), _)| condition.matches_module(agent, module, ReportedTags::Always));
            found.extend(tagged.flat_map(|(_, groups)| groups));
        }
        let parts: Vec<String> = entry.parts().into_iter().map(str::to_lowercase).collect();
        if let [name] = &parts[..] {
            found.extend(index.names.get(name).into_iter().flatten());
            return Ok(found);
        }
        for (name, groups) in &index.names {
            if matches_parts(parts.iter().map(String::as_str), name) {
                found.extend(groups);
            }
            self.keep_alive.tick(self.connection).await?;
        }
        Ok(found)
    }

    /// Matches each pattern in `list`. One that no longer matches anything keeps its `previous` groups.
    async fn match_list(
        &mut self,
        field: &str,
        index: &NameIndex,
        list: &str,
        previous: &PatternGroups,
    ) -> Result<PatternGroups, TxAbort> {
        let entries: Vec<Entry<'_>> = name_list::entries(list).chain(name_list::unsplit(list)).collect();
        let mut matched = PatternGroups::new();
        for entry in entries {
            if entry.agent.is_some() {
                return Err(invalid(
                    field,
                    "a name cannot be limited with `on` here; enter the agent in its own field",
                )
                .into());
            }
            let groups = Some(self.groups_of(index, &entry).await?).filter(|groups| !groups.is_empty());
            if let Some(groups) = groups.or_else(|| previous.get(entry.text).cloned()) {
                matched.insert(entry.text.to_owned(), groups);
            }
        }
        let unmatched = name_list::unmatched(list, |entry| matched.contains_key(entry.text));
        match unmatched.first() {
            Some(pattern) if self.is_limited => {
                Err(invalid(field, &format!("no {field} in your groups matches {pattern:?}")).into())
            }
            _ => Ok(matched),
        }
    }
}

/// Records the groups that the patterns of new or changed sources match. Only names in `scope` are read, so the result
/// reveals nothing about other groups. A limited caller may name only what they can see.
pub(crate) async fn record_groups(
    c: &mut MySqlConnection,
    scope: &Scope,
    mut sources: Vec<&mut WidgetSource>,
) -> Result<(), TxAbort> {
    let has_modules = sources.iter().any(|source| !source.module.is_empty());
    let mut rows: Vec<(u32, u32, String, String)> = Vec::new();
    if has_modules || sources.iter().any(|source| !source.agent.is_empty()) {
        rows = sqlx::query_as(AGENTS).bind_scope(scope).fetch_all(&mut *c).await?;
    }
    let names = if has_modules { ModuleNames::read(c, scope).await? } else { ModuleNames::default() };
    let has_module_tags = sources.iter().any(|source| name_list::has_tags(&source.module));
    let tagged = TaggedModules::read_if(has_module_tags, c, scope).await?;
    let mut agent_tags = if rows.is_empty() { HashMap::new() } else { tags::of_all_agents(c, scope).await? };
    let (mut agents, mut modules) = (NameIndex::default(), NameIndex::default());
    let mut keep_alive = KeepAlive::start();
    for (id, group, name, alias) in &rows {
        agents.add(name, *group);
        agents.add(alias, *group);
        let tags = agent_tags.remove(&AgentId(*id)).unwrap_or_default();
        agents.add_tags(&tags, ModuleTags::default(), *group);
        for (module, name) in names.of_agent(AgentId(*id)) {
            modules.add(name, *group);
            if has_module_tags {
                modules.add_tags(&tags, tagged.get(module, name).tags(), *group);
            }
        }
        keep_alive.tick(c).await?;
    }
    let mut matcher = Matcher { connection: c, keep_alive, is_limited: !scope.is_all() };
    for source in &mut sources {
        source.agent_groups =
            matcher.match_list("agent", &agents, &source.agent, &source.agent_groups).await?;
        source.module_groups =
            matcher.match_list("module", &modules, &source.module, &source.module_groups).await?;
    }
    Ok(())
}
