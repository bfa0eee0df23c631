//! Selects the modules of a report.

use crate::db::command::json_ids;
use crate::db::pool::{read, run};
use crate::db::scoped::scoped_reads;
use crate::monitoring::alerts::subtree;
use crate::monitoring::queries;
use crate::{AgentRow, ModuleRow, ScopedStore, Store, StoreError, TaggedModules, boxed};
use elpis_monitor::alert::{Scope, name_list};
use elpis_monitor::{Agent, AgentId, GroupId, ModuleId};
use futures_util::TryStreamExt;
use std::collections::HashMap;

/// Maximum number of modules in a report.
const MAX_MODULES: usize = 10_000;

pub(super) const MODULE_NAMES: &str = "SELECT m.id_agent_module, m.id_agent, m.name FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
    STRAIGHT_JOIN tagent_module m ON m.id_agent=v.id WHERE m.delete_pending=0";

/// The conditions that a module must meet. An empty one matches everything.
#[derive(Clone, Debug, Default)]
pub struct ModuleSelection {
    /// One agent as [`Store::resolve_agent`] accepts it, or patterns as in a downtime.
    pub agents: String,
    /// `id:` followed by a module's ID, or patterns as in a downtime.
    pub modules: String,
    /// A group, which includes its subgroups.
    pub group: Option<GroupId>,
}

/// Modules with their agents. Both have been checked against the caller's scope.
#[derive(Clone, Debug, Default)]
pub struct SelectedModules {
    /// The modules, sorted by agent alias and name.
    pub modules: Vec<ModuleRow>,
    /// The agents of these modules.
    pub agents: HashMap<AgentId, Agent>,
}

fn by_id(rows: Vec<AgentRow>) -> HashMap<AgentId, Agent> {
    rows.into_iter().map(|row| (row.agent.id, row.agent)).collect()
}

impl Store {
    /// Returns those of these agents that exist.
    #[boxed]
    pub async fn agent_settings_by_id(
        &self,
        ids: &[AgentId],
        now: i64,
    ) -> Result<HashMap<AgentId, Agent>, StoreError> {
        if ids.is_empty() {
            return Ok(HashMap::new());
        }
        let mut rows: Vec<AgentRow> = read!(self, "reading agents", |c| {
            let query = sqlx::query(queries::AGENTS_BY_IDS).bind(json_ids(ids.iter().map(|id| id.0)));
            let rows = query.fetch_all(&mut *c).await?;
            queries::rows::agents(c, &rows, now).await
        })?;
        rows.retain(|row| self.scope().contains(row.agent.group.0));
        Ok(by_id(rows))
    }

    /// Returns the agents that meet the conditions of a [`ModuleSelection`], and these conditions as a scope.
    #[boxed]
    pub async fn select_agents(
        &self,
        key: &str,
        group: Option<GroupId>,
        now: i64,
    ) -> Result<(HashMap<AgentId, Agent>, Scope), StoreError> {
        let mut scope = Scope::default();
        let is_list = key.is_empty() || name_list::has_tags(key);
        let named = if is_list { None } else { self.resolve_agent(key, now).await? };
        let mut rows = match named {
            Some(row) => vec![row],
            None => {
                scope.agents = key.to_owned();
                self.agents(now).await?
            }
        };
        if let Some(group) = group {
            scope.groups = read!(self, "reading subgroups", |c| Ok(subtree(c, group.0).await?))?;
        }
        rows.retain(|row| scope.covers_agent(&row.agent));
        Ok((by_id(rows), scope))
    }

    /// Returns the selected modules.
    ///
    /// # Errors
    /// If there are too many.
    #[boxed]
    pub async fn select_modules(
        &self,
        selection: &ModuleSelection,
        now: i64,
    ) -> Result<SelectedModules, StoreError> {
        let id = selection.modules.strip_prefix("id:").and_then(|id| id.parse().ok()).map(ModuleId);
        let agent_key = match (selection.agents.as_str(), id) {
            ("", Some(id)) => match self.module(id).await? {
                Some(row) => format!("id:{}", row.module.agent),
                None => return Ok(SelectedModules::default()),
            },
            (key, _) => key.to_owned(),
        };
        let (agents, scope) = self.select_agents(&agent_key, selection.group, now).await?;
        let scope = Scope { modules: selection.modules.clone(), ..scope };
        let mut conn = self.acquire().await?;
        let ids: Vec<ModuleId> = run!(conn, "selecting modules", |c| {
            let tagged = TaggedModules::read_if(scope.needs_module_tags(), c, self.scope()).await?;
            let list = serde_json::Value::from_iter(agents.keys().map(|agent| agent.0)).to_string();
            let mut rows = sqlx::query_as::<_, (u32, u32, String)>(MODULE_NAMES).bind(list).fetch(c);
            let mut ids = Vec::new();
            while let Some((module, agent, name)) = rows.try_next().await? {
                let is_selected = match id {
                    Some(id) => id.0 == module,
                    None => agents
                        .get(&AgentId(agent))
                        .is_some_and(|agent| scope.covers(agent, tagged.get(ModuleId(module), &name))),
                };
                ids.extend(is_selected.then_some(ModuleId(module)));
            }
            Ok(ids)
        })?;
        drop(conn);
        if ids.len() > MAX_MODULES {
            return Err(StoreError::invalid(format!(
                "{} modules match, but a report can have at most {MAX_MODULES}; select a group, an agent or a module name",
                ids.len()
            )));
        }
        let mut modules = self.modules_by_id(&ids).await?;
        modules.sort_by_cached_key(|row| {
            (row.agent_alias.to_lowercase(), row.module.agent, row.module.name.to_lowercase())
        });
        Ok(SelectedModules { modules, agents })
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        agent_settings_by_id(ids: &[AgentId], now: i64) -> Result<HashMap<AgentId, Agent>, StoreError>;
        select_agents(key: &str, group: Option<GroupId>, now: i64) -> Result<(HashMap<AgentId, Agent>, Scope), StoreError>;
        select_modules(selection: &ModuleSelection, now: i64) -> Result<SelectedModules, StoreError>;
    }
}
