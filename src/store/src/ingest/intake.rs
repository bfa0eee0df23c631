//! Ingest protection state that data servers share: reports that crashed a server, the rate of new agents,
//! and exceeded limits.

use crate::db::bulk::{Bulk, truncate};
use crate::db::pool::read;
use crate::db::schema_state::until_migrated;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::{AgentId, GlobalSettings};
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;
use std::fmt;

/// How long crashes are stored, in seconds. Matches the retention of processed report keys.
const CRASH_RETENTION_S: i64 = 7 * 86_400;

statements! {
    CRASHES = "SELECT report_key, id_crash, utimestamp FROM treport_crash WHERE utimestamp>=? \
        ORDER BY utimestamp DESC LIMIT 10000";
    EXPIRE_CRASHES = "DELETE FROM treport_crash WHERE utimestamp<?";
    /// A hit lasts about two days at most, so a later expiry is from a clock that was ahead.
    EXPIRE_HITS = "DELETE FROM tlimit_hit WHERE expires-? NOT BETWEEN 0 AND 3*86400";
    /// Row 0 holds no count. Locking it serializes the nodes.
    LOCK_NEW_AGENTS = "INSERT INTO tagent_creation (id_minute, agents) VALUES (0, 0) ON DUPLICATE KEY UPDATE agents=0";
    EXPIRE_NEW_AGENTS = "DELETE FROM tagent_creation WHERE id_minute>0 AND id_minute NOT BETWEEN ? AND ?";
    NEW_AGENTS = "SELECT CAST(COALESCE(SUM(agents), 0) AS UNSIGNED) FROM tagent_creation";
    COUNT_NEW_AGENTS = "INSERT INTO tagent_creation (id_minute, agents) VALUES (?, ?) \
        ON DUPLICATE KEY UPDATE agents=agents+VALUES(agents)";
}

/// Reads the current limit hits.
pub(crate) const LIMIT_HITS: &str = "SELECT id_agent, agent_name, limit_value, expires FROM tlimit_hit WHERE expires-? BETWEEN 0 AND 3*86400 ORDER BY id_agent LIMIT 10000";

const ADD_CRASHES: Bulk = Bulk {
    head: "INSERT IGNORE INTO treport_crash (report_key, id_crash, utimestamp) VALUES ",
    row: "(?,?,?)",
    tail: "",
    idempotent: true,
};
const ADD_HITS: Bulk = Bulk {
    head: "INSERT INTO tlimit_hit (id_agent, agent_name, limit_value, expires) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE agent_name=VALUES(agent_name), limit_value=VALUES(limit_value), expires=VALUES(expires)",
    idempotent: true,
};

#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    vec![ADD_CRASHES.sql(2), ADD_HITS.sql(2)]
}

/// A crash of a data server while it was processing a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportCrash {
    /// The report's key.
    pub report: [u8; 32],
    /// A random id, shared by all reports of the same crash.
    pub id: u64,
    /// When the crash was detected, in Unix seconds.
    pub time: i64,
}

/// A limit on what reports create or store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LimitKind {
    /// `max_new_agents_per_hour`.
    NewAgents,
    /// `max_modules_per_agent`.
    Modules,
    /// The log lines of an agent per hour.
    LogLines,
    /// The number and size of an agent's inventory sections.
    Inventory,
    /// What a report must be like to be stored: it, or a part of it, was invalid or too large.
    Discarded,
}

/// The fixed limits, with the bit that marks their rows in `id_agent`. Their `limit_value` is 0, so that earlier versions
/// take them for limits that have been raised since.
const FIXED_LIMITS: [(LimitKind, u32); 3] =
    [(LimitKind::LogLines, 1 << 31), (LimitKind::Inventory, 1 << 30), (LimitKind::Discarded, 1 << 29)];

/// A record that a report exceeded a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitHit {
    /// The limit that was exceeded.
    pub kind: LimitKind,
    /// The agent; 0 if it does not exist. Of those hits, only the latest of each kind is stored.
    pub agent: AgentId,
    /// The name of the agent.
    pub agent_name: String,
    /// The value of the limit at the time of the hit; 0 for a fixed limit.
    pub limit: u32,
    /// When the hit expires unless another report renews it, in Unix seconds.
    pub until: i64,
}

impl LimitHit {
    /// Returns whether the hit still applies. Raising the limit ends it immediately.
    fn applies(&self, settings: &GlobalSettings) -> bool {
        let current = match self.kind {
            LimitKind::NewAgents => settings.max_new_agents_per_hour,
            LimitKind::Modules => settings.max_modules_per_agent,
            LimitKind::LogLines | LimitKind::Inventory | LimitKind::Discarded => return true,
        };
        current != 0 && current <= self.limit
    }
}

impl fmt::Display for LimitHit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, limit) = (truncate(&self.agent_name, 100), self.limit);
        match self.kind {
            LimitKind::NewAgents => write!(
                f,
                "agent '{name}' was not created, because the limit of {limit} new agents per hour is reached. \
                 Wait, or raise the setting max_new_agents_per_hour"
            ),
            LimitKind::Modules => write!(
                f,
                "agent '{name}' has reached the limit of {limit} modules, so its new modules are ignored. \
                 Delete modules, or raise the setting max_modules_per_agent"
            ),
            LimitKind::LogLines => write!(
                f,
                "agent '{name}' sends more log lines per hour than are stored. Select fewer lines with module_pattern"
            ),
            LimitKind::Inventory => write!(
                f,
                "agent '{name}' sends inventory sections that are too many or too large to store. Its page names them"
            ),
            LimitKind::Discarded => write!(
                f,
                "'{name}' has sent data that was discarded as invalid or too large. The events give the reason"
            ),
        }
    }
}

impl Store {
    /// Returns the recent crashes on all nodes.
    #[boxed]
    pub async fn report_crashes(&self, now: i64) -> Result<Vec<ReportCrash>, StoreError> {
        let rows: Vec<(Vec<u8>, u64, i64)> = read!(self, "reading crashes", |c| {
            Ok(sqlx::query_as(CRASHES).bind(now - CRASH_RETENTION_S).fetch_all(&mut *c).await?)
        })?;
        let crash =
            |(key, id, time): (Vec<u8>, _, _)| Some(ReportCrash { report: key.try_into().ok()?, id, time });
        Ok(rows.into_iter().filter_map(crash).collect())
    }

    /// Stores crashes and limit hits, and deletes expired ones. Idempotent. Does nothing until the tables exist.
    #[boxed]
    pub async fn record_intake(
        &self,
        w: &Writer,
        crashes: &[ReportCrash],
        hits: &[LimitHit],
        now: i64,
    ) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "recording crashes and limit hits", |c| record(c, crashes, hits, now).await)?)
    }

    /// Counts up to `requested` new agents against the cluster's hourly `limit`, and returns how many may be
    /// created.
    #[boxed]
    pub async fn reserve_new_agents(
        &self,
        w: &Writer,
        requested: u32,
        limit: u32,
        now: i64,
    ) -> Result<u32, CommitError> {
        Ok(fenced!(self, w, "counting new agents", |c| reserve(c, requested, limit, now)
            .await
            .map_err(TxAbort::from))?)
    }

    /// Returns the limits that reports currently exceed.
    #[boxed]
    pub async fn limit_hits(&self, now: i64) -> Result<Vec<LimitHit>, StoreError> {
        let rows: Vec<(u32, String, u32, i64)> = read!(self, "reading limit hits", |c| {
            // The console's privilege comes with this migration.
            Ok(until_migrated::<70, _>(sqlx::query_as(LIMIT_HITS).bind(now).fetch_all(c).await)?)
        })?;
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let settings = self.settings().await?;
        let hit = |(key, agent_name, limit, until): (u32, String, u32, i64)| {
            let (kind, agent) = match FIXED_LIMITS.into_iter().find(|(_, bit)| limit == 0 && key & bit != 0) {
                Some((kind, bit)) => (kind, key & !bit),
                None if key == 0 => (LimitKind::NewAgents, 0),
                None => (LimitKind::Modules, key),
            };
            LimitHit { kind, agent: AgentId(agent), agent_name, limit, until }
        };
        Ok(rows.into_iter().map(hit).filter(|hit| hit.applies(&settings)).collect())
    }
}

async fn record(
    c: &mut MySqlConnection,
    crashes: &[ReportCrash],
    hits: &[LimitHit],
    now: i64,
) -> Result<(), TxAbort> {
    sqlx::query(EXPIRE_CRASHES).bind(now - CRASH_RETENTION_S).execute(&mut *c).await?;
    sqlx::query(EXPIRE_HITS).bind(now).execute(&mut *c).await?;
    let bind_crash = |q: &mut crate::db::bulk::Binder, crash: &ReportCrash| {
        q.add(crash.report.as_slice());
        q.add(crash.id);
        q.add(crash.time);
    };
    ADD_CRASHES.run(c, crashes, |_| 64, bind_crash).await?;
    let bind_hit = |q: &mut crate::db::bulk::Binder, hit: &LimitHit| {
        let bit = FIXED_LIMITS.into_iter().find(|(kind, _)| *kind == hit.kind).map_or(0, |(_, bit)| bit);
        q.add(hit.agent.0 | bit);
        q.add(truncate(&hit.agent_name, 255));
        q.add(hit.limit);
        q.add(hit.until);
    };
    Ok(ADD_HITS.run(c, hits, |_| 1_100, bind_hit).await?)
}

async fn reserve(c: &mut MySqlConnection, requested: u32, limit: u32, now: i64) -> Result<u32, sqlx::Error> {
    let minute = now.div_euclid(60);
    sqlx::query(LOCK_NEW_AGENTS).execute(&mut *c).await?;
    sqlx::query(EXPIRE_NEW_AGENTS).bind(minute - 59).bind(minute + 2).execute(&mut *c).await?;
    let created: u64 = sqlx::query_scalar(NEW_AGENTS).fetch_one(&mut *c).await?;
    let granted = requested.min(limit.saturating_sub(u32::try_from(created).unwrap_or(u32::MAX)));
    sqlx::query(COUNT_NEW_AGENTS).bind(minute).bind(granted).execute(&mut *c).await?;
    Ok(granted)
}
