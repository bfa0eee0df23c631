//! Agent overrides: the settings that operators make beyond the agent's row. The table was added in schema 4;
//! see [`crate::agent_info`] for how a missing table is handled.

use crate::agent_info::is_older;
use crate::bulk::{Binder, Bulk};
use crate::columns::Reader;
use crate::load::{KEYS, fill, list};
use crate::pool::run;
use crate::statements::statements;
use crate::{Store, StoreError};
use elpis_monitor::{AgentId, AgentOwn};
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

const LOAD: &str = "SELECT o.id_agent, o.own FROM tagent a JOIN tagent_own o ON o.id_agent=a.id_agent WHERE ";
const WRITE: Bulk = Bulk {
    head: "INSERT INTO tagent_own (id_agent, own) VALUES ",
    row: "(?,?)",
    tail: " ON DUPLICATE KEY UPDATE own=VALUES(own)",
    repeatable: true,
};

statements! {
    OF = "SELECT o.id_agent, o.own FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_own o ON o.id_agent=v.id";
    ALL = "SELECT id_agent, own FROM tagent_own";
}

#[cfg(feature = "testdb")]
pub(crate) fn texts_of_load() -> Vec<String> {
    vec![list(LOAD, "a.shard", KEYS)]
}
#[cfg(feature = "testdb")]
pub(crate) fn texts_of_operators() -> Vec<String> {
    vec![WRITE.text(2)]
}

fn read(rows: &[sqlx::mysql::MySqlRow]) -> Result<HashMap<AgentId, AgentOwn>, sqlx::Error> {
    let read = |row: &sqlx::mysql::MySqlRow| {
        let mut r = Reader::new(row);
        let (agent, own) = (AgentId(r.take()?), r.take::<String>()?);
        Ok((agent, serde_json::from_str(&own).unwrap_or_default()))
    };
    rows.iter().map(read).collect()
}

fn or_none(
    rows: Result<Vec<sqlx::mysql::MySqlRow>, sqlx::Error>,
) -> Result<HashMap<AgentId, AgentOwn>, sqlx::Error> {
    match rows {
        Err(error) if is_older(&error) => Ok(HashMap::new()),
        rows => read(&rows?),
    }
}

/// Loads the overrides of agents selected by shard or id.
pub(crate) async fn load(
    c: &mut MySqlConnection,
    column: &'static str,
    keys: &[u32],
) -> Result<HashMap<AgentId, AgentOwn>, sqlx::Error> {
    let mut query = sqlx::query(AssertSqlSafe(list(LOAD, column, KEYS)));
    for key in fill(keys, KEYS) {
        query = query.bind(*key);
    }
    or_none(query.fetch_all(&mut *c).await)
}

/// Loads the overrides of the agents in a JSON list of ids.
pub(crate) async fn of(
    c: &mut MySqlConnection,
    ids: &str,
) -> Result<HashMap<AgentId, AgentOwn>, sqlx::Error> {
    or_none(sqlx::query(OF).bind(ids).fetch_all(&mut *c).await)
}

/// Writes changed overrides. The caller must hold the locks on the agent rows.
pub(crate) async fn write(c: &mut MySqlConnection, rows: &[(AgentId, AgentOwn)]) -> Result<(), StoreError> {
    let rows: Vec<(u32, String)> =
        rows.iter().map(|(agent, own)| (agent.0, serde_json::to_string(own).unwrap_or_default())).collect();
    let bind = |q: &mut Binder, (agent, own): &(u32, String)| {
        q.add(*agent);
        q.add(own.as_str());
    };
    WRITE.run(c, &rows, |(_, own)| own.len() + 16, bind).await.map_err(|error| {
        if !is_older(&error) {
            return error.into();
        }
        let why = "this setting cannot be saved while the cluster is being updated; try again when all nodes run \
         the new version";
        StoreError::Invalid(why.to_owned())
    })
}

impl Store {
    /// Returns the overrides of all agents.
    pub async fn owns(&self) -> Result<HashMap<AgentId, AgentOwn>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading agents", |c| Ok(or_none(sqlx::query(ALL).fetch_all(&mut *c).await)?))
    }

    /// Returns the overrides of one agent.
    pub async fn agent_own(&self, agent: AgentId) -> Result<AgentOwn, StoreError> {
        let mut conn = self.acquire().await?;
        let ids = format!("[{agent}]");
        let mut found = run!(conn, "reading an agent", |c| Ok(of(c, &ids).await?))?;
        Ok(found.remove(&agent).unwrap_or_default())
    }
}
