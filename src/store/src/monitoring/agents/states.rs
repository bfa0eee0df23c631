//! Reads what the statuses of all agents depend on.
//!
//! A status depends on the time, so it is not stored. Scanning the agents and their stored counts separately takes
//! half as long as joining them.

use crate::db::packed::{Fields, Packed, packed, unpack};
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::{Agent, AgentId, GroupId, StatusCounts};
use sqlx::mysql::MySqlConnection;

/// The fields of an [`AgentState`]; the parameter is the time. With `EXISTS`, MariaDB may choose to read all modules.
macro_rules! agent_state_columns {
    () => {
        "a.id_agent, a.id_group, a.`interval`, a.last_contact, a.disabled, a.quiet, \
         IF(a.last_contact=0 OR a.last_contact+2*a.`interval`>=?, 0, COALESCE((SELECT 1 FROM tagent_module m \
         FORCE INDEX (agent_name) WHERE m.id_agent=a.id_agent AND m.delete_pending=0 AND m.disabled=0 \
         AND m.prediction_module=0 AND m.id_type_module NOT IN (21, 22, 23, 80, 100) LIMIT 1), 0))"
    };
}
pub(super) use agent_state_columns;

macro_rules! count_columns {
    () => {
        packed!("id_agent, normal_count, critical_count, warning_count, unknown_count, notinit_count")
    };
}

statements! {
    STATES = concat!("SELECT ", packed!(agent_state_columns!()), " FROM tagent a");
    COUNTS = concat!("SELECT ", count_columns!(), " FROM tagent_count");
    COUNTS_BY_ID = concat!("SELECT ", count_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_count n ON n.id_agent=v.id");
}

/// An agent without its texts.
#[derive(Clone, Copy)]
pub(crate) struct AgentState {
    pub(crate) id: AgentId,
    pub(crate) group: GroupId,
    interval_s: u32,
    last_contact: i64,
    pub(crate) is_disabled: bool,
    pub(crate) is_muted: bool,
    /// Whether the agent is overdue and has synchronous modules.
    pub(crate) is_awaited: bool,
}

impl AgentState {
    pub(super) fn read(row: &mut Fields<'_>) -> Option<AgentState> {
        Some(AgentState {
            id: AgentId(row.number()?),
            group: GroupId(row.number()?),
            interval_s: row.number()?,
            last_contact: row.signed()?,
            is_disabled: row.flag()?,
            is_muted: row.flag()?,
            is_awaited: row.flag()?,
        })
    }

    /// Returns an agent whose other fields have their defaults.
    pub(crate) fn to_agent(self) -> Agent {
        Agent {
            id: self.id,
            group: self.group,
            interval_s: self.interval_s,
            last_contact: self.last_contact,
            disabled: self.is_disabled,
            quiet: self.is_muted,
            ..Agent::default()
        }
    }
}

/// The stored counts of modules by agent.
pub(crate) struct ModuleCounts(foldhash::HashMap<u32, [i32; 5]>);

impl ModuleCounts {
    /// Reads the counts of all agents, or of those in a JSON list.
    pub(crate) async fn read(c: &mut MySqlConnection, ids: Option<&str>) -> Result<ModuleCounts, StoreError> {
        let rows: Packed = match ids {
            Some(ids) => sqlx::query_as(COUNTS_BY_ID).bind(ids).fetch_one(c).await?,
            None => sqlx::query_as(COUNTS).fetch_one(c).await?,
        };
        let mut counts = ModuleCounts(foldhash::HashMap::default());
        counts.0.reserve(rows.0 as usize);
        unpack(&rows, |row| {
            let agent = row.number()?;
            counts
                .0
                .insert(agent, [row.number()?, row.number()?, row.number()?, row.number()?, row.number()?]);
            Some(())
        })?;
        Ok(counts)
    }

    /// Returns an agent's counts, given its number of modules with fired alerts.
    pub(crate) fn of(&self, agent: AgentId, fired: i64) -> StatusCounts {
        let [normal, critical, warning, unknown, not_init] =
            self.0.get(&agent.0).copied().unwrap_or_default().map(i64::from);
        StatusCounts { normal, critical, warning, unknown, not_init, fired }
    }
}

impl Store {
    /// Returns the enabled agents in the scope. `now` is cluster time.
    #[boxed]
    pub(crate) async fn enabled_agent_states(&self, now: i64) -> Result<Vec<AgentState>, StoreError> {
        let rows: Packed = read!(self, "reading agents", |c| {
            Ok(sqlx::query_as(STATES).bind(now).fetch_one(&mut *c).await?)
        })?;
        let mut agents = Vec::new();
        unpack(&rows, |row| {
            let agent = AgentState::read(row)?;
            // In SQL, testing a scope of many groups would take longer than the scan.
            if !agent.is_disabled && self.scope().contains(agent.group.0) {
                agents.push(agent);
            }
            Some(())
        })?;
        Ok(agents)
    }
}
