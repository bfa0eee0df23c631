//! What an import stores about agents besides their settings.

use crate::StoreError;
use crate::db::bulk::{Binder, Bulk, truncate};
use crate::db::changes::write::record_change;
use crate::db::command::{Applied, Command, SettingsUpdate, json_ids};
use crate::db::entity::Entity;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::commands::update_agents;
use crate::monitoring::agents::create::{agents_by_name, name_key};
use async_trait::async_trait;
use elpis_monitor::{AgentId, AgentInfo, ModuleId, SettingValues};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;

pub(crate) const ENTITY: Entity =
    Entity { statements: by_role! { Console: STATEMENTS, ADD_INFO; }, ..Entity::EMPTY };

statements! {
    SET_VERSIONS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', os TEXT PATH '$[1]', av TEXT PATH '$[2]')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id SET a.os_version=v.os, a.agent_version=v.av \
        WHERE a.os_version='' AND a.agent_version=''";
}

const ADD_INFO: Bulk = Bulk {
    head: "INSERT IGNORE INTO tagent_info (id_agent, info) VALUES ",
    row: "(?,?)",
    tail: "",
    idempotent: true,
};

/// What an agent last reported to another system.
#[derive(Clone, Debug, Deserialize)]
pub struct ReportedValues {
    name: String,
    /// The settings `address` and `interval`.
    settings: SettingValues,
    other_addresses: Vec<String>,
    os_version: String,
    agent_version: String,
}

/// Stores values as if the agents had reported them, so that reports replace them. It changes neither an agent that has
/// reported to Elpis, nor what an operator has set.
#[derive(Clone, Debug)]
pub struct SeedReportedValues(pub Vec<ReportedValues>);

#[async_trait]
impl Command for SeedReportedValues {
    type Output = ();
    const DESCRIPTION: &'static str = "importing agents";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let names: Vec<&str> = self.0.iter().map(|one| one.name.as_str()).collect();
        let agents = agents_by_name(c, &names).await?;
        let ids = json_ids(agents.values().map(|agent| agent.id.0));
        let overrides = crate::db::agent_overrides::load_by_ids(c, &ids).await?;
        let (mut updates, mut versions, mut infos) = (Vec::new(), Vec::new(), Vec::new());
        for reported in &self.0 {
            let agent = agents.get(name_key(&reported.name));
            let agent = agent.ok_or_else(|| StoreError::NotFound(format!("agent {}", reported.name)))?;
            if agent.last_remote_contact > 0 {
                continue;
            }
            let mut values = reported.settings.clone();
            values.retain(|name, _| match name.as_str() {
                "address" => agent.address.is_empty(),
                name => !overrides.get(&agent.id).is_some_and(|own| own.is_pinned(ModuleId(0), name)),
            });
            let clear_overrides = values.keys().cloned().collect();
            updates.push(SettingsUpdate { clear_overrides, ..SettingsUpdate::new(agent.id, values) });
            versions.push(json!([
                agent.id.0,
                truncate(&reported.os_version, 255),
                truncate(&reported.agent_version, 255)
            ]));
            if !reported.other_addresses.is_empty() {
                let info = AgentInfo { addresses: reported.other_addresses.clone(), ..AgentInfo::default() };
                infos.push((agent.id.0, json!(info).to_string()));
            }
        }
        let affected = update_agents(c, &updates, now).await?;
        sqlx::query(SET_VERSIONS).bind(Value::Array(versions).to_string()).execute(&mut *c).await?;
        let bind = |q: &mut Binder, (agent, info): &(u32, String)| {
            q.add(*agent);
            q.add(info.as_str());
        };
        ADD_INFO.run(c, &infos, |(_, info)| info.len() + 16, bind).await?;
        record_change(c, agents.values()).await?;
        Ok(Applied { output: (), affected })
    }
}

/// Sets `safe_mode` or `cascade_module` of agents that do not have that setting yet. Each entry has the names of the agent,
/// the setting and the module.
#[derive(Clone, Debug)]
pub struct FillModuleReferences(pub Vec<(String, String, String)>);

#[async_trait]
impl Command for FillModuleReferences {
    type Output = ();
    const DESCRIPTION: &'static str = "importing agents";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let names: Vec<&str> = self.0.iter().map(|(name, ..)| name.as_str()).collect();
        let agents = agents_by_name(c, &names).await?;
        let ids = json_ids(agents.values().map(|agent| agent.id.0));
        let overrides = crate::db::agent_overrides::load_by_ids(c, &ids).await?;
        let mut values = BTreeMap::<AgentId, SettingValues>::new();
        for (name, setting, module) in &self.0 {
            let id =
                agents.get(name_key(name)).ok_or_else(|| StoreError::NotFound(format!("agent {name}")))?.id;
            let own = overrides
                .get(&id)
                .map(|own| if setting == "safe_mode" { &own.safe_mode } else { &own.cascade_module });
            if own.is_none_or(String::is_empty) {
                values.entry(id).or_default().insert(setting.clone(), module.clone());
            }
        }
        let updates: Vec<_> =
            values.into_iter().map(|(id, values)| SettingsUpdate::new(id, values)).collect();
        Ok(Applied { output: (), affected: update_agents(c, &updates, now).await? })
    }
}
