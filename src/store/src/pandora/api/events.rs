//! Events with the fields that only Pandora FMS has. Archived events are not included.

use crate::db::columns::Reader;
use crate::db::command::{
    Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets, agent_scope,
};
use crate::db::like::contains_pattern;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, Result, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::events::{MAX_EXAMINED_HITS, scoped_event_text};
use crate::{EventStatus, Scope, ScopedStore, StoreError, UpdateEvents, boxed};
use async_trait::async_trait;
use elpis_monitor::check::secret_names::{is_hidden_hit, mask_quoted};
use elpis_monitor::setting::check_length;
use elpis_monitor::{AgentId, GroupId, ModuleId};
use sqlx::mysql::{MySql, MySqlArguments, MySqlConnection, MySqlRow};
use sqlx::query::Query;
use std::collections::BTreeMap;

/// The tables and conditions of an [`EventSearch`].
macro_rules! matching {
    () => {
        concat!(
            " FROM tevent e LEFT JOIN tpandora_event p ON p.id_event=e.id_event \
            LEFT JOIN tagent a ON a.id_agent=e.id_agent AND ", in_scope!("a.id_group"),
            " LEFT JOIN tagent_module m ON m.id_agent_module=e.id_agent_module AND m.id_agent=a.id_agent \
            WHERE (? IS NULL OR e.severity=?) AND (? IS NULL OR e.id_group=?) AND (? IS NULL OR e.utimestamp>=?) \
            AND (? IS NULL OR e.utimestamp<=?) \
            AND (?='' OR FIND_IN_SET(e.status, ?)) AND (?='' OR a.alias=?) AND (?='' OR LOWER(m.name)=LOWER(?)) \
            AND (?='' OR JSON_VALUE(p.detail, '$.id_usuario')=?) \
            AND (?='' OR COALESCE(LOCATE(?, JSON_VALUE(p.detail, '$.event_type')), LOCATE(?, e.event_type))>0) \
            AND (?='' OR IF(?, e.event, ", scoped_event_text!(), ") LIKE ?) AND ", in_scope!("e.id_group")
        )
    };
}

statements! {
    LIST = concat!("SELECT e.id_event, p.source_id, e.id_agent, e.id_agent_module, e.id_group, e.status, e.utimestamp, \
        e.ack_utimestamp, e.event_type, e.severity, IF(?, e.event, ", scoped_event_text!(), "), e.data, e.module_status, e.source, \
        p.id_extra, p.detail, a.name", matching!(), " ORDER BY e.utimestamp, e.id_event LIMIT ? OFFSET ?");
    SEVERITIES = concat!("SELECT e.severity, COUNT(*)", matching!(), " GROUP BY e.severity ORDER BY e.severity");
    STATUS = concat!("SELECT e.id_event, e.status FROM tevent e WHERE e.id_event=? AND ", in_scope!("e.id_group"));
    STATUS_BY_SOURCE_ID = concat!("SELECT e.id_event, e.status FROM tpandora_event p JOIN tevent e ON e.id_event=p.id_event \
        WHERE p.source_id=? AND p.source_id>0 AND ", in_scope!("e.id_group"), " LIMIT 1");
    OPEN_BY_EXTRA_ID = concat!("SELECT e.id_event FROM tpandora_event p JOIN tevent e ON e.id_event=p.id_event \
        WHERE p.id_extra=? AND e.status<>1 AND ", in_scope!("e.id_group"), " LIMIT 1000");
    INSERT = "INSERT INTO tevent (id_agent, id_agent_module, id_group, status, utimestamp, ack_utimestamp, event_type, severity, \
        event, data, module_status, source) VALUES (?,?,?,?,?,?,'system',?,?,'',0,'api.php')";
    INSERT_DETAIL = "INSERT INTO tpandora_event (id_event, source_id, id_extra, detail) VALUES (?,0,?,?)";
}

pub(super) const DELETE_ORPHANS: &str = "DELETE d FROM (SELECT p.id_event AS id FROM tpandora_event p \
    LEFT JOIN tevent e ON e.id_event=p.id_event WHERE e.id_event IS NULL LIMIT ?) gone \
    STRAIGHT_JOIN tpandora_event d ON d.id_event=gone.id";

/// A filter for events. A field that is empty or `None` matches all.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)] // self-explanatory
pub struct EventSearch {
    pub severity: Option<i64>,
    pub group: Option<GroupId>,
    pub from: Option<i64>,
    pub to: Option<i64>,
    /// Status numbers, separated by commas.
    pub statuses: String,
    pub agent_alias: String,
    pub module_name: String,
    pub user: String,
    /// A part of the type.
    pub event_type: String,
    /// A part of the text.
    pub text: String,
}

impl EventSearch {
    /// Binds the parameters of `matching!`.
    fn bind<'q>(
        &self,
        query: Query<'q, MySql, MySqlArguments>,
        scope: &Scope,
    ) -> Query<'q, MySql, MySqlArguments> {
        let mut query = query.bind_scope(scope);
        for number in [self.severity, self.group.map(|id| i64::from(id.0)), self.from, self.to] {
            query = query.bind(number).bind(number);
        }
        for text in [&self.statuses, &self.agent_alias, &self.module_name, &self.user, &self.event_type] {
            query = query.bind(text.clone()).bind(text.clone());
        }
        let query = query.bind(self.event_type.clone()).bind(self.text.clone()).bind(scope.is_all());
        query.bind(contains_pattern(&self.text)).bind_scope(scope)
    }
}

/// A stored event.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // as in `EventRow`
pub struct EventRecord {
    pub id: u64,
    /// Its ID in Pandora FMS; 0 = it was not imported.
    pub source_id: u64,
    pub agent: AgentId,
    pub module: ModuleId,
    pub group: GroupId,
    pub status: u8,
    pub utimestamp: i64,
    pub ack_utimestamp: i64,
    pub event_type: String,
    pub severity: u8,
    pub text: String,
    pub data: String,
    pub module_status: u8,
    pub source: String,
    pub extra_id: String,
    /// Further values, by their column in Pandora FMS.
    pub detail: BTreeMap<String, String>,
    /// Empty if the agent was deleted or has left the scope.
    pub agent_name: String,
}

fn record(row: &MySqlRow) -> Result<EventRecord> {
    let mut r = Reader::new(row);
    Ok(EventRecord {
        id: r.take()?,
        source_id: r.take::<Option<u64>>()?.unwrap_or(0),
        agent: AgentId(r.take()?),
        module: ModuleId(r.take()?),
        group: GroupId(r.take()?),
        status: r.take()?,
        utimestamp: r.take()?,
        ack_utimestamp: r.take()?,
        event_type: r.take()?,
        severity: r.take()?,
        text: r.take()?,
        data: r.take()?,
        module_status: r.take()?,
        source: r.take()?,
        extra_id: r.take::<Option<String>>()?.unwrap_or_default(),
        detail: serde_json::from_str(r.take::<Option<String>>()?.as_deref().unwrap_or("{}"))
            .map_err(|error| sqlx::Error::Decode(error.into()))?,
        agent_name: r.take::<Option<String>>()?.unwrap_or_default(),
    })
}

impl ScopedStore {
    /// Returns matching events, oldest first.
    #[boxed]
    pub async fn event_records(
        &self,
        search: &EventSearch,
        limit: u32,
        offset: u32,
    ) -> Result<Vec<EventRecord>> {
        // The events of deleted checks may have a name from an earlier release.
        let events = self.unmasked_records(search, limit, offset).await?.into_iter();
        let visible = events.filter(|event| !is_hidden_hit(&event.text, &search.text));
        Ok(visible.map(|event| EventRecord { text: mask_quoted(&event.text), ..event }).collect())
    }

    async fn unmasked_records(
        &self,
        search: &EventSearch,
        limit: u32,
        offset: u32,
    ) -> Result<Vec<EventRecord>> {
        read!(self.store, "reading events", |c| {
            let query = search.bind(sqlx::query(LIST).bind(self.scope.is_all()), &self.scope);
            query
                .bind(limit)
                .bind(offset)
                .fetch_all(&mut *c)
                .await?
                .iter()
                .map(record)
                .collect::<Result<Vec<_>>>()
        })
    }

    /// Returns the severities of matching events in ascending order, each with its number of events.
    #[boxed]
    pub async fn event_severities(&self, search: &EventSearch) -> Result<Vec<(u8, i64)>> {
        let mut counts: Vec<(u8, i64)> = read!(self.store, "counting events", |c| {
            let rows = search.bind(sqlx::query(SEVERITIES), &self.scope).fetch_all(&mut *c).await?;
            Ok(rows.iter().map(sqlx::FromRow::from_row).collect::<Result<Vec<(u8, i64)>, sqlx::Error>>()?)
        })?;
        if search.text.is_empty() {
            return Ok(counts);
        }
        let hits = self.unmasked_records(search, MAX_EXAMINED_HITS, 0).await?;
        let hidden: Vec<u8> = hits
            .iter()
            .filter(|hit| is_hidden_hit(&hit.text, &search.text))
            .map(|hit| hit.severity)
            .collect();
        counts.retain_mut(|(severity, count)| {
            *count -= hidden.iter().filter(|one| **one == *severity).count() as i64;
            *count > 0 && hidden.len() < hits.len()
        });
        Ok(counts)
    }

    /// Returns the ID and the status of the event that has an ID in Pandora FMS or in Elpis.
    #[boxed]
    pub async fn event_status(&self, id: u64, is_source_id: bool) -> Result<Option<(u64, u8)>> {
        let sql = if is_source_id { STATUS_BY_SOURCE_ID } else { STATUS };
        read!(self.store, "reading an event", |c| {
            Ok(sqlx::query_as::<_, (u64, u8)>(sql)
                .bind(id)
                .bind_scope(&self.scope)
                .fetch_optional(&mut *c)
                .await?)
        })
    }
}

/// Adds a script's event. Its type in Elpis is always `system`, because graphs rely on the other types.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // as in `EventRecord`
pub struct AddEvent {
    pub agent: AgentId,
    /// One of the agent's modules, or 0.
    pub module: ModuleId,
    pub group: GroupId,
    pub status: EventStatus,
    pub severity: u8,
    pub text: String,
    /// Unless it is empty, the earlier events with this ID are validated.
    pub extra_id: String,
    pub detail: BTreeMap<String, String>,
    /// The author of the note.
    pub user: String,
    pub note: String,
}

#[async_trait]
impl Command for AddEvent {
    /// The event's ID, and the number of events that it has validated.
    type Output = (u64, usize);
    const DESCRIPTION: &'static str = "adding an event";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<()> {
        let detail: String = self.detail.values().map(String::as_str).collect();
        for (field, text, max) in [
            ("text", &self.text, 2_000),
            ("extra ID", &self.extra_id, 255),
            ("comment", &self.note, 1_000),
            ("other fields", &detail, 8_000),
        ] {
            check_length(text, max).map_err(|why| StoreError::field(field, why))?;
        }
        if self.severity > 6 {
            return Err(StoreError::field("severity", "use a number from 0 to 6"));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<(u64, usize)>, TxAbort> {
        let scope = CommandScope::current();
        scope.require_write(self.group.0)?;
        if self.agent.0 != 0 {
            agent_scope::require_ids(c, &[self.agent]).await?;
        }
        let mut affected = Vec::new();
        if !self.extra_id.is_empty() {
            let query = sqlx::query_scalar::<_, u64>(OPEN_BY_EXTRA_ID).bind(&self.extra_id);
            let ids = query.bind_scope(&scope.write.intersection(&scope.view)).fetch_all(&mut *c).await?;
            let validate =
                UpdateEvents { ids, state: Some(EventStatus::Validated), ..UpdateEvents::default() };
            affected = validate.apply(c, now).await?.affected;
        }
        let acknowledged_at = if self.status == EventStatus::New { 0 } else { now };
        let insert = sqlx::query(INSERT)
            .bind(self.agent.0)
            .bind(self.module.0)
            .bind(self.group.0)
            .bind(self.status as u8);
        let insert = insert.bind(now).bind(acknowledged_at).bind(self.severity).bind(&self.text);
        let id = insert.execute(&mut *c).await?.last_insert_id();
        let detail = serde_json::json!(self.detail).to_string();
        sqlx::query(INSERT_DETAIL).bind(id).bind(&self.extra_id).bind(detail).execute(&mut *c).await?;
        let annotate =
            UpdateEvents { ids: vec![id], state: None, user: self.user.clone(), note: self.note.clone() };
        annotate.apply(c, now).await?;
        let output = (id, affected.len());
        affected.insert(
            0,
            AuditChange::new(
                AuditAction::Added,
                "event",
                u32::try_from(id).unwrap_or(0),
                &format!("event {id}"),
            ),
        );
        Ok(Applied { output, affected })
    }
}
