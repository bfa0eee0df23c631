//! Finds the objects of new items by name, with a fixed number of queries.

use super::item::value_of;
use super::{Item, ItemKind, Map, read_headers};
use crate::StoreError;
use crate::db::command::{CommandScope, json_ids};
use crate::db::named_object::invalid;
use crate::db::reference::parse_id_reference;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use elpis_monitor::{SettingValues, normalize_name};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

statements! {
    AGENTS = concat!("SELECT id_agent, id_group, name, alias FROM tagent WHERE ", in_scope!("id_group"));
    GROUPS = concat!("SELECT id_group, name FROM tgroup WHERE ", in_scope!("id_group"));
    MODULES_BY_ID = concat!("SELECT m.id_agent_module, a.id_group, a.id_agent, m.name \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND ", in_scope!("a.id_group"));
    MODULES_OF_AGENTS = concat!("SELECT m.id_agent_module, a.id_group, a.id_agent, m.name \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id JOIN tagent_module m ON m.id_agent=a.id_agent \
        WHERE m.delete_pending=0 AND ", in_scope!("a.id_group"));
}

/// The ID of an object, and that of its group.
type Found = Result<(u32, u32), StoreError>;

/// The objects that the caller may see and that new items may refer to.
#[derive(Default)]
pub(super) struct Candidates {
    /// ID, group, name and alias.
    agents: Vec<(u32, u32, String, String)>,
    /// The positions in `agents` for each normalized name, normalized alias and `id:ID`.
    agent_index: HashMap<String, Vec<usize>>,
    /// ID, group, agent and name.
    modules: Vec<(u32, u32, u32, String)>,
    groups: Vec<(u32, String)>,
    maps: Vec<Map>,
}

/// Selects the one candidate with the name `wanted`, or with the ID in `id:ID`. An exact name takes precedence over an
/// alias and over a name that differs in case, and these over a bare ID.
/// Each candidate is an ID, a group, a name and an alias.
fn select<'a>(
    field: &str,
    wanted: &str,
    candidates: impl Iterator<Item = (u32, u32, &'a str, &'a str)> + Clone,
) -> Found {
    let wanted_id = parse_id_reference(wanted);
    let mut matches: Vec<_> =
        candidates.clone().filter(|one| Some(one.0) == wanted_id || one.2 == wanted).collect();
    if matches.is_empty() {
        let normalized = normalize_name(wanted);
        matches.extend(
            candidates
                .clone()
                .filter(|one| [one.2, one.3].iter().any(|name| normalize_name(name) == normalized)),
        );
    }
    if matches.is_empty() {
        matches.extend(candidates.filter(|one| wanted.parse() == Ok(one.0)));
    }
    match matches[..] {
        [(id, group, ..)] => Ok((id, group)),
        [] => Err(invalid(field, &format!("there is no {field} {wanted:?}"))),
        _ => Err(invalid(field, &format!("several {field}s match {wanted:?}; specify one as id:ID"))),
    }
}

impl Candidates {
    pub(super) async fn read(
        c: &mut MySqlConnection,
        items: &[SettingValues],
    ) -> Result<Candidates, TxAbort> {
        let (scope, mut found) = (CommandScope::current().view, Candidates::default());
        let is_used = |key: &str| items.iter().any(|item| !value_of(item, key).is_empty());
        if is_used("agent") {
            found.agents = sqlx::query_as(AGENTS).bind_scope(&scope).fetch_all(&mut *c).await?;
            for (position, (id, _, name, alias)) in found.agents.iter().enumerate() {
                for key in [format!("id:{id}"), normalize_name(name), normalize_name(alias)] {
                    found.agent_index.entry(key).or_default().push(position);
                }
            }
        }
        if is_used("group") {
            found.groups = sqlx::query_as(GROUPS).bind_scope(&scope).fetch_all(&mut *c).await?;
        }
        if is_used("map") {
            found.maps = read_headers(c, &scope).await?;
        }
        if is_used("module") {
            let (mut ids, mut agents) = (Vec::new(), Vec::new());
            for item in items.iter().filter(|item| !value_of(item, "module").is_empty()) {
                // `to_item` reports the items that are skipped here.
                match value_of(item, "agent") {
                    "" => ids.extend(value_of(item, "module").trim_start_matches("id:").parse::<u32>().ok()),
                    agent => agents.extend(found.agent(agent).ok().map(|(id, _)| id)),
                }
            }
            for (sql, ids) in [(MODULES_BY_ID, ids), (MODULES_OF_AGENTS, agents)] {
                let query = sqlx::query_as(sql).bind(json_ids(ids.into_iter())).bind_scope(&scope);
                let rows: Vec<(u32, u32, u32, String)> = query.fetch_all(&mut *c).await?;
                found.modules.extend(rows);
            }
            found.modules.sort_unstable();
            found.modules.dedup();
        }
        Ok(found)
    }

    fn agent(&self, name: &str) -> Found {
        let id = parse_id_reference(name).or_else(|| name.parse().ok());
        let keys = id.map(|id| format!("id:{id}")).into_iter().chain([normalize_name(name)]);
        let mut positions: Vec<usize> =
            keys.filter_map(|key| self.agent_index.get(&key)).flatten().copied().collect();
        positions.sort_unstable();
        positions.dedup();
        let agents = positions.iter().filter_map(|position| self.agents.get(*position));
        select("agent", name, agents.map(|row| (row.0, row.1, row.2.as_str(), row.3.as_str())))
    }

    fn group(&self, name: &str) -> Found {
        select("group", name, self.groups.iter().map(|row| (row.0, row.0, row.1.as_str(), row.1.as_str())))
    }

    fn module(&self, agent: &str, module: &str) -> Found {
        if agent.is_empty() {
            let id = module.trim_start_matches("id:").parse::<u32>().ok();
            let why = format!(
                "{module:?} does not identify a module; in the console, choose one of the suggestions; \
                 otherwise, give the module's ID, or its name together with an agent"
            );
            let found = self.modules.iter().find(|row| Some(row.0) == id);
            return found.map(|row| (row.0, row.1)).ok_or_else(|| invalid("module", &why));
        }
        let (agent, _) = self.agent(agent)?;
        let modules = self.modules.iter().filter(|row| row.2 == agent);
        select("module", module, modules.map(|row| (row.0, row.1, row.3.as_str(), row.3.as_str())))
    }

    fn map(&self, group: &str, name: &str) -> Found {
        let group = if group.is_empty() { None } else { Some(self.group(group)?.0) };
        let maps = self.maps.iter().filter(|map| group.is_none_or(|id| id == map.group_id.0));
        select("map", name, maps.map(|map| (map.id, map.group_id.0, map.name.as_str(), map.name.as_str())))
    }

    /// Returns the item that `values` describe, without an ID and without its object's names.
    pub(super) fn to_item(
        &self,
        values: &SettingValues,
        default_position: (u16, u16),
    ) -> Result<Item, StoreError> {
        let (kind, get) = (ItemKind::infer(values)?, |key: &'static str| value_of(values, key));
        let (object, group) = match kind {
            ItemKind::Agent => self.agent(get("agent"))?,
            ItemKind::Module => self.module(get("agent"), get("module"))?,
            ItemKind::Group => self.group(get("group"))?,
            ItemKind::Map => self.map(get("group"), get("map"))?,
            ItemKind::Label | ItemKind::Line => (0, 0),
        };
        if kind == ItemKind::Line && get("y2").is_empty() {
            return Err(invalid("y2", "a line needs both coordinates of its end"));
        }
        let mut item = Item { kind, object, group, position: default_position, ..Item::default() };
        item.update(values)?;
        Ok(item)
    }
}
