//! Deletes the modules of series that an exporter no longer has, so that changing labels do not fill an agent.

use crate::db::changes::write::record_change;
use crate::db::columns::{self, Reader};
use crate::db::command::json_ids;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::monitoring::agents::delete::{MARK_LISTED_DELETED, delete_modules};
use crate::monitoring::modules::commands::{AGENTS, REQUEST_RECOUNT};
use crate::{CommitError, Store, Writer, boxed};
use elpis_monitor::check::metrics::ENDED;
use elpis_monitor::{Agent, AgentId, MissingData, ModuleId, ModuleType, Status, StatusCounts};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;

/// Maximum number of modules in one transaction.
const BATCH_SIZE: u32 = 500;

pub(crate) const RETIRED_BEFORE: &str = "SELECT s.id_agent_module FROM tmodule_state s STRAIGHT_JOIN tagent_module m \
    ON m.id_agent_module=s.id_agent_module WHERE s.status=4 AND s.last_status_change<? \
    AND (INSTR(s.last_error, ?)=1 OR INSTR(s.last_error, ?)=1 OR INSTR(s.last_error, ?)=1) \
    AND m.id_type_module=? AND m.delete_pending=0 LIMIT ?";

statements! {
    WITHOUT_STATUS = "SELECT s.id_agent_module, s.id_agent FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id \
        WHERE s.status=4 AND m.delete_pending=0 AND m.disabled=0 FOR UPDATE /*!80000 OF s */";
}

impl Store {
    /// Deletes ended series before their time, unless they have returned. Housekeeping removes their states, which the data
    /// server may not do.
    #[boxed]
    pub async fn replace_ended_series(
        &self,
        w: &Writer,
        modules: &[ModuleId],
        now: i64,
    ) -> Result<(), CommitError> {
        if modules.is_empty() {
            return Ok(());
        }
        Ok(fenced!(self, w, "replacing ended series", |c| mark_deleted(c, modules, now).await)?)
    }

    /// Deletes series that ended before `cutoff`. Returns whether more may remain.
    pub(crate) async fn delete_retired_series(
        &self,
        w: &Writer,
        cutoff: i64,
        now: i64,
    ) -> Result<bool, CommitError> {
        Ok(fenced!(self, w, "deleting retired series", |c| {
            let [retired, removed, unmet] = ENDED.map(MissingData::label);
            let query =
                sqlx::query_scalar(RETIRED_BEFORE).bind(cutoff).bind(retired).bind(removed).bind(unmet);
            let ids: Vec<u32> =
                query.bind(ModuleType::SERIES.id()).bind(BATCH_SIZE).fetch_all(&mut *c).await?;
            let modules: Vec<ModuleId> = ids.into_iter().map(ModuleId).collect();
            Box::pin(delete_modules(c, &modules, now)).await?;
            Ok(modules.len() == BATCH_SIZE as usize)
        })?)
    }
}

async fn mark_deleted(c: &mut MySqlConnection, modules: &[ModuleId], now: i64) -> Result<(), TxAbort> {
    let ids = json_ids(modules.iter().map(|module| module.0));
    let rows: Vec<(u32, u32)> = sqlx::query_as(WITHOUT_STATUS).bind(ids).fetch_all(&mut *c).await?;
    let mut counts = BTreeMap::<AgentId, StatusCounts>::new();
    for (_, agent) in &rows {
        counts.entry(AgentId(*agent)).or_default().add(Status::NotInit, -1);
    }
    let agent_ids = json_ids(counts.keys().map(|agent| agent.0));
    crate::db::states::write::counts(c, &counts.into_iter().collect::<Vec<_>>()).await?;
    // A series may return before the data server has read this change.
    sqlx::query(REQUEST_RECOUNT).bind(&agent_ids).bind(now).execute(&mut *c).await?;
    let agents = sqlx::query(AGENTS).bind(&agent_ids).fetch_all(&mut *c).await?;
    let agents = agents.iter().map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| agent));
    let agents: Vec<Agent> = agents.collect::<Result<_, _>>()?;
    record_change(c, agents.iter()).await?;
    let ids = json_ids(rows.iter().map(|(module, _)| *module));
    sqlx::query(MARK_LISTED_DELETED).bind(ids).execute(&mut *c).await?;
    Ok(())
}
