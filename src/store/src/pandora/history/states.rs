//! Sets the state of modules that Elpis has not measured yet. Their data servers adopt it with the change record.

use super::marks::{self, ImportMark};
use crate::db::statements::statements;
use crate::db::states::write::{counts, states};
use crate::db::transaction::{TxAbort, fenced};
use crate::monitoring::availability::StatusHistoryChanges;
use crate::monitoring::modules::commands::REQUEST_RECOUNT;
use crate::{CommitError, Store, Writer, boxed};
use elpis_monitor::{AgentId, ModuleId, ModuleState, Status, StatusCounts};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;

statements! {
    LOCK_UNMEASURED = "SELECT s.id_agent_module, s.id_agent, s.status, m.disabled FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]')) v STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0 AND s.sample_utimestamp<v.t \
        AND (s.last_execution_try=0 OR s.last_error=?) FOR UPDATE /*!80000 OF s */";
    RELOAD = "INSERT INTO tchange (shard, kind, id, utimestamp) SELECT a.shard, 1, a.id_agent, UNIX_TIMESTAMP() \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id";
}

impl Store {
    /// Saves marks, and those states that are newer than the stored one and replace none of Elpis's own.
    #[boxed]
    pub async fn import_states(
        &self,
        w: &Writer,
        new: &BTreeMap<ModuleId, ModuleState>,
        marks: &[(ModuleId, ImportMark)],
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "importing module states", |c| write(c, new, marks, now).await)?)
    }
}

async fn write(
    c: &mut MySqlConnection,
    new: &BTreeMap<ModuleId, ModuleState>,
    marks: &[(ModuleId, ImportMark)],
    now: i64,
) -> Result<(), TxAbort> {
    marks::save(c, marks).await?;
    let list = json!(Vec::from_iter(new.iter().map(|(id, state)| (id.0, state.timestamp)))).to_string();
    let locked: Vec<(u32, u32, u8, bool)> =
        sqlx::query_as(LOCK_UNMEASURED).bind(list).bind(ModuleState::IMPORTED).fetch_all(&mut *c).await?;
    let (mut rows, mut history) = (Vec::new(), StatusHistoryChanges::default());
    let mut deltas: BTreeMap<AgentId, StatusCounts> = BTreeMap::new();
    for (module, agent, before, is_disabled) in locked {
        let (module, agent) = (ModuleId(module), AgentId(agent));
        let (state, delta) = (&new[&module], deltas.entry(agent).or_default());
        if !is_disabled {
            delta.merge(StatusCounts::change(
                Status::from_number(before).unwrap_or(Status::Unknown),
                state.status,
            ));
        }
        // The history must end in this status, because later samples record only changes.
        history.set_status(module, state.timestamp.max(state.last_status_change), state.status);
        rows.push((module, agent, state));
    }
    let agents = Value::from_iter(deltas.keys().map(|agent| agent.0)).to_string();
    states(c, &rows).await?;
    history.write(c).await?;
    counts(c, &Vec::from_iter(deltas)).await?;
    // A data server may still commit a change from the previous status.
    sqlx::query(REQUEST_RECOUNT).bind(&agents).bind(now).execute(&mut *c).await?;
    sqlx::query(RELOAD).bind(&agents).execute(c).await?;
    Ok(())
}
