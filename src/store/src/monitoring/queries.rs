//! Queries for the console pages, the API and the CLI.

use crate::db::columns::{self, Reader};
use crate::db::command::json_ids;
use crate::db::encryption::codec::Codec;
use crate::db::encryption::columns::GROUP_PASSWORD;
use crate::db::like::glob_pattern;
use crate::db::pool::read;
use crate::db::reference::parse_id_reference;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::tags;
use crate::{Group, Scope, Secret, Store, StoreError, boxed};
use elpis_monitor::tags::{TagCondition, Tags};
use elpis_monitor::{Agent, AgentId, GroupId, Module, ModuleId, ModuleState, RollupStatus, StatusCounts};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of rows that one query returns.
pub(crate) const MAX_ROWS: u32 = 100_000;

macro_rules! shown_agent {
    () => {
        concat!(
            $crate::db::columns::agent_columns!(),
            ", COALESCE(g.name, ''), COALESCE(n.normal_count, 0), COALESCE(n.critical_count, 0), \
             COALESCE(n.warning_count, 0), COALESCE(n.unknown_count, 0), COALESCE(n.notinit_count, 0), \
             EXISTS (SELECT 1 FROM tagent_module m WHERE m.id_agent=a.id_agent \
             AND m.delete_pending=0 AND m.disabled=0 AND m.prediction_module=0 AND m.id_type_module NOT IN (21, 22, 23, 80, 100)), \
             EXISTS (SELECT 1 FROM tagent_contact c WHERE c.id_agent=a.id_agent AND c.server_type=1 AND c.utimestamp>0)"
        )
    };
}
/// The rows whose column is in a JSON list of IDs. The list comes first, because with outdated statistics the optimiser
/// would scan the table and parse the list for every row.
macro_rules! listed {
    ($table_on_column:literal) => {
        concat!(
            "JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) j STRAIGHT_JOIN ",
            $table_on_column,
            "=j.id"
        )
    };
}
macro_rules! agent_select {
    () => {
        agent_select!("tagent a")
    };
    ($agents:expr) => {
        concat!(
            "SELECT ",
            shown_agent!(),
            " FROM ",
            $agents,
            " LEFT JOIN tgroup g ON g.id_group=a.id_group LEFT JOIN tagent_count n ON n.id_agent=a.id_agent "
        )
    };
}
/// Restricts fired alerts to those that need attention: the problem is neither acknowledged nor muted.
macro_rules! fired {
    () => {
        "JOIN talert_templates t ON t.id=w.id_alert_template AND t.disabled=0 \
         JOIN tagent_module m ON m.id_agent_module=w.id_agent_module AND m.disabled=0 AND m.quiet=0 AND m.delete_pending=0 \
         JOIN tagent a ON a.id_agent=w.id_agent AND a.disabled=0 AND a.quiet=0 \
         LEFT JOIN tgroup g ON g.id_group=a.id_group LEFT JOIN tproblem p ON p.id_agent_module=w.id_agent_module \
         WHERE w.internal_counter>0 AND w.times_fired>0 AND w.standby=0 AND COALESCE(g.disabled, 0)=0 AND p.id_agent_module IS NULL"
    };
}
macro_rules! module_select {
    () => {
        module_select!("tagent_module m")
    };
    ($modules:expr) => {
        concat!(
            "SELECT ",
            $crate::db::columns::module_columns!(),
            ", CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 1, 4)), 16, 10) AS SIGNED), \
             CAST(CONV(HEX(SUBSTRING(c.seen, m.position * 8 + 5, 4)), 16, 10) AS SIGNED), \
             SUBSTRING(v.seen, m.position * 12 + 1, 12), COALESCE(c.running_by, ''), a.name, a.alias, a.id_group, \
             a.`interval`, a.disabled, ",
            $crate::db::columns::state_columns!(),
            " FROM ",
            $modules,
            " JOIN tagent a ON a.id_agent=m.id_agent \
             LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
             LEFT JOIN tagent_data_inc i ON i.id_agent_module=m.id_agent_module \
             LEFT JOIN tagent_contact c ON c.id_agent=m.id_agent AND c.server_type=m.id_module \
             LEFT JOIN tagent_contact v ON v.id_agent=m.id_agent AND v.server_type=m.id_module+10 "
        )
    };
}

statements! {
    AGENTS = concat!(agent_select!(), "WHERE ", in_scope!("a.id_group"), " ORDER BY a.alias, a.id_agent LIMIT ?");
    SORTED_AGENTS = concat!("SELECT id_agent FROM tagent WHERE ", in_scope!("id_group"), " ORDER BY alias, id_agent");
    AGENTS_BY_IDS = concat!(agent_select!(listed!("tagent a ON a.id_agent")), "ORDER BY a.alias, a.id_agent");
    AGENT_BY_NAME = concat!(agent_select!(), "WHERE a.name=? AND ", in_scope!("a.id_group"));
    AGENTS_BY_ALIAS = concat!(agent_select!(), "WHERE a.alias=? AND ", in_scope!("a.id_group"), " ORDER BY a.name LIMIT 5");
    AGENT_NAMES = concat!("SELECT id_agent, name, alias FROM tagent WHERE ", in_scope!("id_group"));
    AGENTS_BY_ADDRESS = "SELECT address, alias FROM tagent WHERE FIND_IN_SET(address, ?)>0 LIMIT 100";
    AGENT_BY_ID = concat!(agent_select!(), "WHERE a.id_agent=? AND ", in_scope!("a.id_group"));
    AGENT_MODULES = concat!(module_select!(), "WHERE m.id_agent=? AND m.delete_pending=0 AND (?=0 OR m.id_module=?) AND ",
        in_scope!("a.id_group"), " ORDER BY m.name LIMIT ? OFFSET ?");
    COMPOUND_MODULES = concat!(module_select!(), "WHERE m.delete_pending=0 \
        AND m.id_agent_module IN (SELECT id_agent_module FROM talert_compound)");
    MODULE = concat!(module_select!(), "WHERE m.id_agent_module=? AND m.delete_pending=0 AND ", in_scope!("a.id_group"));
    FAILING_BEFORE_UNKNOWN = "SELECT s.id_agent, m.name, s.known_status FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent=v.id JOIN tagent_module m ON m.id_agent_module=s.id_agent_module \
        WHERE s.status=3 AND s.known_status IN (1, 2) AND m.delete_pending=0 AND m.disabled=0 \
        ORDER BY s.known_status, m.name LIMIT 500";
    FIND_MODULES = concat!("SELECT m.id_agent_module, m.name, a.alias FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND (?='' OR m.name COLLATE utf8mb4_unicode_520_ci LIKE ?) \
        AND (?='' OR a.name LIKE ? OR a.alias COLLATE utf8mb4_bin LIKE ? OR a.id_agent=?) AND (?=0 OR m.id_module=?) AND ",
        in_scope!("a.id_group"), " ORDER BY a.alias, a.id_agent, m.name LIMIT 10001");
    MASKED_MODULE_NAMES = concat!("SELECT a.name, m.name FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND m.name LIKE '%…%' AND ", in_scope!("a.id_group"));
    /// It compares checksums, because the server does not index such long names, and would compare each with every module.
    MODULE_NAMES_AMONG = concat!("SELECT DISTINCT m.name FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND CRC32(LOWER(m.name)) IN (SELECT CRC32(LOWER(v.name)) FROM JSON_TABLE(?, '$[*]' \
        COLUMNS (name TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PATH '$')) v) AND ", in_scope!("a.id_group"));
    FIND_AGENTS = concat!("SELECT id_agent, alias FROM tagent WHERE (?='' OR name LIKE ? OR alias COLLATE utf8mb4_bin LIKE ? OR id_agent=?) \
        AND ", in_scope!("id_group"), " ORDER BY alias LIMIT 10001");
    FIRED_AGENTS = concat!("SELECT w.id_agent, COUNT(DISTINCT w.id_agent_module) FROM talert_template_modules w ", fired!(),
        " AND ", in_scope!("a.id_group"), " GROUP BY w.id_agent LIMIT 100000");
    FIRED_BY_AGENT_IDS = concat!("SELECT w.id_agent, COUNT(DISTINCT w.id_agent_module) FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN talert_template_modules w ON w.id_agent=v.id ", fired!(), " GROUP BY w.id_agent");
    FIRED_MODULES = concat!("SELECT DISTINCT w.id_agent_module FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN talert_template_modules w ON w.id_agent_module=v.id ", fired!());
    GROUPS = concat!("SELECT id_group, name, parent, password, disabled FROM tgroup WHERE ", in_scope!("id_group"),
        " ORDER BY name");
    OPERATING_SYSTEMS = "SELECT id_os, name FROM tconfig_os ORDER BY id_os";
}

pub(crate) use {listed, module_select};

pub(crate) mod rows;
pub use rows::*;

/// Reads one module with its state.
pub(crate) async fn module_row(
    c: &mut MySqlConnection,
    id: ModuleId,
) -> Result<Option<ModuleRow>, StoreError> {
    module_row_in(c, &Scope::All, &Scope::All, id).await
}

async fn module_row_in(
    c: &mut MySqlConnection,
    scope: &Scope,
    editable: &Scope,
    id: ModuleId,
) -> Result<Option<ModuleRow>, StoreError> {
    let row = sqlx::query(MODULE).bind(id.0).bind_scope(scope).fetch_optional(&mut *c).await?;
    Ok(rows::modules(c, &Vec::from_iter(row), editable).await?.pop())
}

impl Store {
    /// Returns agents sorted by alias. `now` (server time) determines which agents have stopped reporting.
    #[boxed]
    pub async fn agents(&self, now: i64) -> Result<Vec<AgentRow>, StoreError> {
        read!(self, "reading agents", |c| {
            let rows = sqlx::query(AGENTS).bind_scope(self.scope()).bind(MAX_ROWS).fetch_all(&mut *c).await?;
            rows::agents(c, &rows, now).await
        })
    }

    /// Returns a page of the [agents](Store::agents) that meet a condition, and the number of all that do.
    #[boxed]
    pub async fn agent_page(
        &self,
        condition: &TagCondition,
        limit: Option<u32>,
        offset: u32,
        now: i64,
    ) -> Result<(Vec<AgentRow>, u64), StoreError> {
        let limit = limit.unwrap_or(MAX_ROWS).min(MAX_ROWS);
        read!(self, "reading agents", |c| {
            let mut ids: Vec<u32> =
                sqlx::query_scalar(SORTED_AGENTS).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            if !condition.is_empty() {
                let (tags, none) = (tags::of_all_agents(c, self.scope()).await?, Tags::default());
                ids.retain(|id| condition.matches_agent(tags.get(&AgentId(*id)).unwrap_or(&none)));
            }
            let page = json_ids(ids.iter().copied().skip(offset as usize).take(limit as usize));
            let rows = sqlx::query(AGENTS_BY_IDS).bind(page).fetch_all(&mut *c).await?;
            Ok((rows::agents(c, &rows, now).await?, ids.len() as u64))
        })
    }

    /// Finds an agent as [`Store::resolve_agent`] does, and falls back to treating `key` as a bare id.
    #[boxed]
    pub async fn agent(&self, key: &str, now: i64) -> Result<Option<AgentRow>, StoreError> {
        match (self.resolve_agent(key, now).await?, key.parse::<u32>()) {
            (None, Ok(id)) => self.resolve_agent(&format!("id:{id}"), now).await,
            (found, _) => Ok(found),
        }
    }

    /// Finds an agent by `id:` followed by its id, otherwise by name, and otherwise by alias if the alias is
    /// unique.
    #[boxed]
    pub async fn resolve_agent(&self, key: &str, now: i64) -> Result<Option<AgentRow>, StoreError> {
        let rows: Vec<AgentRow> = read!(self, "reading an agent", |c| {
            let mut rows = match key.strip_prefix("id:").map(str::parse::<u32>) {
                Some(Ok(id)) => {
                    sqlx::query(AGENT_BY_ID).bind(id).bind_scope(self.scope()).fetch_all(&mut *c).await?
                }
                _ => sqlx::query(AGENT_BY_NAME).bind(key).bind_scope(self.scope()).fetch_all(&mut *c).await?,
            };
            if rows.is_empty() && !key.starts_with("id:") {
                rows = sqlx::query(AGENTS_BY_ALIAS)
                    .bind(key)
                    .bind_scope(self.scope())
                    .fetch_all(&mut *c)
                    .await?;
            }
            rows::agents(c, &rows, now).await
        })?;
        if rows.len() > 1 {
            let names: Vec<&str> = rows.iter().map(|row| row.agent.name.as_str()).collect();
            let text = format!(
                "several agents have the alias {key:?}; use one of these names: {}",
                names.join(", ")
            );
            return Err(StoreError::invalid(text));
        }
        Ok(rows.into_iter().next())
    }

    /// Returns the id, name and alias of every agent.
    #[boxed]
    pub async fn agent_names(&self) -> Result<Vec<(AgentId, String, String)>, StoreError> {
        read!(self, "reading agent names", |c| {
            let rows: Vec<(u32, String, String)> =
                sqlx::query_as(AGENT_NAMES).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().map(|(id, name, alias)| (AgentId(id), name, alias)).collect())
        })
    }

    /// Returns the aliases of the agents with these main addresses, keyed by address.
    #[boxed]
    pub async fn aliases_by_address(
        &self,
        addresses: &[&str],
    ) -> Result<HashMap<String, String>, StoreError> {
        read!(self, "reading agents by address", |c| {
            let list = addresses.join(",");
            let rows: Vec<(String, String)> =
                sqlx::query_as(AGENTS_BY_ADDRESS).bind(list).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().collect())
        })
    }

    /// Returns the id, name and agent alias of the modules whose names match. More than 10,000 results mean
    /// that the list is truncated.
    #[boxed]
    pub async fn find_modules(
        &self,
        filter: &ModulePattern,
    ) -> Result<Vec<(ModuleId, String, String)>, StoreError> {
        let (name, agent) = (glob_pattern(&filter.name), glob_pattern(&filter.agent));
        let kind = filter.kind.map_or(0, crate::ServerKind::number);
        read!(self, "searching for modules", |c| {
            let query =
                sqlx::query_as(FIND_MODULES).bind(&name).bind(&name).bind(&agent).bind(&agent).bind(&agent);
            let query = query.bind(parse_id_reference(&filter.agent));
            let rows: Vec<(u32, String, String)> =
                query.bind(kind).bind(kind).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().map(|(id, name, agent)| (ModuleId(id), name, agent)).collect())
        })
    }

    /// Returns the agent's name and the name of each module whose name omits something, such as a secret.
    #[boxed]
    pub async fn masked_module_names(&self) -> Result<Vec<(String, String)>, StoreError> {
        read!(self, "searching for modules", |c| {
            let query = sqlx::query_as::<_, (String, String)>(MASKED_MODULE_NAMES);
            Ok(query.bind_scope(self.scope()).fetch_all(&mut *c).await?)
        })
    }

    /// Returns the names of modules that are among these, ignoring case. It may return a few others too.
    #[boxed]
    pub async fn module_names_among(&self, names: &[String]) -> Result<Vec<String>, StoreError> {
        let names = serde_json::Value::from(names).to_string();
        read!(self, "searching for modules", |c| {
            let query = sqlx::query_as::<_, (String,)>(MODULE_NAMES_AMONG).bind(&names);
            let rows = query.bind_scope(self.scope()).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().map(|(name,)| name).collect())
        })
    }

    /// Returns the id and alias of the agents whose names match.
    #[boxed]
    pub async fn find_agents(&self, name: &str) -> Result<Vec<(AgentId, String)>, StoreError> {
        let (id, name) = (parse_id_reference(name), glob_pattern(name));
        read!(self, "searching for agents", |c| {
            let query = sqlx::query_as(FIND_AGENTS)
                .bind(&name)
                .bind(&name)
                .bind(&name)
                .bind(id)
                .bind_scope(self.scope());
            let rows: Vec<(u32, String)> = query.fetch_all(&mut *c).await?;
            Ok(rows.into_iter().map(|(id, alias)| (AgentId(id), alias)).collect())
        })
    }

    /// Returns modules with their states, sorted by agent and name.
    #[boxed]
    pub async fn modules(&self, f: &ModuleFilter) -> Result<Vec<ModuleRow>, StoreError> {
        let Some(agent) = f.agent else { return Box::pin(self.modules_of_all_agents(f)).await };
        let kind = f.kind.map_or(0, crate::ServerKind::number);
        read!(self, "reading modules", |c| {
            let query = sqlx::query(AGENT_MODULES)
                .bind(agent.0)
                .bind(kind)
                .bind(kind)
                .bind_scope(self.scope())
                .bind(f.limit.min(MAX_ROWS))
                .bind(f.offset);
            let rows = query.fetch_all(&mut *c).await?;
            rows::modules(c, &rows, self.editable()).await
        })
    }

    /// Returns the modules of all compound alerts.
    #[boxed]
    pub async fn compound_modules(&self) -> Result<Vec<ModuleRow>, StoreError> {
        read!(self, "reading modules", |c| {
            let rows = sqlx::query(COMPOUND_MODULES).fetch_all(&mut *c).await?;
            rows::modules(c, &rows, self.editable()).await
        })
    }

    /// Returns one module with its state.
    #[boxed]
    pub async fn module(&self, id: ModuleId) -> Result<Option<ModuleRow>, StoreError> {
        read!(self, "reading a module", |c| module_row_in(c, self.scope(), self.editable(), id).await)
    }

    /// Returns all groups, sorted by name. A group whose parent is outside the scope appears to have none.
    #[boxed]
    pub async fn groups(&self) -> Result<Vec<Group>, StoreError> {
        read!(self, "reading groups", |c| {
            let rows: Vec<(u32, String, u32, String, u8)> =
                sqlx::query_as(GROUPS).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            let (mut groups, mut codec) = (Vec::new(), Codec::default());
            for (id, name, parent, password, disabled) in rows {
                let password =
                    Secret::new(codec.decrypt(c, &GROUP_PASSWORD, &id.to_string(), password).await?);
                groups.push(Group {
                    id: GroupId(id),
                    name,
                    parent: GroupId(if self.scope().contains(parent) { parent } else { 0 }),
                    password,
                    disabled: disabled != 0,
                });
            }
            Ok(groups)
        })
    }

    /// Returns the id and name of each operating system.
    #[boxed]
    pub async fn operating_systems(&self) -> Result<Vec<(u16, String)>, StoreError> {
        read!(self, "reading operating systems", |c| Ok(sqlx::query_as(OPERATING_SYSTEMS)
            .fetch_all(&mut *c)
            .await?))
    }
}
