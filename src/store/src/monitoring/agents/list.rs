//! Reads for the agent list. All agents are read with few columns, so that they can be sorted naturally and counted
//! exactly by group.

use crate::db::columns::Reader;
use crate::db::like::contains_pattern;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, agent_in_scope, in_scope};
use crate::db::statements::statements;
use crate::monitoring::queries::rows::{self};
use crate::{Store, StoreError, boxed};
use elpis_monitor::{Agent, AgentId, GroupId, RollupStatus, StatusCounts};
use sqlx::mysql::MySqlRow;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of words in a search.
pub const MAX_SEARCH_WORDS: usize = 8;

macro_rules! summary_select {
    () => {
        "SELECT a.id_agent, a.name, a.alias, a.address, a.id_group, a.id_parent, a.`interval`, a.last_contact, a.disabled, \
         COALESCE(n.normal_count, 0), COALESCE(n.critical_count, 0), COALESCE(n.warning_count, 0), \
         COALESCE(n.unknown_count, 0), COALESCE(n.notinit_count, 0), a.last_contact+2*a.`interval`>=? OR EXISTS \
         (SELECT 1 FROM tagent_module m WHERE m.id_agent=a.id_agent AND m.delete_pending=0 AND m.disabled=0 \
         AND m.prediction_module=0 AND m.id_type_module NOT IN (21, 22, 23, 100)) FROM tagent a LEFT JOIN tagent_count n ON n.id_agent=a.id_agent "
    };
}

/// Selects each agent with the position of every pattern that `$text` matches. `$tables` include `tagent a`.
macro_rules! matching_words {
    ($tables:literal, $text:literal) => {
        concat!(
            "SELECT a.id_agent, CAST(w.n AS SIGNED) FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, \
             pattern VARCHAR(500) CHARACTER SET utf8mb4 PATH '$')) w STRAIGHT_JOIN ",
            $tables,
            " WHERE ",
            $text,
            " LIKE w.pattern COLLATE utf8mb4_general_ci AND ",
            in_scope!("a.id_group")
        )
    };
}
/// The number of `matching_words!` in `MATCHING_WORDS`.
const SEARCHED_TABLES: usize = 4;

statements! {
    SUMMARIES = concat!(summary_select!(), "WHERE ", in_scope!("a.id_group"));
    SUMMARIES_BY_ID = concat!(summary_select!(),
        "JOIN JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) j ON j.id=a.id_agent WHERE ", in_scope!("a.id_group"));
    FAMILY_PARENTS = concat!("WITH RECURSIVE up (id, depth) AS (SELECT id_agent, 0 FROM tagent WHERE id_agent=? \
        UNION ALL SELECT a.id_parent, up.depth+1 FROM up JOIN tagent a ON a.id_agent=up.id WHERE a.id_parent>0 AND up.depth<?) \
        SELECT c.id_agent, c.id_parent FROM tagent c WHERE c.id_parent>0 \
        AND (c.id_parent IN (SELECT id FROM up) OR EXISTS (SELECT 1 FROM tagent WHERE id_parent=?)) AND ",
        in_scope!("c.id_group"), " AND ", agent_in_scope!("c.id_parent"));
    DELAYED_AGENTS = concat!("SELECT c.id_agent FROM tagent_contact c JOIN tagent a ON a.id_agent=c.id_agent \
        WHERE ((c.server_type=2 AND FIND_IN_SET(c.running_by, ?)>0) \
        OR (c.server_type=1 AND FIND_IN_SET(c.running_by, ?)>0 AND c.utimestamp+2*a.`interval`<?)) AND ", in_scope!("a.id_group"));
    COUNT_AGENTS = concat!("SELECT COUNT(*) FROM tagent WHERE ", in_scope!("id_group"));
    /// Scans each table separately, which is faster than joining them for every agent. The system "Other" has ID 10.
    MATCHING_WORDS = concat!(
        matching_words!("tagent a",
            "CONCAT_WS(' ', a.name COLLATE utf8mb4_general_ci, a.alias, a.address, a.comments, a.custom_id, a.os_version, \
             a.agent_version)"),
        " UNION ALL ", matching_words!("tconfig_os s STRAIGHT_JOIN tagent a ON a.id_os=s.id_os", "s.id_os<>10 AND s.name"),
        " UNION ALL ", matching_words!("tagent_info i STRAIGHT_JOIN tagent a ON a.id_agent=i.id_agent", "JSON_EXTRACT(i.info, '$.addresses')"),
        " UNION ALL ", matching_words!("tagent_own o STRAIGHT_JOIN tagent a ON a.id_agent=o.id_agent", "JSON_EXTRACT(o.own, '$.addresses')"));
}

/// An agent in a list.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentSummary {
    /// The agent. Only its ID, names, address, group, parent, interval, last contact and `disabled` are set.
    pub agent: Agent,
    /// The number of enabled modules in each status.
    pub counts: StatusCounts,
    /// The roll-up status, disregarding fired alerts.
    pub severity: RollupStatus,
    /// The end of the active downtimes that cover the whole agent, in Unix seconds.
    pub downtime_until: Option<i64>,
}

/// For each agent that contains any word of a search, a bit for each word that it contains, starting with the lowest.
pub type WordMatches = HashMap<AgentId, u32>;

fn summary(row: &MySqlRow, now: i64, fired: &rows::FiredCounts) -> Result<AgentSummary, sqlx::Error> {
    let mut r = Reader::new(row);
    let agent = Agent {
        id: AgentId(r.take()?),
        name: r.take()?,
        alias: r.take()?,
        address: r.take()?,
        group: GroupId(r.take()?),
        parent: AgentId(r.take()?),
        interval_s: r.take()?,
        last_contact: r.take()?,
        disabled: r.flag()?,
        ..Agent::default()
    };
    let counts = rows::counts(&mut r, agent.id, fired)?;
    let severity = rows::severity(&counts, &agent, r.take::<i64>()? != 0, now);
    Ok(AgentSummary { agent, counts, severity, downtime_until: None })
}

impl Store {
    /// Returns all agents, or those in `only`, in no particular order. `now` is cluster time.
    #[boxed]
    pub async fn agent_summaries(
        &self,
        only: Option<&[AgentId]>,
        now: i64,
    ) -> Result<Vec<AgentSummary>, StoreError> {
        let (alerting, zone) = (self.complete_alerting().await?, self.time_zone().await?);
        let active: Vec<_> = alerting
            .downtimes
            .iter()
            .filter_map(|one| Some((&one.scope, one.active_until(now, &zone)?)))
            .collect();
        let ids = only.map(|ids| serde_json::Value::from_iter(ids.iter().map(|id| id.0)).to_string());
        let mut agents: Vec<AgentSummary> = read!(self, "reading agents", |c| {
            let fired = rows::fired(c, self.scope()).await?;
            let query = match &ids {
                Some(ids) => sqlx::query(SUMMARIES_BY_ID).bind(now).bind(ids),
                None => sqlx::query(SUMMARIES).bind(now),
            };
            let rows = query.bind_scope(self.scope()).fetch_all(&mut *c).await?;
            Ok(rows.iter().map(|row| summary(row, now, &fired)).collect::<Result<Vec<_>, _>>()?)
        })?;
        for row in &mut agents {
            // Only a scope that includes every module matches the empty name.
            let covering = active.iter().filter(|(scope, _)| scope.covers(&row.agent, ""));
            row.downtime_until = covering.map(|(_, until)| *until).max();
        }
        Ok(agents)
    }

    /// Returns the parents of at least the descendants of `agent` and the children of its nearest `ancestors`, where both
    /// child and parent are in the scope. If `agent` has children, it returns the parents of all agents.
    #[boxed]
    pub async fn family_parents(
        &self,
        agent: AgentId,
        ancestors: usize,
    ) -> Result<BTreeMap<AgentId, AgentId>, StoreError> {
        read!(self, "reading the parents of agents", |c| {
            let rows: Vec<(u32, u32)> = sqlx::query_as(FAMILY_PARENTS)
                .bind(agent.0)
                .bind(ancestors as u64)
                .bind(agent.0)
                .bind_scope(self.scope())
                .bind_scope(self.scope())
                .fetch_all(&mut *c)
                .await?;
            Ok(rows.into_iter().map(|(child, parent)| (AgentId(child), AgentId(parent))).collect())
        })
    }

    /// Returns the agents whose checks run on one of `check_nodes`, and those with an overdue report on one of
    /// `report_nodes`.
    #[boxed]
    pub async fn delayed_agents(
        &self,
        check_nodes: &[String],
        report_nodes: &[String],
        now: i64,
    ) -> Result<HashSet<AgentId>, StoreError> {
        read!(self, "reading delayed agents", |c| {
            let query =
                sqlx::query_as(DELAYED_AGENTS).bind(check_nodes.join(",")).bind(report_nodes.join(","));
            let rows: Vec<(u32,)> = query.bind(now).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            Ok(rows.into_iter().map(|(id,)| AgentId(id)).collect())
        })
    }

    /// Returns the number of agents.
    #[boxed]
    pub async fn count_agents(&self) -> Result<u64, StoreError> {
        read!(self, "counting agents", |c| {
            Ok(sqlx::query_scalar::<_, i64>(COUNT_AGENTS)
                .bind_scope(self.scope())
                .fetch_one(&mut *c)
                .await?
                .unsigned_abs())
        })
    }

    /// Finds words in the names, addresses, descriptions, custom IDs and operating systems of agents, ignoring case.
    #[boxed]
    pub async fn match_agents(&self, words: &[String]) -> Result<WordMatches, StoreError> {
        if words.len() > MAX_SEARCH_WORDS {
            return Err(StoreError::invalid(format!(
                "the search has {} words, but the maximum is {MAX_SEARCH_WORDS}; remove some",
                words.len()
            )));
        }
        let mut matches = WordMatches::new();
        if words.is_empty() {
            return Ok(matches);
        }
        let patterns =
            serde_json::Value::from_iter(words.iter().map(|word| contains_pattern(word))).to_string();
        let rows: Vec<(u32, i64)> = read!(self, "searching for agents", |c| {
            let mut query = sqlx::query_as::<_, (u32, i64)>(MATCHING_WORDS);
            for _ in 0..SEARCHED_TABLES {
                query = query.bind(&patterns).bind_scope(self.scope());
            }
            Ok(query.fetch_all(&mut *c).await?)
        })?;
        for (agent, position) in rows {
            *matches.entry(AgentId(agent)).or_default() |= 1 << (position - 1);
        }
        Ok(matches)
    }
}
