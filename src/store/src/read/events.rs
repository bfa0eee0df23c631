//! Event search, across the main database and the archived events in the history database.

use super::*;
use crate::agent_info::is_schema_outdated;
use crate::history::query_history;
use sqlx::AssertSqlSafe;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::time::Duration;
use tokio::time::timeout;

macro_rules! of_event {
    () => {
        "e.id_group, e.event_type, e.severity, e.status, e.utimestamp, e.ack_utimestamp, e.event, e.data, e.module_status \
         FROM tevent e "
    };
}

statements! {
    NEWEST_EVENT = "SELECT MAX(id_event) FROM tevent";
    EVENTS = concat!("SELECT e.id_event, e.id_agent, e.id_agent_module, COALESCE(a.alias, ''), COALESCE(m.name, ''), ",
        of_event!(), "LEFT JOIN tagent a ON a.id_agent=e.id_agent LEFT JOIN tagent_module m ON m.id_agent_module=e.id_agent_module ");
    /// The query for the history database, which has no agent or module names.
    ARCHIVED_EVENTS = concat!("SELECT e.id_event, e.id_agent, e.id_agent_module, '', '', ", of_event!());
    NAMES = "SELECT v.agent, v.module, COALESCE(a.alias, ''), COALESCE(m.name, '') FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (agent INT UNSIGNED PATH '$[0]', module INT UNSIGNED PATH '$[1]')) v LEFT JOIN tagent a ON a.id_agent=v.agent \
        LEFT JOIN tagent_module m ON m.id_agent_module=v.module";
    EVENT_NOTES = "SELECT n.id_event, n.id_user, n.utimestamp, n.note FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN tevent_note n ON n.id_event=v.id ORDER BY n.id_note";
}

/// A filter for events.
#[derive(Clone, Debug, Default)]
pub struct EventFilter {
    /// Only events of this agent.
    pub agent: Option<AgentId>,
    /// Only events of this module.
    pub module: Option<ModuleId>,
    /// One of [`EVENT_KINDS`]; empty = any.
    pub kind: String,
    /// One of [`EVENT_SEVERITIES`]; empty = any.
    pub severity: String,
    /// A substring of the event text; empty = any. Only the newest 200,000 events are searched.
    pub search: String,
    /// Only events older than the one with this id, which is the last of the previous page.
    pub before: Option<u64>,
    /// The maximum number of events; 0 = 100.
    pub limit: u32,
}

/// The severity names that users see, each with its stored numbers.
pub const EVENT_SEVERITIES: [(&str, &str); 5] =
    [("critical", "4,6"), ("warning", "3"), ("minor", "5"), ("normal", "2"), ("notice", "0,1")];
/// The event categories that users see, each with its stored event types.
pub const EVENT_KINDS: [(&str, &str); 4] = [
    ("states", "going_unknown,going_up_critical,going_up_warning,going_down_warning,going_down_normal"),
    ("alerts", "alert_fired,alert_recovered,alert_ceased,alert_held,alert_manual_validation"),
    ("cluster", "system"),
    ("agents", "new_agent,error,configuration_change"),
];
/// Timeout for reading archived events. The CLI stops waiting for a response after three seconds.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of events that a search scans at most.
const MAX_SEARCHED_EVENTS: u64 = 200_000;

/// An event as displayed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[allow(missing_docs)] // as in `elpis_monitor::Event`
pub struct EventRow {
    pub id: u64,
    pub agent: AgentId,
    pub module: ModuleId,
    /// The agent's alias; empty if the agent was deleted or the event has none.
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

/// Each filter has its own SQL text, so that it can use its own index.
const EVENT_TAILS: [&str; 3] = [
    "WHERE e.id_event<? ORDER BY e.id_event DESC LIMIT ?",
    "WHERE e.id_agent=? AND e.id_event<? ORDER BY e.id_event DESC LIMIT ?",
    "WHERE e.id_agent_module=? AND e.id_event<? ORDER BY e.id_event DESC LIMIT ?",
];

/// The search conditions. The scan uses the event id, and its lower bound ends the search for rare matches.
const SEARCH_TAIL: &str = "WHERE e.id_event<? AND e.id_event>=? AND (?=0 OR e.id_agent=?) AND (?=0 OR e.id_agent_module=?) \
    AND (?='' OR FIND_IN_SET(e.severity, ?)) AND (?='' OR FIND_IN_SET(e.event_type, ?)) AND e.event LIKE ? ORDER BY e.id_event DESC LIMIT ?";

/// Returns the SQL texts that this file builds at run time.
#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    EVENT_TAILS.iter().chain([&SEARCH_TAIL]).map(|tail| format!("{EVENTS}{tail}")).collect()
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
            Err(StoreError::Invalid(format!(
                "unknown {field} {input:?}; valid values are {}",
                names.join(", ")
            )))
        }
        found => Ok(found.map_or("", |(_, values)| *values)),
    }
}

/// Searches events by severity, category or text. `newest` is the id of the newest event in the other
/// database.
async fn search_events(
    c: &mut MySqlConnection,
    select: &str,
    f: &EventFilter,
    newest: Option<u64>,
) -> Result<Vec<EventRow>, StoreError> {
    let severities = stored_values("severity", &f.severity, &EVENT_SEVERITIES)?;
    let types = stored_values("kind", &f.kind, &EVENT_KINDS)?;
    let newest = newest.max(sqlx::query_scalar(NEWEST_EVENT).fetch_one(&mut *c).await?);
    let before = f.before.unwrap_or(u64::MAX).min(newest.unwrap_or(0) + 1);
    let (agent, module) = (f.agent.map_or(0, |id| id.0), f.module.map_or(0, |id| id.0));
    let query = sqlx::query(AssertSqlSafe(format!("{select}{SEARCH_TAIL}")));
    let query = query.bind(before).bind(before.saturating_sub(MAX_SEARCHED_EVENTS)).bind(agent).bind(agent);
    let query = query.bind(module).bind(module).bind(severities).bind(severities).bind(types).bind(types);
    let rows = query.bind(super::contains_pattern(&f.search)).bind(row_limit(f)).fetch_all(&mut *c).await?;
    rows.iter().map(event).collect()
}

fn row_limit(f: &EventFilter) -> u32 {
    if f.limit == 0 { 100 } else { f.limit.min(10_000) }
}

fn is_simple(f: &EventFilter) -> bool {
    f.severity.is_empty() && f.kind.is_empty() && f.search.is_empty()
}

async fn events(c: &mut MySqlConnection, f: &EventFilter) -> Result<Vec<EventRow>, StoreError> {
    let mut rows = match is_simple(f) {
        true => newest_events(c, EVENTS, f).await?,
        false => search_events(c, EVENTS, f, None).await?,
    };
    let ids = serde_json::Value::from(rows.iter().map(|row| row.id).collect::<Vec<u64>>()).to_string();
    let notes: Vec<(u64, String, i64, String)> =
        match sqlx::query_as(EVENT_NOTES).bind(ids).fetch_all(&mut *c).await {
            Err(error) if is_schema_outdated(&error) => Vec::new(),
            notes => notes?,
        };
    for (id, user, at, note) in notes {
        if let Some(row) = rows.iter_mut().find(|row| row.id == id) {
            row.notes.push(EventNote { user, at, note });
        }
    }
    Ok(rows)
}

async fn newest_events(
    c: &mut MySqlConnection,
    select: &str,
    f: &EventFilter,
) -> Result<Vec<EventRow>, StoreError> {
    let (tail, key) = match (f.module, f.agent) {
        (Some(module), _) => (EVENT_TAILS[2], Some(module.0)),
        (None, Some(agent)) => (EVENT_TAILS[1], Some(agent.0)),
        (None, None) => (EVENT_TAILS[0], None),
    };
    let mut query = sqlx::query(AssertSqlSafe(format!("{select}{tail}")));
    if let Some(key) = key {
        query = query.bind(key);
    }
    let rows = query.bind(f.before.unwrap_or(u64::MAX)).bind(row_limit(f)).fetch_all(&mut *c).await?;
    rows.iter().map(event).collect()
}

fn event(row: &MySqlRow) -> Result<EventRow, StoreError> {
    let mut r = Reader::new(row);
    Ok(EventRow {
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
        text: r.take()?,
        data: r.take()?,
        module_status: r.status()?,
        notes: Vec::new(),
        archived: false,
    })
}

/// Fills in the agent and module names of events by their ids.
async fn add_names(c: &mut MySqlConnection, rows: &mut [EventRow]) -> Result<(), StoreError> {
    let mut ids: Vec<(u32, u32)> = rows.iter().map(|row| (row.agent.0, row.module.0)).collect();
    ids.sort_unstable();
    ids.dedup();
    let json = serde_json::to_string(&ids).unwrap_or_default();
    let names: Vec<(u32, u32, String, String)> = sqlx::query_as(NAMES).bind(json).fetch_all(&mut *c).await?;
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
    pub async fn events(&self, f: &EventFilter) -> Result<Vec<EventRow>, StoreError> {
        read!(self, "reading events", |c| events(c, f).await)
    }

    /// Returns events from both databases. The history database is queried only if the main one has fewer
    /// events than requested, or if some in between may have been archived.
    pub async fn event_list(&self, f: &EventFilter) -> Result<EventList, StoreError> {
        let mut rows = self.events(f).await?;
        let boundary = self.event_boundary().await?;
        let is_complete = rows.len() >= row_limit(f) as usize
            && rows.iter().all(|row| row.utimestamp >= boundary.archived_before);
        if boundary.archived_before == 0 || is_complete {
            return Ok(EventList { rows, ..EventList::default() });
        }
        let newest: Option<u64> = match is_simple(f) {
            true => None,
            false => read!(self, "reading events", |c| Ok(sqlx::query_scalar(NEWEST_EVENT)
                .fetch_one(&mut *c)
                .await?))?,
        };
        let history_query = async {
            query_history!(self, &boundary, |c| match is_simple(f) {
                true => newest_events(c, ARCHIVED_EVENTS, f).await,
                false => search_events(c, ARCHIVED_EVENTS, f, newest).await,
            })
        };
        let found = match timeout(HISTORY_TIMEOUT, history_query).await {
            Ok(found) => found,
            // A search can be slow on a healthy server, so do not mark it as unavailable: graphs keep
            // querying it.
            Err(_) if !is_simple(f) => None,
            Err(_) => {
                let timeout_error = StoreError::Timeout {
                    seconds: HISTORY_TIMEOUT.as_secs(),
                    doing: "reading archived events",
                };
                self.mark_history_unreachable(&boundary, &timeout_error).await;
                None
            }
        };
        let Some(mut archived) = found else {
            return Ok(EventList { rows, queried_history: true, history_unavailable: true });
        };
        archived.iter_mut().for_each(|row| row.archived = true);
        read!(self, "reading agent and module names", |c| add_names(c, &mut archived).await)?;
        // If an event is in both databases, keep the first copy, which is from the main database.
        rows.extend(archived);
        rows.sort_by_key(|row| std::cmp::Reverse((row.id, row.utimestamp)));
        rows.dedup_by_key(|row| (row.id, row.utimestamp));
        rows.truncate(row_limit(f) as usize);
        Ok(EventList { rows, queried_history: true, history_unavailable: false })
    }
}
