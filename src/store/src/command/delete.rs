//! Commands that delete modules and agents. They disappear from the console immediately; their stored samples
//! expire with the retention period.

use super::{Act, Applied, Command, Touched, tell};
use crate::StoreError;
use crate::batch::{Stop, write};
use crate::columns::{self, Reader};
use crate::create::{COUNT_ROW, LOCK, schedule};
use crate::statements::statements;
use elpis_monitor::{AgentId, Counts, ModuleId, Status};
use sqlx::mysql::MySqlConnection;

statements! {
    MODULE_STATE = "SELECT status FROM tmodule_state WHERE id_agent_module=? FOR UPDATE";
    AGENT_STATES = "SELECT id_agent_module FROM tmodule_state WHERE id_agent=? ORDER BY id_agent_module FOR UPDATE";
    MODULE_AGENT = "SELECT id_agent, disabled, id_module, name FROM tagent_module WHERE id_agent_module=? \
        AND delete_pending=0";
    AGENT_CHECKS = "SELECT id_agent_module FROM tagent_module WHERE id_agent=? AND id_module=2 AND delete_pending=0 \
        ORDER BY id_agent_module";
    DOUBT = "UPDATE tagent SET update_module_count=? WHERE id_agent=?";
    PENDING = "UPDATE tagent_module SET delete_pending=1, disabled=1, name=CONCAT('deleted ', id_agent_module) \
        WHERE id_agent_module=? AND delete_pending=0";
    ALL_PENDING = "UPDATE tagent_module SET delete_pending=1, disabled=1, name=CONCAT('deleted ', id_agent_module) \
        WHERE id_agent=? AND delete_pending=0";
    DROP_STATE = "DELETE FROM tmodule_state WHERE id_agent_module=?";
    DROP_STATES = "DELETE FROM tmodule_state WHERE id_agent=?";
    DROP_CONTACTS = "DELETE FROM tagent_contact WHERE id_agent=?";
    DROP_COUNTS = "DELETE FROM tagent_count WHERE id_agent=?";
    DROP_AGENT = "DELETE FROM tagent WHERE id_agent=?";
}

/// A module that exists and is not pending deletion.
pub(super) struct Standing {
    pub(super) agent: AgentId,
    pub(super) disabled: bool,
    /// The server kind, as stored in `tagent_module.id_module`.
    pub(super) kind: u16,
    pub(super) name: String,
}

pub(super) async fn standing(c: &mut MySqlConnection, module: ModuleId) -> Result<Standing, Stop> {
    let row: Option<(u32, u8, u16, String)> =
        sqlx::query_as(MODULE_AGENT).bind(module.0).fetch_optional(&mut *c).await?;
    let (agent, disabled, kind, name) =
        row.ok_or_else(|| StoreError::NotFound(format!("module {module}")))?;
    Ok(Standing { agent: AgentId(agent), disabled: disabled != 0, kind, name })
}

/// Locks the agent's row, records a change for the services, and returns the agent's alias.
pub(super) async fn touch(c: &mut MySqlConnection, agent: AgentId) -> Result<String, Stop> {
    let row = sqlx::query(LOCK).bind(agent.0).fetch_optional(&mut *c).await?;
    let row = row.ok_or_else(|| StoreError::NotFound(format!("agent {agent}")))?;
    let (agent, _) = columns::agent(&mut Reader::new(&row))?;
    tell(c, std::iter::once(&agent)).await?;
    Ok(agent.alias)
}

/// Deletes a module.
#[derive(Clone, Copy, Debug)]
pub struct DeleteModule(pub ModuleId);

impl Command for DeleteModule {
    type Done = ();
    const DOING: &'static str = "deleting a module";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let module = self.0;
        let Standing { agent, disabled, kind, name } = standing(c, module).await?;
        let status: Option<u8> =
            sqlx::query_scalar(MODULE_STATE).bind(module.0).fetch_optional(&mut *c).await?;
        if let Some(status) = status.and_then(Status::from_number) {
            sqlx::query(DROP_STATE).bind(module.0).execute(&mut *c).await?;
            if !disabled {
                let mut counts = Counts::default();
                counts.add(status, -1);
                write::counts(c, &[(agent, counts)]).await?;
            }
        }
        // The data server may commit one more change to the module within the next second, so the purge job
        // recounts this agent's modules.
        sqlx::query(DOUBT).bind(now).bind(agent.0).execute(&mut *c).await?;
        let alias = touch(c, agent).await?;
        let gone = sqlx::query(PENDING).bind(module.0).execute(&mut *c).await?;
        if gone.rows_affected() == 0 {
            return Err(StoreError::NotFound(format!("module {module}")).into());
        }
        if kind == 2 {
            schedule(c, &[(module, now, 0)]).await?;
        }
        Ok(Applied::one((), Touched::new(Act::Deleted, "module", module.0, &name).of(&alias)))
    }
}

/// Deletes an agent with its modules.
#[derive(Clone, Copy, Debug)]
pub struct DeleteAgent(pub AgentId);

impl Command for DeleteAgent {
    type Done = ();
    const DOING: &'static str = "deleting an agent";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let agent = self.0;
        // Lock in the same order as every other writer: states, contacts, counters, agent, modules.
        sqlx::query(AGENT_STATES).bind(agent.0).fetch_all(&mut *c).await?;
        sqlx::query(DROP_STATES).bind(agent.0).execute(&mut *c).await?;
        sqlx::query(DROP_CONTACTS).bind(agent.0).execute(&mut *c).await?;
        sqlx::query(COUNT_ROW).bind(agent.0).execute(&mut *c).await?;
        sqlx::query(DROP_COUNTS).bind(agent.0).execute(&mut *c).await?;
        let alias = touch(c, agent).await?;
        let checks: Vec<u32> = sqlx::query_scalar(AGENT_CHECKS).bind(agent.0).fetch_all(&mut *c).await?;
        let ends: Vec<_> = checks.into_iter().map(|id| (ModuleId(id), now, 0)).collect();
        sqlx::query(ALL_PENDING).bind(agent.0).execute(&mut *c).await?;
        sqlx::query(DROP_AGENT).bind(agent.0).execute(&mut *c).await?;
        schedule(c, &ends).await?;
        Ok(Applied::one((), Touched::new(Act::Deleted, "agent", agent.0, &alias)))
    }
}
