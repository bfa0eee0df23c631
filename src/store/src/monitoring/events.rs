//! Event search, across the main database and the archived events in the history database.

pub(crate) mod commands;
pub(crate) mod summary;

use crate::admin::history::query_history;
use crate::db::columns::Reader;
use crate::db::like::contains_pattern;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::{Scope, Store, StoreError, boxed};
use elpis_i18n::mark;
use elpis_monitor::check::secret_names::{is_hidden_hit, mask_quoted};
use elpis_monitor::{AgentId, GroupId, ModuleId, Status};
use sqlx::mysql::{MySql, MySqlArguments, MySqlConnection, MySqlRow};
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Row};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::timeout;

/// The text of the event `e` as users with a scope see it: without the name of the parent agent, sync remote or downtime
/// that suppressed an alert, which may be outside the scope.
macro_rules! scoped_event_text {
    () => {
        "IF(e.event_type='alert_held', REGEXP_REPLACE(REGEXP_REPLACE(REGEXP_REPLACE(e.event, \
         'a planned downtime [(](.|[[:space:]])*[)]$', 'a planned downtime'), \
         'the parent agent ''(.|[[:space:]])*'' is down$', 'a parent agent is down'), \
         'the sync remote ''.*'' is failing$', 'its sync remote is failing'), e.event)"
    };
}
pub(crate) use scoped_event_text;

macro_rules! of_event {
    ($text:expr) => {
        concat!(
            "e.id_group, e.event_type, e.severity, e.status, e.utimestamp, e.ack_utimestamp, ",
            $text,
            ", e.data, e.module_status, e.source FROM tevent e "
        )
    };
}

statements! {
    COUNT_EVENTS = "SELECT COUNT(*) FROM tevent e ";
    EVENT_KEYS = "SELECT e.id_event, e.utimestamp FROM tevent e ";
    EVENT_TEXTS = "SELECT e.event FROM tevent e ";
    COUNT_BY_KEY = "SELECT COUNT(*) FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]')) v \
        STRAIGHT_JOIN tevent e ON e.id_event=v.id AND e.utimestamp=v.t";
    EVENTS = concat!("SELECT e.id_event, e.id_agent, e.id_agent_module, COALESCE(a.alias, ''), COALESCE(m.name, ''), ",
        of_event!("e.event"), "LEFT JOIN tagent a ON a.id_agent=e.id_agent LEFT JOIN tagent_module m ON m.id_agent_module=e.id_agent_module ");
    /// The query for the history database, which has no agent or module names.
    ARCHIVED_EVENTS = concat!("SELECT e.id_event, e.id_agent, e.id_agent_module, '', '', ", of_event!("e.event"));
    /// The query for a scope, in either database. The names are added only for agents that are still in the scope.
    SCOPED_EVENTS = concat!("SELECT e.id_event, e.id_agent, e.id_agent_module, '', '', ", of_event!(scoped_event_text!()));
    NAMES = concat!("SELECT v.agent, v.module, COALESCE(a.alias, ''), COALESCE(m.name, '') FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (agent INT UNSIGNED PATH '$[0]', module INT UNSIGNED PATH '$[1]')) v LEFT JOIN tagent a ON a.id_agent=v.agent \
        LEFT JOIN tagent_module m ON m.id_agent_module=v.module WHERE ", in_scope!("a.id_group"));
    EVENT_NOTES = "SELECT n.id_event, n.id_user, n.utimestamp, n.note FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN tevent_note n ON n.id_event=v.id ORDER BY n.id_note";
}

/// A filter for events.
#[derive(Clone, Debug, Default)]
pub struct EventFilter {
    /// Only events of this agent.
    pub agent: Option<AgentId>,
    /// Only events of these agents.
    pub agents: Option<Vec<AgentId>>,
    /// Only events of this module.
    pub module: Option<ModuleId>,
    /// One of [`EVENT_KINDS`]; empty = any.
    pub kind: String,
    /// One of [`EVENT_SEVERITIES`]; empty = any.
    pub severity: String,
    /// A substring of the event text; empty = any.
    pub search: String,
    /// Only events older than the one with this id, which is the last of the previous page.
    pub before: Option<u64>,
    /// The maximum number of events; 0 = 100.
    pub limit: u32,
    /// The number of events to skip.
    pub offset: u32,
    /// Only events at or after this time, in Unix seconds.
    pub from: Option<i64>,
    /// Only events at or before this time, in Unix seconds.
    pub to: Option<i64>,
}

/// The severity names that users see, each with its stored numbers.
pub const EVENT_SEVERITIES: [(&str, &str); 5] =
    [("critical", "4,6"), ("warning", "3"), ("minor", "5"), ("normal", "2"), ("notice", "0,1")];
/// The event categories that users see, each with its stored event types.
pub const EVENT_KINDS: [(&str, &str); 4] = [
    (mark("states"), "going_unknown,going_up_critical,going_up_warning,going_down_warning,going_down_normal"),
    (mark("alerts"), "alert_fired,alert_recovered,alert_ceased,alert_held,alert_manual_validation"),
    (mark("cluster"), "system"),
    (mark("agents"), "new_agent,error,configuration_change"),
];
/// Timeout for reading archived events. The CLI stops waiting for a response after three seconds.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for counting events.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of events read from each database to merge or to compare them.
const MAX_MERGED_EVENTS: u32 = 50_000;
/// Maximum number of a search's hits that are read to find those that match only a masked secret.
pub(crate) const MAX_EXAMINED_HITS: u32 = 10_000;
/// The position of the text in a row of [`EVENTS`] and its variants.
const TEXT_COLUMN: usize = 11;

/// An event as displayed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[allow(missing_docs)] // as in `elpis_monitor::Event`
pub struct EventRow {
    pub id: u64,
    pub agent: AgentId,
    pub module: ModuleId,
    /// The agent's alias; empty if the agent was deleted or has left the scope, or the event has none.
    pub agent_alias: String,
    /// The module's name; empty if the module was deleted or the event has none.
    pub module_name: String,
    pub group: GroupId,
    pub event_type: String,
    pub severity: u8,
    /// The status: 0 = new, 1 = validated, 2 = in progress.
    pub status: u8,
    pub utimestamp: i64,
    pub ack_utimestamp: i64,
    pub text: String,
    /// The text as people read it.
    #[serde(skip)]
    pub summary: String,
    pub data: String,
    /// The status of the module.
    pub module_status: Status,
    /// The users' notes, oldest first.
    pub notes: Vec<EventNote>,
    /// Whether the event exists only in the history database, where it can no longer be changed or annotated.
    #[serde(rename = "moved")]
    pub archived: bool,
}

/// Events from both databases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventList {
    /// The events, newest first.
    pub rows: Vec<EventRow>,
    /// Whether the history database was queried because the main database did not have all the events.
    pub queried_history: bool,
    /// Whether the history database is unreachable, so that old events may be missing.
    pub history_unavailable: bool,
}

/// A user's note on an event.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct EventNote {
    /// The name of the user.
    pub user: String,
    /// When the note was written, in Unix seconds.
    pub at: i64,
    /// The text of the note.
    pub note: String,
}

/// The conditions of an [`EventFilter`]. The server removes the unused ones before it chooses an index.
const CONDITIONS: &str = concat!(
    "WHERE (? IS NULL OR e.id_event<?) AND (? IS NULL OR e.id_agent=?) AND (? IS NULL OR e.id_agent_module=?) \
    AND (? IS NULL OR e.utimestamp>=?) AND (? IS NULL OR e.utimestamp<=?) AND (?='' OR FIND_IN_SET(e.severity, ?)) \
    AND (?='' OR FIND_IN_SET(e.event_type, ?)) AND (?='' OR IF(?, e.event, ",
    scoped_event_text!(),
    ") LIKE ?) AND ",
    in_scope!("e.id_group")
);
/// The condition for [`EventFilter::agents`], which is added only if it is set.
const OF_AGENTS: &str =
    " AND e.id_agent IN (SELECT v.id FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v)";
const NEWEST_FIRST: &str = " ORDER BY e.id_event DESC LIMIT ? OFFSET ?";
/// The start of a limited count, which ends with [`UP_TO`].
const COUNT_SOME_EVENTS: &str = "SELECT COUNT(*) FROM (SELECT 1 FROM tevent e ";
const UP_TO: &str = " LIMIT ?) few";

/// Returns the SQL texts that this file builds at run time.
#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    [
        (EVENTS, NEWEST_FIRST),
        (SCOPED_EVENTS, NEWEST_FIRST),
        (EVENT_KEYS, " LIMIT ?"),
        (EVENT_TEXTS, " LIMIT ?"),
        (COUNT_EVENTS, ""),
        (COUNT_SOME_EVENTS, UP_TO),
    ]
    .into_iter()
    .flat_map(|(select, tail)| ["", OF_AGENTS].map(|agents| format!("{select}{CONDITIONS}{agents}{tail}")))
    .collect()
}

/// Maps a user-facing name to its stored values. An empty name matches anything.
fn stored_values(
    field: &str,
    input: &str,
    known: &[(&str, &'static str)],
) -> Result<&'static str, StoreError> {
    match known.iter().find(|(known, _)| *known == input) {
        None if !input.is_empty() => {
            let names: Vec<&str> = known.iter().map(|(input, _)| *input).collect();
            Err(StoreError::invalid(format!(
                "unknown {field} {input:?}; valid values are {}",
                names.join(", ")
            )))
        }
        found => Ok(found.map_or("", |(_, values)| *values)),
    }
}

/// Builds a query for the events that match. The caller binds the parameters of `tail`.
fn matching<'q>(
    select: &str,
    scope: &Scope,
    f: &EventFilter,
    tail: &str,
) -> Result<Query<'q, MySql, MySqlArguments>, StoreError> {
    let severity = if f.severity == "unknown" { "minor" } else { f.severity.as_str() };
    let severities = stored_values("severity", severity, &EVENT_SEVERITIES)?;
    let types = stored_values("kind", &f.kind, &EVENT_KINDS)?;
    let (agent, module) = (f.agent.map(|id| id.0), f.module.map(|id| id.0));
    let of_agents = if f.agents.is_some() { OF_AGENTS } else { "" };
    let query = sqlx::query(AssertSqlSafe(format!("{select}{CONDITIONS}{of_agents}{tail}")));
    let query = query.bind(f.before).bind(f.before).bind(agent).bind(agent).bind(module).bind(module);
    let query = query.bind(f.from).bind(f.from).bind(f.to).bind(f.to);
    let query = query.bind(severities).bind(severities).bind(types).bind(types);
    let query =
        query.bind(f.search.clone()).bind(scope.is_all()).bind(contains_pattern(&f.search)).bind_scope(scope);
    Ok(match &f.agents {
        Some(agents) => query.bind(serde_json::Value::from_iter(agents.iter().map(|id| id.0)).to_string()),
        None => query,
    })
}

async fn read_events(
    c: &mut MySqlConnection,
    select: &str,
    scope: &Scope,
    f: &EventFilter,
    (limit, offset): (u32, u32),
) -> Result<Vec<EventRow>, StoreError> {
    let (mut events, mut batch, mut start) = (Vec::new(), limit, offset);
    loop {
        let query = matching(select, scope, f, NEWEST_FIRST)?.bind(batch).bind(start);
        let rows = query.fetch_all(&mut *c).await?;
        for row in &rows {
            if events.len() < limit as usize
                && !is_hidden_hit(&row.try_get::<String, _>(TEXT_COLUMN)?, &f.search)
            {
                events.push(event(row)?);
            }
        }
        // A short page would look like the last one, so discarded hits are replaced once.
        if rows.len() < batch as usize || events.len() == limit as usize || start != offset {
            return Ok(events);
        }
        (batch, start) = (MAX_EXAMINED_HITS, offset.saturating_add(limit));
    }
}

async fn count_events(
    c: &mut MySqlConnection,
    scope: &Scope,
    f: &EventFilter,
    max: Option<u64>,
) -> Result<u64, StoreError> {
    let query = match max {
        Some(max) => matching(COUNT_SOME_EVENTS, scope, f, UP_TO)?.bind(max),
        None => matching(COUNT_EVENTS, scope, f, "")?,
    };
    let row = query.fetch_one(&mut *c).await?;
    let count = Reader::new(&row).take::<i64>()?.unsigned_abs();
    if f.search.is_empty() || count == 0 {
        return Ok(count);
    }
    let query = matching(EVENT_TEXTS, scope, f, " LIMIT ?")?.bind(count.min(MAX_EXAMINED_HITS.into()));
    let (rows, mut hidden) = (query.fetch_all(&mut *c).await?, 0_u64);
    for row in &rows {
        hidden += u64::from(is_hidden_hit(&row.try_get::<String, _>(0)?, &f.search));
    }
    if hidden == rows.len() as u64 {
        return Ok(0);
    }
    // A count that has reached its maximum says that there may be more.
    Ok(if max == Some(count) { count } else { count - hidden })
}

fn row_limit(f: &EventFilter) -> u32 {
    if f.limit == 0 { 100 } else { f.limit.min(10_000) }
}

/// Returns whether an index yields the matching events directly.
fn is_simple(f: &EventFilter) -> bool {
    f.severity.is_empty()
        && f.kind.is_empty()
        && f.search.is_empty()
        && f.offset == 0
        && f.from.or(f.to).is_none()
}

async fn events(
    c: &mut MySqlConnection,
    scope: &Scope,
    f: &EventFilter,
    page: (u32, u32),
) -> Result<Vec<EventRow>, StoreError> {
    let select = if scope.is_all() { EVENTS } else { SCOPED_EVENTS };
    let mut rows = read_events(c, select, scope, f, page).await?;
    if !scope.is_all() {
        add_names(c, scope, &mut rows).await?;
    }
    summary::add_details(c, &mut rows).await?;
    let ids = serde_json::Value::from(rows.iter().map(|row| row.id).collect::<Vec<u64>>()).to_string();
    let notes: Vec<(u64, String, i64, String)> =
        sqlx::query_as(EVENT_NOTES).bind(ids).fetch_all(&mut *c).await?;
    for (id, user, at, note) in notes {
        if let Some(row) = rows.iter_mut().find(|row| row.id == id) {
            row.notes.push(EventNote { user, at, note });
        }
    }
    Ok(rows)
}

fn event(row: &MySqlRow) -> Result<EventRow, StoreError> {
    let mut r = Reader::new(row);
    let event = EventRow {
        id: r.take()?,
        agent: AgentId(r.take()?),
        module: ModuleId(r.take()?),
        agent_alias: r.take()?,
        module_name: r.take()?,
        group: GroupId(r.take()?),
        event_type: r.take()?,
        severity: r.take()?,
        status: r.take()?,
        utimestamp: r.take()?,
        ack_utimestamp: r.take()?,
        // Archived events, and those of deleted checks, may have a name from an earlier release.
        text: mask_quoted(&r.take::<String>()?),
        data: r.take()?,
        module_status: r.status()?,
        notes: Vec::new(),
        archived: false,
        summary: String::new(),
    };
    let source: String = r.take()?;
    let summary = match source == "api.php" || source.starts_with("pandora:") {
        true => summary::reword(&event.text, "", "").unwrap_or_else(|| event.text.clone()),
        false => summary::event_summary(&event.text, "", ""),
    };
    Ok(EventRow { summary, ..event })
}

/// Fills in the agent and module names of events by their ids, if the agent is now in the scope.
async fn add_names(c: &mut MySqlConnection, scope: &Scope, rows: &mut [EventRow]) -> Result<(), StoreError> {
    let mut ids: Vec<(u32, u32)> = rows.iter().map(|row| (row.agent.0, row.module.0)).collect();
    ids.sort_unstable();
    ids.dedup();
    let json = crate::db::json::encode(&ids);
    let names: Vec<(u32, u32, String, String)> =
        sqlx::query_as(NAMES).bind(json).bind_scope(scope).fetch_all(&mut *c).await?;
    let names: HashMap<(u32, u32), (String, String)> = names
        .into_iter()
        .map(|(agent, module, alias, module_name)| ((agent, module), (alias, module_name)))
        .collect();
    for row in rows {
        if let Some((alias, module_name)) = names.get(&(row.agent.0, row.module.0)) {
            (row.agent_alias, row.module_name) = (alias.clone(), module_name.clone());
        }
    }
    Ok(())
}

impl Store {
    /// Returns events from the main database, newest first.
    #[boxed]
    pub async fn events(&self, f: &EventFilter) -> Result<Vec<EventRow>, StoreError> {
        read!(self, "reading events", |c| events(c, self.scope(), f, (row_limit(f), f.offset)).await)
    }

    /// Returns events from both databases. The history database is queried only if the main one has fewer
    /// events than requested, or if some in between may have been archived.
    #[boxed]
    pub async fn event_list(&self, f: &EventFilter) -> Result<EventList, StoreError> {
        let mut rows = self.events(f).await?;
        let boundary = self.event_boundary().await?;
        let is_complete = rows.len() >= row_limit(f) as usize
            && rows.iter().all(|row| row.utimestamp >= boundary.archived_before);
        if boundary.archived_before <= f.from.unwrap_or(0).max(0) || is_complete {
            return Ok(EventList { rows, ..EventList::default() });
        }
        // The offset applies to the merged list, so both databases are read from the start.
        let merged = (row_limit(f).saturating_add(f.offset), 0);
        if merged.0 > MAX_MERGED_EVENTS {
            return Err(StoreError::invalid(format!(
                "cannot page beyond {MAX_MERGED_EVENTS} events when some are archived; set a time range instead"
            )));
        }
        let select = if self.scope().is_all() { ARCHIVED_EVENTS } else { SCOPED_EVENTS };
        let history_query = async {
            query_history!(self, &boundary, |c| read_events(c, select, self.scope(), f, merged).await)
        };
        let found = match timeout(HISTORY_TIMEOUT, history_query).await {
            Ok(found) => found,
            // A search can be slow on a healthy server, so do not mark it as unavailable: graphs keep
            // querying it.
            Err(_) if !is_simple(f) || !self.scope().is_all() => None,
            Err(_) => {
                let timeout_error = StoreError::Timeout {
                    seconds: HISTORY_TIMEOUT.as_secs(),
                    activity: "reading archived events",
                };
                self.mark_history_unreachable(&boundary, &timeout_error).await;
                None
            }
        };
        let Some(mut archived) = found else {
            return Ok(EventList { rows, queried_history: true, history_unavailable: true });
        };
        archived.iter_mut().for_each(|row| row.archived = true);
        read!(self, "reading agent and module names", |c| {
            add_names(c, self.scope(), &mut archived).await?;
            Ok(summary::add_details(c, &mut archived).await?)
        })?;
        if f.offset > 0 {
            rows = read!(self, "reading events", |c| events(c, self.scope(), f, merged).await)?;
        }
        // If an event is in both databases, keep the first copy, which is from the main database.
        rows.extend(archived);
        rows.sort_by_key(|row| std::cmp::Reverse((row.id, row.utimestamp)));
        rows.dedup_by_key(|row| (row.id, row.utimestamp));
        let rows = rows.into_iter().skip(f.offset as usize).take(row_limit(f) as usize).collect();
        Ok(EventList { rows, queried_history: true, history_unavailable: false })
    }

    /// Returns the number of matching events in both databases, regardless of the limit and the offset. `None` = counting
    /// takes too long, or the history database is unreachable.
    #[boxed]
    pub async fn event_count(&self, f: &EventFilter) -> Result<Option<u64>, StoreError> {
        self.event_count_up_to(f, None).await
    }

    /// Like [`Store::event_count`], but stops counting at `max`.
    #[boxed]
    pub async fn event_count_up_to(
        &self,
        f: &EventFilter,
        max: Option<u64>,
    ) -> Result<Option<u64>, StoreError> {
        let count = Box::pin(self.count_in_both_databases(f, max));
        timeout(COUNT_TIMEOUT, Store::cancel_queries_on_drop(count)).await.unwrap_or(Ok(None))
    }

    async fn count_in_both_databases(
        &self,
        f: &EventFilter,
        max: Option<u64>,
    ) -> Result<Option<u64>, StoreError> {
        let in_main = read!(self, "counting events", |c| count_events(c, self.scope(), f, max).await)?;
        if max == Some(in_main) {
            return Ok(max);
        }
        let boundary = self.event_boundary().await?;
        if boundary.archived_before <= f.from.unwrap_or(0).max(0) {
            return Ok(Some(in_main));
        }
        // Newer events are all in the main database. Some older ones are in both, and must count once.
        let last_archived = boundary.archived_before - 1;
        let old =
            &EventFilter { to: Some(f.to.map_or(last_archived, |to| to.min(last_archived))), ..f.clone() };
        let keys: Vec<(u64, i64)> = read!(self, "counting events", |c| {
            let rows = matching(EVENT_KEYS, self.scope(), old, " LIMIT ?")?
                .bind(MAX_MERGED_EVENTS)
                .fetch_all(&mut *c)
                .await?;
            Ok(rows.iter().map(sqlx::FromRow::from_row).collect::<Result<_, _>>()?)
        })?;
        if keys.len() >= MAX_MERGED_EVENTS as usize {
            return Ok(None);
        }
        let keys = serde_json::json!(keys).to_string();
        Ok(query_history!(self, &boundary, |c| {
            let in_both: i64 = sqlx::query_scalar(COUNT_BY_KEY).bind(keys).fetch_one(&mut *c).await?;
            let archived = count_events(c, self.scope(), old, max).await?;
            Ok((in_main + archived).saturating_sub(in_both.unsigned_abs()).min(max.unwrap_or(u64::MAX)))
        }))
    }
}
