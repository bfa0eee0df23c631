//! The command that sets the status of events and adds notes to them.

use crate::StoreError;
use crate::db::command::{Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use async_trait::async_trait;
use elpis_monitor::setting::check_length;
use sqlx::mysql::MySqlConnection;

/// Maximum number of events in one command.
const MAX_EVENTS: usize = 10_000;

statements! {
    EVENT_GROUPS = "SELECT e.id_group FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tevent e ON e.id_event=v.id";
    SET_STATUS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN tevent e \
        ON e.id_event=v.id SET e.status=?, e.ack_utimestamp=?";
    ADD_NOTES = "INSERT INTO tevent_note (id_event, utimestamp, id_user, note) SELECT v.id, ?, ?, ? \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v";
}

/// The workflow status of an event. The discriminants are the stored values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum EventStatus {
    /// Not reviewed yet.
    New = 0,
    /// No further action is needed.
    #[default]
    Validated = 1,
    /// An operator is working on the event.
    InProcess = 2,
}

impl EventStatus {
    /// All statuses, with the names that users enter.
    pub const NAMES: [(&str, EventStatus); 3] = [
        ("validated", EventStatus::Validated),
        ("in_process", EventStatus::InProcess),
        ("new", EventStatus::New),
    ];

    /// Parses a status name.
    ///
    /// # Errors
    /// If the name is not in [`EventStatus::NAMES`].
    pub fn parse(name: &str) -> Result<EventStatus, String> {
        let known = EventStatus::NAMES.iter().find(|(known, _)| *known == name);
        let invalid = || format!("{name:?} is not a valid event status; use validated, in_process or new");
        known.map(|(_, state)| *state).ok_or_else(invalid)
    }
}

/// Sets the status of events, adds a note to them, or both.
#[derive(Clone, Debug, Default)]
pub struct UpdateEvents {
    /// Event IDs.
    pub ids: Vec<u64>,
    /// The new status; `None` = only add a note.
    pub state: Option<EventStatus>,
    /// The user who makes the change.
    pub user: String,
    /// The note to add; empty = none.
    pub note: String,
}

#[async_trait]
impl Command for UpdateEvents {
    type Output = ();
    const DESCRIPTION: &'static str = "updating events";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        if self.ids.is_empty() || self.ids.len() > MAX_EVENTS {
            return Err(StoreError::invalid(format!("specify 1 to {MAX_EVENTS} events")));
        }
        if self.state.is_none() && self.note.trim().is_empty() {
            return Err(StoreError::invalid("specify a status or a note for the events"));
        }
        check_length(&self.note, 1000).map(|_| ()).map_err(|why| StoreError::field("note", why))
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let mut ids = self.ids.clone();
        ids.sort_unstable();
        ids.dedup();
        let list = serde_json::Value::from(ids.clone()).to_string();
        let groups: Vec<u32> = sqlx::query_scalar(EVENT_GROUPS).bind(&list).fetch_all(&mut *c).await?;
        let scope = CommandScope::current();
        if groups.iter().filter(|group| scope.view.contains(**group)).count() != ids.len() {
            let text = "event with one of these IDs that can still be updated; old events are deleted or archived \
                to the history database";
            return Err(StoreError::NotFound(text.to_owned()).into());
        }
        groups.iter().try_for_each(|group| scope.require_write(*group))?;
        if let Some(state) = self.state {
            let acknowledged_at = if state == EventStatus::New { 0 } else { now };
            sqlx::query(SET_STATUS)
                .bind(&list)
                .bind(state as u8)
                .bind(acknowledged_at)
                .execute(&mut *c)
                .await?;
        }
        let note = self.note.trim();
        if !note.is_empty() {
            let query = sqlx::query(ADD_NOTES).bind(now).bind(&self.user).bind(note).bind(&list);
            query.execute(&mut *c).await?;
        }
        let audit_change = |id: &u64| {
            let number = u32::try_from(*id).unwrap_or(0);
            AuditChange::new(AuditAction::Changed, "event", number, &format!("event {id}"))
        };
        Ok(Applied { output: (), affected: ids.iter().map(audit_change).collect() })
    }
}
