//! The state of the job that evaluates trap rules: pending traps, alert states, and an outbox of module updates.

use super::list::{decode, select_traps};
use super::{TrapRow, from_json, json_list, to_json};
use crate::db::bulk::{Binder, Bulk};
use crate::db::pool::read;
use crate::db::revision::{ConfigRevision, select_revision};
use crate::db::schema_state::until_migrated;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::trap::{AlertChanges, AlertKey, AlertUpdate, CATCH_ALL_AGENT, TrapAlert, TrapSeverity};
use elpis_monitor::{AgentId, Status};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

statements! {
    /// A flag marks the pending traps, because nodes do not commit them in the order of their IDs.
    PENDING = concat!(select_traps!(), " WHERE t.pending=1 ORDER BY t.id_trap LIMIT ?");
    REVISION_AND_PENDING = concat!(select_revision!(), ", (SELECT 1 FROM ttrap WHERE pending=1 LIMIT 1) IS NOT NULL");
    PENDING_BYTES = "SELECT id_trap, variable_bytes FROM ttrap WHERE pending=1 AND id_trap<=? AND variable_bytes<>''";
    MARK_EVALUATED = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$[0]', alert INT UNSIGNED PATH '$[1]', \
        severity TINYINT UNSIGNED PATH '$[2]')) v STRAIGHT_JOIN ttrap t ON t.id_trap=v.id \
        SET t.pending=0, t.id_alert_snmp=v.alert, t.severity=v.severity";
    ALERT_STATES = "SELECT id_agent, module, state FROM ttrap_alert";
    QUEUED_UPDATES = "SELECT u.id, u.created_ms, u.id_agent, a.name, u.module, u.status, u.text FROM ttrap_update u \
        LEFT JOIN tagent a ON a.id_agent=u.id_agent WHERE u.created_ms>0 ORDER BY u.id LIMIT ?";
    /// A row without a time is a user's request to clear an alert. The job replaces it with an update.
    CLEAR_REQUESTS = "SELECT id, id_agent, module, text FROM ttrap_update WHERE created_ms=0 ORDER BY id LIMIT ?";
    DELETE_UPDATES = "DELETE u FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN ttrap_update u ON u.id=v.id";
}

pub(super) const ALERTS: Bulk = Bulk {
    head: "INSERT INTO ttrap_alert (id_agent, module, is_open, utimestamp, state) VALUES ",
    row: "(?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE is_open=VALUES(is_open), utimestamp=VALUES(utimestamp), state=VALUES(state)",
    idempotent: true,
};

pub(super) const UPDATES: Bulk = Bulk {
    head: "INSERT INTO ttrap_update (created_ms, id_agent, module, status, text) VALUES ",
    row: "(?,?,?,?,?)",
    tail: "",
    idempotent: false,
};

/// The result of evaluating a batch of traps.
#[derive(Debug, Default)]
pub struct EvaluatedTraps {
    /// The ID of each trap, with the rule and severity of the alert that it raised.
    pub traps: Vec<(u64, Option<(u32, TrapSeverity)>)>,
    /// The rule whose alert a trap has cleared, by the ID of the trap.
    pub cleared_rules: HashMap<u64, u32>,
    /// The changes of the alerts.
    pub changes: AlertChanges,
    /// The IDs of the requests to clear an alert that `changes` fulfills.
    pub clear_requests: Vec<u64>,
}

/// An update of an alert's module that no data server has confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedUpdate {
    /// The position in the outbox.
    pub id: u64,
    /// When it was queued, in Unix milliseconds. With the ID, this is unique even after a restore.
    pub created_ms: i64,
    /// The name of the module's agent; `None` = the agent was deleted.
    pub agent_name: Option<String>,
    /// The update.
    pub update: AlertUpdate,
}

async fn record(c: &mut MySqlConnection, evaluated: &EvaluatedTraps, now_ms: i64) -> Result<(), TxAbort> {
    let mut marks: Vec<(u64, u32, u8)> = Vec::with_capacity(evaluated.traps.len());
    for (id, alert) in &evaluated.traps {
        // A rule without a severity marks a trap that has cleared an alert.
        let cleared_rule = evaluated.cleared_rules.get(id).copied().unwrap_or(0);
        marks.push(alert.map_or((*id, cleared_rule, 0), |(rule, severity)| (*id, rule, severity as u8)));
    }
    marks.sort_unstable();
    if !marks.is_empty() {
        sqlx::query(MARK_EVALUATED).bind(to_json(&marks)?).execute(&mut *c).await?;
    }
    if !evaluated.clear_requests.is_empty() {
        let ids = json_list(evaluated.clear_requests.iter().copied());
        sqlx::query(DELETE_UPDATES).bind(ids).execute(&mut *c).await?;
    }
    let mut alerts = Vec::new();
    for (key, alert) in &evaluated.changes.alerts {
        alerts.push((key, alert, to_json(alert)?));
    }
    let bind = |b: &mut Binder, (key, alert, state): &(&AlertKey, &TrapAlert, String)| {
        b.add(key.agent.0);
        b.add(key.module.as_str());
        b.add(alert.is_open);
        b.add(now_ms.div_euclid(1000));
        b.add(state.as_str());
    };
    ALERTS.run(c, &alerts, |(_, _, state)| 2 * state.len(), bind).await?;
    let bind = |b: &mut Binder, update: &AlertUpdate| {
        b.add(now_ms);
        b.add(update.agent.0);
        b.add(update.module.as_str());
        b.add(update.status as u8);
        b.add(update.text.as_str());
    };
    Ok(UPDATES.run(c, &evaluated.changes.updates, |one| one.module.len() + one.text.len() + 50, bind).await?)
}

/// Adds the bytes of their variables to pending traps, which are sorted by ID.
async fn add_bytes(c: &mut MySqlConnection, traps: &mut [TrapRow]) -> Result<(), sqlx::Error> {
    let Some(last) = traps.last().map(|row| row.id) else { return Ok(()) };
    let stored: Vec<(u64, String)> =
        until_migrated::<72, _>(sqlx::query_as(PENDING_BYTES).bind(last).fetch_all(c).await)?;
    for (id, list) in stored {
        // A trap that was committed in the meantime is in the next batch.
        let Ok(position) = traps.binary_search_by_key(&id, |row| row.id) else { continue };
        for (variable, bytes) in
            traps[position].trap.variables.iter_mut().zip(from_json::<Vec<String>>(&list)?)
        {
            variable.bytes = bytes;
        }
    }
    Ok(())
}

type UpdateRow = (u64, i64, u32, Option<String>, String, u8, String);

fn decode_update((id, created_ms, agent, name, module, status, text): UpdateRow) -> QueuedUpdate {
    let status = Status::from_number(status).unwrap_or(Status::Critical);
    let agent_name = if agent == 0 { Some(CATCH_ALL_AGENT.to_owned()) } else { name };
    QueuedUpdate {
        id,
        created_ms,
        agent_name,
        update: AlertUpdate { agent: AgentId(agent), module, status, text },
    }
}

impl Store {
    /// Returns [`Store::config_revision`], and whether traps are pending. A worker polls both, so they share a statement.
    #[boxed]
    pub async fn config_revision_and_pending_traps(&self) -> Result<(ConfigRevision, bool), StoreError> {
        let (audit, tokens, has_traps) = read!(self, "reading the configuration's revision", |c| {
            Ok(sqlx::query_as::<_, (u64, u64, bool)>(REVISION_AND_PENDING).fetch_one(c).await?)
        })?;
        Ok((ConfigRevision((audit, tokens)), has_traps))
    }

    /// Returns the oldest traps whose rules have not been evaluated.
    #[boxed]
    pub async fn pending_traps(&self, limit: u32) -> Result<Vec<TrapRow>, StoreError> {
        read!(self, "reading pending traps", |c| {
            let rows = sqlx::query(PENDING).bind(limit).fetch_all(&mut *c).await?;
            let mut traps = rows.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
            add_bytes(c, &mut traps).await?;
            Ok(traps)
        })
    }

    /// Returns the oldest requests to clear an alert, each with its ID.
    #[boxed]
    pub async fn trap_clear_requests(&self, limit: u32) -> Result<Vec<(u64, AlertUpdate)>, StoreError> {
        read!(self, "reading requests to clear trap alerts", |c| {
            let rows: Vec<(u64, u32, String, String)> =
                sqlx::query_as(CLEAR_REQUESTS).bind(limit).fetch_all(&mut *c).await?;
            let decode = |(id, agent, module, text): (u64, u32, String, String)| {
                (id, AlertUpdate { agent: AgentId(agent), module, status: Status::Normal, text })
            };
            Ok(rows.into_iter().map(decode).collect())
        })
    }

    /// Returns the states of all trap alerts.
    #[boxed]
    pub async fn trap_alerts(&self) -> Result<Vec<(AlertKey, TrapAlert)>, StoreError> {
        read!(self, "reading trap alerts", |c| {
            let rows: Vec<(u32, String, String)> = sqlx::query_as(ALERT_STATES).fetch_all(&mut *c).await?;
            let decode = |(agent, module, state): (u32, String, String)| {
                Ok((AlertKey { agent: AgentId(agent), module }, from_json(&state)?))
            };
            rows.into_iter().map(decode).collect::<Result<Vec<_>, StoreError>>()
        })
    }

    /// Marks traps as evaluated, and stores the changed alerts and queues their updates, in one transaction.
    #[boxed]
    pub async fn record_evaluated_traps(
        &self,
        w: &Writer,
        evaluated: &EvaluatedTraps,
        now_ms: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "storing trap alerts", |c| record(c, evaluated, now_ms).await)?)
    }

    /// Returns the oldest queued updates.
    #[boxed]
    pub async fn queued_trap_updates(&self, limit: u32) -> Result<Vec<QueuedUpdate>, StoreError> {
        read!(self, "reading queued trap alerts", |c| {
            let rows: Vec<UpdateRow> = sqlx::query_as(QUEUED_UPDATES).bind(limit).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().map(decode_update).collect())
        })
    }

    /// Removes delivered updates from the outbox.
    #[boxed]
    pub async fn delete_trap_updates(&self, w: &Writer, ids: &[u64]) -> Result<(), CommitError> {
        let list = json_list(ids.iter().copied());
        Ok(fenced!(self, w, "deleting delivered trap alerts", |c| {
            sqlx::query(DELETE_UPDATES).bind(&list).execute(&mut *c).await?;
            Ok(())
        })?)
    }
}
