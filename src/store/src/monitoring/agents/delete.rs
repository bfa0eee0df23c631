//! Commands that delete modules and agents. They disappear from the console immediately; their stored samples
//! expire with the retention period.

use crate::StoreError;
use crate::admin::credentials::usage::forget_checks;
use crate::db::audit::values;
use crate::db::changes::write::{record_change, schedule};
use crate::db::columns::{self, Reader};
use crate::db::command::{
    Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets, agent_scope, json_ids,
};
use crate::db::entity::Cascade;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::create::{COUNT_ROW, LOCK};
use crate::monitoring::modules::commands::{AGENTS, REQUEST_RECOUNT, STATES};
use async_trait::async_trait;
use elpis_monitor::{Agent, AgentId, ModuleId, ModuleType, Status, StatusCounts};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap};

statements! {
    MODULE_ROWS = "SELECT m.id_agent_module, m.id_agent, m.disabled, m.id_module FROM JSON_TABLE(?, '$[*]' \
        COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0";
    AGENT_STATES = "SELECT id_agent_module FROM tmodule_state WHERE id_agent=? ORDER BY id_agent_module FOR UPDATE";
    MODULE_AGENT = "SELECT m.id_agent, m.id_module, m.id_type_module, m.name, a.id_group FROM tagent_module m \
        LEFT JOIN tagent a ON a.id_agent=m.id_agent WHERE m.id_agent_module=? AND m.delete_pending=0";
    AGENT_MODULES = "SELECT id_agent_module FROM tagent_module WHERE id_agent=? AND delete_pending=0";
    AGENT_CHECKS = "SELECT id_agent_module FROM tagent_module WHERE id_agent=? AND id_module=2 AND delete_pending=0 \
        ORDER BY id_agent_module";
    MARK_LISTED_DELETED = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id \
        SET m.delete_pending=1, m.disabled=1, m.name=CONCAT('deleted ', m.id_agent_module) WHERE m.delete_pending=0";
    MARK_MODULES_DELETED = "UPDATE tagent_module SET delete_pending=1, disabled=1, name=CONCAT('deleted ', id_agent_module) \
        WHERE id_agent=? AND delete_pending=0";
    DELETE_LISTED_STATES = "DELETE s FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id";
    DELETE_STATES = "DELETE FROM tmodule_state WHERE id_agent=?";
    DELETE_CONTACTS = "DELETE FROM tagent_contact WHERE id_agent=?";
    DELETE_COUNTS = "DELETE FROM tagent_count WHERE id_agent=?";
    DELETE_AGENT = "DELETE FROM tagent WHERE id_agent=?";
}

/// A module that exists and is not pending deletion.
pub(crate) struct ExistingModule {
    pub(crate) agent: AgentId,
    /// The server kind, as stored in `tagent_module.id_module`.
    pub(crate) kind: u16,
    pub(crate) name: String,
    pub(crate) is_push: bool,
}

/// Reads a module that the caller may change.
pub(crate) async fn existing_module(
    c: &mut MySqlConnection,
    module: ModuleId,
) -> Result<ExistingModule, TxAbort> {
    let row: Option<(u32, u16, u16, String, Option<u32>)> =
        sqlx::query_as(MODULE_AGENT).bind(module.0).fetch_optional(&mut *c).await?;
    let not_found = || StoreError::NotFound(format!("module {module}"));
    let (agent, kind, module_type, name, group) = row.ok_or_else(not_found)?;
    CommandScope::current().require(group.unwrap_or(0), not_found)?;
    let is_push =
        module_type == ModuleType::PUSH.id() && kind == u16::from(crate::ServerKind::Network.number());
    Ok(ExistingModule { agent: AgentId(agent), kind, name, is_push })
}

/// Locks the agent's row, records a change for the services, and returns the agent's alias.
pub(crate) async fn touch_agent(c: &mut MySqlConnection, agent: AgentId) -> Result<String, TxAbort> {
    let row = sqlx::query(LOCK).bind(agent.0).fetch_optional(&mut *c).await?;
    let row = row.ok_or_else(|| StoreError::NotFound(format!("agent {agent}")))?;
    let (agent, _) = columns::agent(&mut Reader::new(&row))?;
    record_change(c, std::iter::once(&agent)).await?;
    Ok(agent.alias)
}

/// Deletes those of the modules that exist, and returns their agents.
pub(crate) async fn delete_modules(
    c: &mut MySqlConnection,
    modules: &[ModuleId],
    now: i64,
) -> Result<Vec<Agent>, TxAbort> {
    if modules.is_empty() {
        return Ok(Vec::new());
    }
    let ids = json_ids(modules.iter().map(|module| module.0));
    let states: Vec<(u32, u8)> = sqlx::query_as(STATES).bind(&ids).fetch_all(&mut *c).await?;
    let states: HashMap<u32, u8> = states.into_iter().collect();
    let rows: Vec<(u32, u32, u8, u16)> = sqlx::query_as(MODULE_ROWS).bind(&ids).fetch_all(&mut *c).await?;
    let mut counts = BTreeMap::<AgentId, StatusCounts>::new();
    for (module, agent, disabled, _) in &rows {
        if let Some(status) =
            states.get(module).copied().and_then(Status::from_number).filter(|_| *disabled == 0)
        {
            counts.entry(AgentId(*agent)).or_default().add(status, -1);
        }
    }
    sqlx::query(DELETE_LISTED_STATES).bind(&ids).execute(&mut *c).await?;
    crate::db::states::write::counts(c, &counts.into_iter().collect::<Vec<_>>()).await?;
    // The data server may commit one more change to a module within the next second, so the purge job recounts these
    // agents' modules.
    let agent_ids = json_ids(rows.iter().map(|(_, agent, ..)| *agent));
    sqlx::query(REQUEST_RECOUNT).bind(&agent_ids).bind(now).execute(&mut *c).await?;
    let agents = sqlx::query(AGENTS).bind(&agent_ids).fetch_all(&mut *c).await?;
    let agents = agents.iter().map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| agent));
    let agents: Vec<Agent> = agents.collect::<Result<_, _>>()?;
    record_change(c, agents.iter()).await?;
    sqlx::query(MARK_LISTED_DELETED).bind(&ids).execute(&mut *c).await?;
    let checks: Vec<u32> = rows.iter().filter(|(.., kind)| *kind == 2).map(|(module, ..)| *module).collect();
    schedule(c, &checks.iter().map(|id| (ModuleId(*id), now, 0)).collect::<Vec<_>>()).await?;
    forget_checks(c, &checks).await?;
    crate::admin::plugins::usage::forget_checks(c, &checks).await?;
    Ok(agents)
}

/// Fails if one of the modules is calculated from groups that are not the caller's.
async fn require_deletable(c: &mut MySqlConnection, modules: &[ModuleId]) -> Result<(), TxAbort> {
    crate::monitoring::alerts::compound::scope::require_modules(c, modules).await?;
    Box::pin(crate::monitoring::derived::require_visible_inputs(c, modules)).await
}

/// Deletes a module.
#[derive(Clone, Copy, Debug)]
pub struct DeleteModule(pub ModuleId);

#[async_trait]
impl Command for DeleteModule {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a module";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let module = self.0;
        let name = existing_module(c, module).await?.name;
        require_deletable(c, &[module]).await?;
        let values = values::of_modules(c, &[module.0]).await?.remove(&module.0).unwrap_or_default();
        let agent = delete_modules(c, &[module], now).await?.pop();
        let alias = agent.ok_or_else(|| StoreError::NotFound(format!("module {module}")))?.alias;
        Ok(Applied::single(
            (),
            AuditChange::new(AuditAction::Deleted, "module", module.0, &name)
                .with_agent(&alias)
                .with_values(values),
        ))
    }
}

/// Deletes an agent with its modules.
#[derive(Clone, Copy, Debug)]
pub struct DeleteAgent(pub AgentId);

#[async_trait]
impl Command for DeleteAgent {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting an agent";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let agent = self.0;
        agent_scope::require_ids(c, &[agent]).await?;
        if CommandScope::current().is_limited() {
            let modules: Vec<u32> =
                sqlx::query_scalar(AGENT_MODULES).bind(agent.0).fetch_all(&mut *c).await?;
            require_deletable(c, &modules.into_iter().map(ModuleId).collect::<Vec<_>>()).await?;
        }
        // Lock in the same order as every other writer: states, contacts, counters, agent, modules.
        sqlx::query(AGENT_STATES).bind(agent.0).fetch_all(&mut *c).await?;
        sqlx::query(DELETE_STATES).bind(agent.0).execute(&mut *c).await?;
        sqlx::query(DELETE_CONTACTS).bind(agent.0).execute(&mut *c).await?;
        crate::monitoring::agent_contacts::delete_agent(c, agent).await?;
        sqlx::query(COUNT_ROW).bind(agent.0).execute(&mut *c).await?;
        sqlx::query(DELETE_COUNTS).bind(agent.0).execute(&mut *c).await?;
        let alias = touch_agent(c, agent).await?;
        let name = super::commands::lock_agent(c, agent).await?.name;
        let checks: Vec<u32> = sqlx::query_scalar(AGENT_CHECKS).bind(agent.0).fetch_all(&mut *c).await?;
        let values = values::of_agents(c, &[agent.0]).await?.remove(&agent.0).unwrap_or_default();
        forget_checks(c, &checks).await?;
        crate::admin::plugins::usage::forget_checks(c, &checks).await?;
        let schedule_ends: Vec<_> = checks.into_iter().map(|id| (ModuleId(id), now, 0)).collect();
        sqlx::query(MARK_MODULES_DELETED).bind(agent.0).execute(&mut *c).await?;
        agent_scope::copy_groups_to_identities(c, &[agent]).await?;
        sqlx::query(DELETE_AGENT).bind(agent.0).execute(&mut *c).await?;
        schedule(c, &schedule_ends).await?;
        // The identity remains, so that the name stays protected. The purge job deletes logs and inventory.
        Cascade::AgentDeleted { id: agent, name: &name, now }.run(c).await?;
        Ok(Applied::single(
            (),
            AuditChange::new(AuditAction::Deleted, "agent", agent.0, &alias).with_values(values),
        ))
    }
}
