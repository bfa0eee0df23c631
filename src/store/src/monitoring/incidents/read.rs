//! Reads of incidents, limited to the caller's scope.

use super::attachments::{self, AttachmentRow};
use super::links::{self, LinkRow};
use super::not_found;
use super::settings::{IncidentRow, PRIORITIES, STATUSES, parse_choice};
use crate::db::columns::Reader;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, agent_in_scope, in_scope};
use crate::db::statements::statements;
use crate::monitoring::notifications::scope::NotificationScope;
use crate::{Scope, Store, StoreError, boxed};
use elpis_monitor::GroupId;
use elpis_monitor::check::secret_names::mask_quoted;
use elpis_monitor::state::NotificationState;
use serde_json::{Value, json};
use sqlx::Row;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::collections::BTreeMap;

/// Maximum number of related events in a timeline, and of notifications.
const MAX_RELATED: usize = 200;
/// How long before a link's time its notifications can have been queued, because an agent's clock may be ahead.
const CLOCK_TOLERANCE_S: i64 = 60;
/// The status filter that selects all incidents that are not closed.
const ACTIVE: &str = "active";

/// The columns that [`parse_row`] reads, with an expression for the description.
macro_rules! select {
    ($description:literal) => {
        concat!(
            "SELECT i.id_incidence, i.id_group, g.name, i.title, ",
            $description,
            ", i.priority, i.status, i.source, i.owner, i.id_user, i.opened, i.updated, i.closed "
        )
    };
}

/// The incidents that match an [`IncidentFilter`]. Its parameters are those of [`filter_values`], then the scope.
macro_rules! matching {
    () => {
        concat!(
            "FROM tincidence i LEFT JOIN tgroup g ON g.id_group=i.id_group WHERE FIND_IN_SET(i.status, ?)>0 \
             AND FIND_IN_SET(i.priority, ?)>0 AND ? IN ('', i.owner) AND ? IN ('', g.name) \
             AND LOCATE(?, CONCAT_WS(' ', CONCAT('#', i.id_incidence), i.title, i.owner, i.source))>0 AND ",
            in_scope!("i.id_group")
        )
    };
}

/// The linked modules, each with the time of its earliest link.
macro_rules! linked_modules {
    () => {
        "JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', since BIGINT PATH '$[1]')) v"
    };
}

statements! {
    LIST = concat!(select!("''"), matching!(), " ORDER BY i.status='closed', i.id_incidence DESC LIMIT ? OFFSET ?");
    COUNT = concat!("SELECT COUNT(*) ", matching!());
    BY_ID = concat!(select!("i.description"), "FROM tincidence i LEFT JOIN tgroup g ON g.id_group=i.id_group \
        WHERE i.id_incidence=? AND ", in_scope!("i.id_group"));
    NOTES = "SELECT id_note, utimestamp, id_user, note FROM tnote WHERE id_incidence=? ORDER BY id_note";
    LOG = "SELECT id, utimestamp, id_user, summary FROM tincidence_log WHERE id_incidence=? ORDER BY id";
    RELATED_EVENTS = concat!("SELECT e.id_event, e.id_agent, e.utimestamp, e.severity, LEFT(e.event, 500) FROM ",
        linked_modules!(), " STRAIGHT_JOIN tevent e ON e.id_agent_module=v.id WHERE e.utimestamp BETWEEN v.since AND ? \
        AND e.event_type IN ('going_unknown', 'going_up_critical', 'going_up_warning', 'going_down_warning', \
        'going_down_normal', 'alert_manual_validation') AND ", in_scope!("e.id_group"), " ORDER BY e.id_event DESC LIMIT ?");
    MODULES_OF_AGENTS = "SELECT m.id_agent_module, v.since FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', \
        since BIGINT PATH '$[1]')) v STRAIGHT_JOIN tagent_module m ON m.id_agent=v.id";
    RELATED_NOTIFICATIONS = concat!("SELECT m.id, m.id_agent, m.queued_ms, m.sent_ms, CAST(m.kind AS CHAR), \
        CAST(m.state AS CHAR), CAST(COALESCE(a.name, '') AS CHAR) FROM ", linked_modules!(),
        " STRAIGHT_JOIN tmessage m FORCE INDEX (once) ON m.id_agent_module=v.id LEFT JOIN talert_actions a ON a.id=m.id_alert_action \
        WHERE m.queued_ms DIV 1000 BETWEEN v.since AND ? AND ", agent_in_scope!("m.id_agent"),
        " AND (? IS NULL OR JSON_CONTAINS(?, CAST(m.id_alert_action AS CHAR))) ORDER BY m.id DESC LIMIT ?");
}

/// Selects incidents. An empty text does not filter.
#[derive(Clone, Debug, Default)]
pub struct IncidentFilter {
    /// A status, or `active` for all but closed incidents.
    pub status: String,
    /// A priority.
    pub priority: String,
    /// The owner's user name.
    pub owner: String,
    /// The group's name.
    pub group: String,
    /// Text in the number, title, owner or source.
    pub search: String,
    /// Maximum number of rows.
    pub limit: u32,
    /// Number of rows to skip.
    pub offset: u32,
}

/// A note, or an entry of an incident's change log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextEntry {
    /// The ID of the note or entry.
    pub id: u64,
    /// When it was written, in Unix seconds.
    pub at: i64,
    /// The user who wrote or caused it.
    pub user: String,
    /// The text.
    pub text: String,
}

/// A status change or acknowledgement of a linked module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelatedEvent {
    /// Event ID.
    pub id: u64,
    /// Agent ID.
    pub agent: u32,
    /// When it occurred, in Unix seconds.
    pub at: i64,
    /// The event's severity.
    pub severity: u8,
    /// The start of the event's text.
    pub text: String,
}

/// A notification about a linked module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelatedNotification {
    /// Notification ID.
    pub id: u64,
    /// Agent ID.
    pub agent: u32,
    /// When it was delivered, otherwise when it was queued, in Unix seconds.
    pub at: i64,
    /// Whether it reports a recovery.
    pub is_recovery: bool,
    /// The delivery state.
    pub state: NotificationState,
    /// The channel's name; empty if it was deleted.
    pub channel: String,
}

/// An incident with everything that the reader may see of it. All lists are ordered oldest first.
#[derive(Clone, Debug, Default)]
pub struct IncidentRecord {
    /// The incident.
    pub incident: IncidentRow,
    /// Its notes.
    pub notes: Vec<TextEntry>,
    /// Its change log.
    pub changes: Vec<TextEntry>,
    /// Its attachments.
    pub attachments: Vec<AttachmentRow>,
    /// Its linked problems and events.
    pub links: Vec<LinkRow>,
    /// The newest events of the linked modules, from the time of the link until the incident was closed.
    pub events: Vec<RelatedEvent>,
    /// The newest notifications about the linked modules in the same period.
    pub notifications: Vec<RelatedNotification>,
    /// Whether older events or notifications were left out.
    pub is_truncated: bool,
}

fn parse_row(row: &MySqlRow) -> Result<IncidentRow, sqlx::Error> {
    let mut r = Reader::new(row);
    let (id, group_id, group): (u32, u32, Option<String>) = (r.take()?, r.take()?, r.take()?);
    Ok(IncidentRow {
        id,
        group_id: GroupId(group_id),
        group: group.unwrap_or_else(|| if group_id == 0 { String::new() } else { format!("id:{group_id}") }),
        title: r.take()?,
        description: r.take()?,
        priority: r.take()?,
        status: r.take()?,
        source: r.take()?,
        owner: r.take()?,
        opened_by: r.take()?,
        opened_at: r.take()?,
        updated_at: r.take()?,
        closed_at: r.take()?,
    })
}

/// Returns the first parameters of `matching!`.
fn filter_values(filter: &IncidentFilter) -> Result<[String; 5], StoreError> {
    let statuses = match filter.status.as_str() {
        "" => STATUSES.join(","),
        ACTIVE => "open,in_progress".to_owned(),
        status => parse_choice(status, STATUSES)
            .map_err(|why| StoreError::field("status", format!("{why}, {ACTIVE}")))?,
    };
    let priorities = match filter.priority.as_str() {
        "" => PRIORITIES.join(","),
        priority => parse_choice(priority, PRIORITIES).map_err(|why| StoreError::field("priority", why))?,
    };
    Ok([statuses, priorities, filter.owner.clone(), filter.group.clone(), filter.search.clone()])
}

pub(super) async fn incident(
    c: &mut MySqlConnection,
    id: u32,
    scope: &Scope,
) -> Result<IncidentRow, StoreError> {
    let row = sqlx::query(BY_ID).bind(id).bind_scope(scope).fetch_optional(c).await?;
    Ok(parse_row(&row.ok_or_else(|| not_found(id))?)?)
}

async fn text_entries(
    c: &mut MySqlConnection,
    sql: &'static str,
    incident: u32,
) -> Result<Vec<TextEntry>, sqlx::Error> {
    let rows: Vec<(u64, i64, String, String)> = sqlx::query_as(sql).bind(incident).fetch_all(c).await?;
    Ok(rows.into_iter().map(|(id, at, user, text)| TextEntry { id, at, user, text }).collect())
}

/// The columns of `RELATED_NOTIFICATIONS`.
type NotificationColumns = (u64, u32, i64, i64, String, String, String);

/// Formats each ID with its earliest time as JSON, for `linked_modules!`.
fn earliest_by_id(times: impl Iterator<Item = (u32, i64)>) -> String {
    let mut earliest = BTreeMap::new();
    for (id, at) in times {
        let since = earliest.entry(id).or_insert(at);
        *since = at.min(*since);
    }
    Value::from_iter(earliest.into_iter().map(|(id, at)| json!([id, at]))).to_string()
}

/// Adds the events and notifications of the modules that the record's links refer to.
async fn add_related(
    c: &mut MySqlConnection,
    record: &mut IncidentRecord,
    scope: &Scope,
) -> Result<(), sqlx::Error> {
    let linked: Vec<(u32, i64)> =
        record.links.iter().filter(|link| link.module != 0).map(|link| (link.module, link.at)).collect();
    if linked.is_empty() {
        return Ok(());
    }
    let modules = earliest_by_id(linked.iter().copied());
    // Any module of an agent that stopped reporting can have caused the notification.
    let agents = earliest_by_id(
        record.links.iter().filter(|link| link.is_whole_agent()).map(|link| (link.agent, link.at)),
    );
    let of_agents: Vec<(u32, i64)> =
        sqlx::query_as(MODULES_OF_AGENTS).bind(agents).fetch_all(&mut *c).await?;
    let notified =
        earliest_by_id(linked.into_iter().chain(of_agents).map(|(id, at)| (id, at - CLOCK_TOLERANCE_S)));
    let until = if record.incident.closed_at == 0 { i64::MAX } else { record.incident.closed_at };
    let limit = MAX_RELATED as u64 + 1;
    let query = sqlx::query_as(RELATED_EVENTS).bind(&modules).bind(until).bind_scope(scope).bind(limit);
    let events: Vec<(u64, u32, i64, u8, String)> = query.fetch_all(&mut *c).await?;
    let channels = NotificationScope::read(c, scope).await?.channel_ids();
    let query = sqlx::query_as(RELATED_NOTIFICATIONS).bind(notified).bind(until).bind_scope(scope);
    let query = query.bind(&channels).bind(&channels).bind(limit);
    let notifications: Vec<NotificationColumns> = query.fetch_all(&mut *c).await?;
    record.is_truncated = events.len().max(notifications.len()) > MAX_RELATED;
    for (id, agent, at, severity, text) in events.into_iter().take(MAX_RELATED).rev() {
        record.events.push(RelatedEvent { id, agent, at, severity, text: mask_quoted(&text) });
    }
    for (id, agent, queued_ms, sent_ms, kind, state, channel) in
        notifications.into_iter().take(MAX_RELATED).rev()
    {
        let (at, is_recovery) = (queued_ms.max(sent_ms) / 1000, kind == "recovered");
        let state = NotificationState::from_name(&state);
        record.notifications.push(RelatedNotification { id, agent, at, is_recovery, state, channel });
    }
    Ok(())
}

impl Store {
    /// Returns a page of the matching incidents and their total number. The newest come first, and closed ones last.
    #[boxed]
    pub async fn incidents(&self, filter: &IncidentFilter) -> Result<(Vec<IncidentRow>, u64), StoreError> {
        let values = filter_values(filter)?;
        let query = |sql: &'static str| {
            let query = values.iter().fold(sqlx::query(sql), |query, value| query.bind(value.clone()));
            query.bind_scope(self.scope())
        };
        let (list, count) = (query(LIST).bind(filter.limit).bind(filter.offset), query(COUNT));
        read!(self, "listing incidents", |c| {
            let total: i64 = count.fetch_one(&mut *c).await?.try_get(0)?;
            let rows = list.fetch_all(c).await?;
            Ok((rows.iter().map(parse_row).collect::<Result<Vec<_>, _>>()?, total.unsigned_abs()))
        })
    }

    /// Returns an incident.
    #[boxed]
    pub async fn incident(&self, id: u32) -> Result<IncidentRow, StoreError> {
        read!(self, "reading an incident", |c| incident(c, id, self.scope()).await)
    }

    /// Returns an incident with its notes, attachments, links and related activity.
    #[boxed]
    pub async fn incident_record(&self, id: u32) -> Result<IncidentRecord, StoreError> {
        read!(self, "reading an incident's timeline", |c| {
            let mut record = IncidentRecord {
                incident: incident(c, id, self.scope()).await?,
                notes: text_entries(c, NOTES, id).await?,
                changes: text_entries(c, LOG, id).await?,
                attachments: attachments::list(c, id).await?,
                links: links::list(c, id, self.scope()).await?,
                ..IncidentRecord::default()
            };
            Box::pin(add_related(c, &mut record, self.scope())).await?;
            Ok(record)
        })
    }
}
