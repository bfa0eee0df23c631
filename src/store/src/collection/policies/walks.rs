//! Schedules the walks of SNMP tables, and stores their results.

use super::state::PlannedAgent;
use crate::admin::{credentials, pinning};
use crate::db::bulk::{Binder, Bulk};
use crate::db::pool::run;
use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, Scope, Store, StoreError, Writer};
use elpis_agent_protocol::sha256_hex;
use elpis_monitor::format::ellipsize;
use elpis_monitor::{AgentId, Check, GroupId, ModuleType};
use elpis_templates::{Table, TableRow, Walk};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Seconds between two routine walks of a table.
const WALK_INTERVAL_S: i64 = 300;
/// Seconds between two searches for failing checks. A check fails one interval before it becomes unknown, so this delay
/// and [`MIN_WALK_GAP_S`] leave time to retire a check that runs every minute.
const FAILURE_POLL_INTERVAL_S: i64 = 15;
/// Minimum seconds between a walk and an early one, which protects a device with flapping ports.
const MIN_WALK_GAP_S: i64 = 30;
/// Seconds after which a table is walked again if it was never read, or if its early walk has failed.
const FIRST_RETRY_S: i64 = 60;
const MAX_ERROR_CHARS: usize = 900;

/// Expands to a table `v` of agents and keys, joined with their rows `w`.
macro_rules! walks {
    () => {
        "JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', k BIGINT UNSIGNED PATH '$[1]')) v \
         STRAIGHT_JOIN tpolicy_walk w ON w.id_agent=v.id AND w.walk_key=v.k"
    };
}

statements! {
    READ_WALKS = concat!("SELECT w.id_agent, w.walk_key, w.table_rows FROM ", walks!());
    /// The SNMP checks that are critical, or that fail and are not unknown yet, on agents with tables.
    FAILING_CHECKS = "SELECT s.id_agent, s.id_agent_module FROM (SELECT DISTINCT id_agent FROM tpolicy_walk) w \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent=w.id_agent STRAIGHT_JOIN tagent_module m \
        ON m.id_agent_module=s.id_agent_module WHERE (s.status=1 OR s.status<>3 AND s.last_error<>'') \
        AND m.disabled=0 AND m.snmp_oid<>''";
    DELETE_WALKS = concat!("DELETE w FROM ", walks!());
}

pub(super) const INSERT_WALKS: Bulk = Bulk {
    head: "INSERT INTO tpolicy_walk (id_agent, walk_key, table_rows, error) VALUES ",
    row: "(?,?,?,?)",
    tail: "",
    idempotent: false,
};

/// Identifies a table of an agent.
pub type WalkId = (AgentId, u64);

/// A table that is due to be walked.
#[derive(Clone, Debug)]
pub struct DueWalk {
    /// The ID under which the result is recorded.
    pub id: WalkId,
    /// The table.
    pub table: Arc<Table>,
    /// The address and the resolved credentials. It contains secrets, and must never be stored or shown.
    pub check: Check,
    /// The type of that check.
    pub module_type: ModuleType,
    /// The only nodes that may contact the agent; empty = any node.
    pub pinned_nodes: Vec<String>,
    /// Whether other nodes may do so too.
    pub has_pin_fallback: bool,
    /// The site whose pollers contact the agent instead; empty = none.
    pub site: String,
}

#[derive(Debug)]
struct Entry {
    walk: DueWalk,
    group: GroupId,
    /// `None` = it is running.
    due_at: Option<i64>,
    /// Whether the next or running walk was brought forward because a check is failing.
    is_early: bool,
    /// When the last walk ended; 0 = before this run of the job.
    finished_at: i64,
    /// The digest of the stored result; `None` = there is none.
    digest: Option<String>,
    has_rows: bool,
}

fn digest(walk: &Walk) -> String {
    sha256_hex(json!([walk.rows, walk.error]).to_string().as_bytes())
}

/// The tables that the plans of all agents need.
#[derive(Debug, Default)]
pub(super) struct WalkSchedule {
    entries: BTreeMap<WalkId, Entry>,
    /// The distinct tables, which thousands of entries share.
    tables: Vec<Arc<Table>>,
    /// The agent and module IDs of the checks that were failing at `failures_read_at`.
    failing: BTreeSet<(u32, u32)>,
    failures_read_at: i64,
}

impl WalkSchedule {
    fn share(&mut self, table: &Table) -> Arc<Table> {
        if let Some(shared) = self.tables.iter().find(|shared| ***shared == *table) {
            return shared.clone();
        }
        let shared = Arc::new(table.clone());
        self.tables.retain(|shared| Arc::strong_count(shared) > 1);
        self.tables.push(shared.clone());
        shared
    }

    /// Replaces an agent's entries with those of its plan. Disabled agents are not contacted.
    pub(super) fn update(&mut self, agent: &PlannedAgent, is_due_now: bool, now: i64) {
        let keys: Vec<WalkId> =
            self.entries.range((agent.id, 0)..=(agent.id, u64::MAX)).map(|(id, _)| *id).collect();
        let before: BTreeMap<_, _> = keys.iter().filter_map(|id| self.entries.remove_entry(id)).collect();
        for request in agent.plan.walks.iter().filter(|_| !agent.state.agent.disabled) {
            let (id, stored) = ((agent.id, request.key), agent.state.walks.get(&request.key));
            let due_at = match before.get(&id) {
                Some(entry) => entry.due_at.map(|due_at| if is_due_now { now } else { due_at }),
                None if is_due_now || stored.is_none() => Some(now),
                // After a restart, the walks are spread over the interval.
                None => Some(now + i64::from(agent.id.0) % WALK_INTERVAL_S),
            };
            let walk = DueWalk {
                id,
                table: self.share(&request.table),
                check: request.access.check.clone().unwrap_or_default(),
                module_type: request.access.module_type,
                pinned_nodes: agent.state.overrides.pinned_nodes.clone(),
                has_pin_fallback: agent.state.overrides.has_pin_fallback,
                site: agent.state.overrides.site.clone(),
            };
            let (group, has_rows) = (agent.state.agent.group, stored.is_some_and(|walk| walk.rows.is_some()));
            let (is_early, finished_at) = before
                .get(&id)
                .map_or((false, 0), |entry| (entry.is_early && !is_due_now, entry.finished_at));
            let digest = stored.map(digest);
            self.entries.insert(id, Entry { walk, group, due_at, is_early, finished_at, digest, has_rows });
        }
    }

    /// Brings forward the walks of each agent on which a check has started to fail. Its row may have vanished or been shut
    /// down, and the check must then be retired before it raises an alert.
    async fn follow_failures(&mut self, store: &Store, now: i64) -> Result<(), StoreError> {
        if self.entries.is_empty() || (now - self.failures_read_at).abs() < FAILURE_POLL_INTERVAL_S {
            return Ok(());
        }
        let mut conn = store.acquire().await?;
        let rows: Vec<(u32, u32)> =
            run!(conn, "reading failing checks", |c| Ok(sqlx::query_as(FAILING_CHECKS)
                .fetch_all(c)
                .await?))?;
        let failing = BTreeSet::from_iter(rows);
        let agents: BTreeSet<AgentId> =
            failing.difference(&self.failing).map(|(agent, _)| AgentId(*agent)).collect();
        for agent in agents {
            for (_, entry) in self.entries.range_mut((agent, 0)..=(agent, u64::MAX)) {
                let soon = now.max(entry.finished_at + MIN_WALK_GAP_S);
                if entry.due_at.is_some_and(|due_at| due_at > soon) {
                    (entry.due_at, entry.is_early) = (Some(soon), true);
                }
            }
        }
        (self.failing, self.failures_read_at) = (failing, now);
        Ok(())
    }

    /// Returns at most `limit` walks that are due, the most overdue first, and marks them as running.
    pub(super) async fn start(
        &mut self,
        store: &Store,
        limit: usize,
        now: i64,
    ) -> Result<Vec<DueWalk>, StoreError> {
        self.follow_failures(store, now).await?;
        let mut due: Vec<&mut Entry> =
            self.entries.values_mut().filter(|one| one.due_at.is_some_and(|at| at <= now)).collect();
        // A new agent has no checks until its first walk, so it does not wait behind routine ones.
        due.sort_by_key(|entry| (entry.digest.is_some(), !entry.is_early, entry.due_at));
        due.truncate(limit);
        if due.is_empty() {
            return Ok(Vec::new());
        }
        let names: BTreeSet<String> =
            due.iter().flat_map(|entry| credentials::referenced_names(&entry.walk.check)).collect();
        let mut conn = store.acquire().await?;
        let (credentials, pins) = run!(conn, "preparing walks", |c| {
            Ok((credentials::load(c, &names, &Scope::All).await?, pinning::group_pins(c).await?))
        })?;
        let start = |entry: &mut Entry| {
            entry.due_at = None;
            let walk = &entry.walk;
            let (nodes, has_pin_fallback) =
                pins.effective((&walk.pinned_nodes, walk.has_pin_fallback), entry.group);
            let site = pins.site(&walk.site, entry.group).to_owned();
            let check = credentials.resolve_in(&walk.check, "", &site);
            DueWalk { check, pinned_nodes: nodes.to_vec(), has_pin_fallback, site, ..walk.clone() }
        };
        Ok(due.into_iter().map(start).collect())
    }

    /// Stores the results that differ from the last ones, and returns their agents.
    pub(super) async fn finish(
        &mut self,
        store: &Store,
        w: &Writer,
        results: Vec<(WalkId, Result<Vec<TableRow>, String>)>,
        now: i64,
    ) -> Result<Vec<AgentId>, CommitError> {
        let mut changed = BTreeMap::new();
        for (id, result) in results {
            // The table may no longer be needed.
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            entry.finished_at = now;
            // The device has probably missed a few packets, which is no reason to report its policy.
            if std::mem::take(&mut entry.is_early) && result.is_err() {
                entry.due_at = Some(now + FIRST_RETRY_S);
                continue;
            }
            entry.due_at =
                Some(now + if result.is_ok() || entry.has_rows { WALK_INTERVAL_S } else { FIRST_RETRY_S });
            let result = result.map_err(|why| ellipsize(&why, MAX_ERROR_CHARS));
            if entry.digest != Some(digest(&Walk::default().followed_by(result.clone()))) {
                changed.insert(id, result);
            }
        }
        if !changed.is_empty() {
            fenced!(store, w, "storing the rows of tables", |c| Ok(write_results(c, &changed).await?))?;
        }
        Ok(changed.into_keys().map(|(agent, _)| agent).collect())
    }
}

fn to_json<'a>(ids: impl Iterator<Item = &'a WalkId>) -> String {
    json!(ids.map(|(agent, key)| (agent.0, *key)).collect::<Vec<_>>()).to_string()
}

pub(super) async fn delete(c: &mut MySqlConnection, ids: &[WalkId]) -> Result<(), sqlx::Error> {
    if ids.is_empty() {
        return Ok(());
    }
    sqlx::query(DELETE_WALKS).bind(to_json(ids.iter())).execute(c).await.map(drop)
}

async fn write_results(
    c: &mut MySqlConnection,
    results: &BTreeMap<WalkId, Result<Vec<TableRow>, String>>,
) -> Result<(), sqlx::Error> {
    let stored: Vec<(u32, u64, String)> =
        sqlx::query_as(READ_WALKS).bind(to_json(results.keys())).fetch_all(&mut *c).await?;
    let stored: BTreeMap<WalkId, String> =
        stored.into_iter().map(|(agent, key, rows)| ((AgentId(agent), key), rows)).collect();
    let (mut rows, mut keep_alive) = (Vec::new(), crate::db::keep_alive::KeepAlive::start());
    for (id, result) in results {
        keep_alive.tick(c).await?;
        // Damaged rows are reported when the agent is planned, and are replaced here.
        let last = Walk {
            rows: stored.get(id).and_then(|json| serde_json::from_str(json).ok()),
            error: String::new(),
        };
        let walk = last.followed_by(result.clone());
        rows.push((*id, json!(walk.rows).to_string(), walk.error));
    }
    delete(c, &stored.into_keys().collect::<Vec<_>>()).await?;
    let bind = |q: &mut Binder, ((agent, key), rows, error): &(WalkId, String, String)| {
        q.add(agent.0);
        q.add(*key);
        q.add(rows.as_str());
        q.add(error.as_str());
    };
    INSERT_WALKS.run(c, &rows, |(_, rows, error)| rows.len() + error.len() + 32, bind).await
}
