//! Loads the data that the owner of a shard needs. It is read from the primary, after the previous owner has
//! been fenced.

use crate::db::bulk::{KEYS_PER_QUERY, in_list_sql, pad_keys};
use crate::db::columns::{self, Reader, agent_columns, module_columns, state_columns};
#[cfg(feature = "testdb")]
use crate::db::global_settings::SETTINGS;
use crate::db::pool::run;
use crate::{LastSamples, LoadedAgent, ServerKind, Store, StoreError, boxed};
use elpis_monitor::{AgentId, AgentInfo, AgentOverrides};
use futures_util::TryStreamExt;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Row};
use std::collections::{BTreeMap, HashMap, HashSet};

const AGENTS: &str = concat!("SELECT ", agent_columns!(), " FROM tagent a WHERE ");
const CONTACTS: &str = "SELECT c.id_agent, c.server_type, c.seen FROM tagent a \
    JOIN tagent_contact c ON c.id_agent=a.id_agent WHERE c.server_type IN (1, 2, 11, 12) AND ";
const MODULES: &str = concat!(
    "SELECT ",
    module_columns!(),
    ", ",
    state_columns!(),
    " FROM tagent a JOIN tagent_module m ON m.id_agent=a.id_agent \
     LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
     LEFT JOIN tagent_data_inc i ON i.id_agent_module=m.id_agent_module \
     WHERE m.id_module IN (1, 2) AND m.delete_pending=0 AND "
);
const RECORDED_REPORTS: &str = "SELECT report_key, utimestamp FROM treport_done WHERE report_key IN (";

/// Returns this file's SQL texts, for the tests that prepare them.
#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    let mut sql_texts = vec![SETTINGS.to_owned()];
    for column in ["a.shard", "a.id_agent"] {
        sql_texts.extend([AGENTS, CONTACTS, MODULES].map(|head| in_list_sql(head, column, KEYS_PER_QUERY)));
    }
    sql_texts
}

/// Returns the SQL texts that are needed only for agent reports.
#[cfg(feature = "testdb")]
pub(crate) fn report_statements() -> Vec<String> {
    let mut sql_texts = vec![in_list_sql(RECORDED_REPORTS, "", 32)];
    sql_texts.push(super::ordinals::texts_sql());
    sql_texts.extend(crate::ingest::late_samples::sql_texts());
    sql_texts.extend(crate::monitoring::agents::info::sql_texts());
    sql_texts.extend(crate::db::agent_overrides::load_statements());
    sql_texts
}

impl Store {
    /// Loads all agents of these shards with their modules, using one query per table for every 256 shards.
    /// Disabled agents and modules are included and marked as disabled.
    #[boxed]
    pub async fn load_shards(&self, shards: &[u16]) -> Result<Vec<LoadedAgent>, StoreError> {
        let keys: Vec<u32> = shards.iter().map(|s| u32::from(*s)).collect();
        self.load("a.shard", &keys).await
    }

    /// Loads these agents. An agent that is missing from the result has been deleted.
    #[boxed]
    pub async fn load_agents(&self, ids: &[AgentId]) -> Result<Vec<LoadedAgent>, StoreError> {
        let keys: Vec<u32> = ids.iter().map(|id| id.0).collect();
        self.load("a.id_agent", &keys).await
    }

    async fn load(&self, column: &'static str, keys: &[u32]) -> Result<Vec<LoadedAgent>, StoreError> {
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        keys.dedup();
        let mut loaded = Vec::new();
        let mut conn = self.acquire().await?;
        for chunk in keys.chunks(KEYS_PER_QUERY) {
            loaded.extend(run!(conn, "loading agents", |c| load_chunk(c, column, chunk).await)?);
        }
        Ok(loaded)
    }

    /// Returns those of the report keys that are already recorded.
    #[boxed]
    pub async fn recorded_reports(&self, keys: &[[u8; 32]]) -> Result<HashSet<[u8; 32]>, StoreError> {
        Ok(self.recorded_report_times(keys).await?.into_keys().collect())
    }

    /// Like [`Store::recorded_reports`], with the time (Unix seconds) recorded for each key.
    #[boxed]
    pub async fn recorded_report_times(
        &self,
        keys: &[[u8; 32]],
    ) -> Result<HashMap<[u8; 32], i64>, StoreError> {
        let mut recorded = HashMap::new();
        if keys.is_empty() {
            return Ok(recorded);
        }
        let mut conn = self.acquire().await?;
        for chunk in keys.chunks(KEYS_PER_QUERY) {
            let padded = chunk.len().next_power_of_two();
            let rows: Vec<(Vec<u8>, i64)> = run!(conn, "reading recorded reports", |c| {
                let mut query = sqlx::query_as(AssertSqlSafe(in_list_sql(RECORDED_REPORTS, "", padded)));
                for key in pad_keys(chunk, padded) {
                    query = query.bind(key.as_slice());
                }
                Ok(query.fetch_all(&mut *c).await?)
            })?;
            let key = |(key, at): (Vec<u8>, i64)| Some((<[u8; 32]>::try_from(key.as_slice()).ok()?, at));
            recorded.extend(rows.into_iter().filter_map(key));
        }
        Ok(recorded)
    }
}

async fn load_chunk(
    c: &mut MySqlConnection,
    column: &'static str,
    keys: &[u32],
) -> Result<Vec<LoadedAgent>, StoreError> {
    let mut query = sqlx::query(AssertSqlSafe(in_list_sql(AGENTS, column, KEYS_PER_QUERY)));
    for key in pad_keys(keys, KEYS_PER_QUERY) {
        query = query.bind(*key);
    }
    let mut agents = BTreeMap::new();
    for row in query.fetch_all(&mut *c).await? {
        let (agent, next_position) = columns::agent(&mut Reader::new(&row))?;
        let (modules, last_samples, info, overrides) =
            (Vec::new(), LastSamples::default(), AgentInfo::default(), AgentOverrides::default());
        let (alerts, credentials, pinned_nodes) = Default::default();
        let loaded = LoadedAgent {
            agent,
            modules,
            last_samples,
            next_position,
            info,
            overrides,
            alerts,
            credentials,
            pinned_nodes,
            has_pin_fallback: false,
            site: String::new(),
        };
        agents.insert(loaded.agent.id, loaded);
    }
    for (agent, info) in crate::monitoring::agents::info::load(c, column, keys).await? {
        if let Some(agent) = agents.get_mut(&agent) {
            agent.info = info;
        }
    }
    for (agent, alerts) in crate::monitoring::alerts::load(c, column, keys).await? {
        if let Some(agent) = agents.get_mut(&agent) {
            agent.alerts = alerts;
        }
    }
    let mut query = sqlx::query(AssertSqlSafe(in_list_sql(CONTACTS, column, KEYS_PER_QUERY)));
    for key in pad_keys(keys, KEYS_PER_QUERY) {
        query = query.bind(*key);
    }
    for row in query.fetch_all(&mut *c).await? {
        if let Some(agent) = agents.get_mut(&AgentId(row.try_get(0)?)) {
            agent.last_samples.load_row(row.try_get(1)?, row.try_get(2)?);
        }
    }
    let mut query = sqlx::query(AssertSqlSafe(in_list_sql(MODULES, column, KEYS_PER_QUERY)));
    for key in pad_keys(keys, KEYS_PER_QUERY) {
        query = query.bind(*key);
    }
    // Stream the rows, because a row in the driver's representation is larger than the module.
    let mut rows = query.fetch(&mut *c);
    while let Some(row) = rows.try_next().await? {
        let mut reader = Reader::new(&row);
        let module = columns::module(&mut reader)?;
        // An agent that was created between the queries is picked up through the change feed.
        if let Some(agent) = agents.get_mut(&module.agent) {
            let (kind, position) = (ServerKind::of(&module), module.position);
            let (last_samples, stored) =
                (agent.last_samples.get(kind, position), agent.last_samples.stored_value(kind, position));
            let state = columns::state(&mut reader, &module, last_samples, stored)?;
            agent.modules.push((module, state));
        }
    }
    drop(rows);
    // Pins are read after the modules, so that a new check is never loaded without a pin that was committed with it.
    for (agent, overrides) in crate::db::agent_overrides::load(c, column, keys).await? {
        if let Some(agent) = agents.get_mut(&agent) {
            agent.agent.tags = overrides.tags.clone();
            agent.overrides = overrides;
        }
    }
    let mut agents: Vec<LoadedAgent> = agents.into_values().collect();
    let modules = agents.iter_mut().flat_map(|agent| &mut agent.modules).map(|(module, _)| module);
    let checks = modules.filter(|module| module.is_check()).collect();
    crate::db::encryption::modules::decrypt_modules(c, checks).await?;
    for agent in &mut agents {
        agent.modules.shrink_to_fit();
        agent.modules.sort_by_key(|(module, _)| module.id);
    }
    crate::admin::credentials::load_for_agents(c, &mut agents).await?;
    crate::admin::pinning::load_for_agents(c, &mut agents).await?;
    Ok(agents)
}
