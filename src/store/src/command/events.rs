//! The command that sets the status of events and adds notes to them.

use super::{Act, Applied, Command, Touched};
use crate::StoreError;
use crate::batch::Stop;
use crate::statements::statements;
use elpis_monitor::setting::long;
use sqlx::mysql::MySqlConnection;

/// Maximum number of events in one command.
const MOST: usize = 10_000;

statements! {
    EVENTS_THERE = "SELECT COUNT(*) FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tevent e ON e.id_event=v.id";
    MARK_EVENTS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v STRAIGHT_JOIN tevent e \
        ON e.id_event=v.id SET e.status=?, e.ack_utimestamp=?";
    NOTE_EVENTS = "INSERT INTO tevent_note (id_event, utimestamp, id_user, note) SELECT v.id, ?, ?, ? \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v";
}

/// The workflow status of an event. The discriminants are the stored values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum EventState {
    /// Not reviewed yet.
    New = 0,
    /// No further action is needed.
    #[default]
    Validated = 1,
    /// An operator is working on the event.
    InProcess = 2,
}

impl EventState {
    /// All statuses, with the names that users enter.
    pub const WORDS: [(&str, EventState); 3] = [
        ("validated", EventState::Validated),
        ("in_process", EventState::InProcess),
        ("new", EventState::New),
    ];

    /// Parses a status name.
    ///
    /// # Errors
    /// If the name is not in [`EventStatus::NAMES`].
    pub fn typed(word: &str) -> Result<EventState, String> {
        let known = EventState::WORDS.iter().find(|(known, _)| *known == word);
        let odd = || format!("{word:?} is not a valid event status; use validated, in_process or new");
        known.map(|(_, state)| *state).ok_or_else(odd)
    }
}

/// Sets the status of events, adds a note to them, or both.
#[derive(Clone, Debug, Default)]
pub struct MarkEvents {
    /// Event IDs.
    pub ids: Vec<u64>,
    /// The new status; `None` = only add a note.
    pub state: Option<EventState>,
    /// The user who makes the change.
    pub user: String,
    /// The note to add; empty = none.
    pub note: String,
}

impl Command for MarkEvents {
    type Done = ();
    const DOING: &'static str = "updating events";

    fn check(&self) -> Result<(), StoreError> {
        if self.ids.is_empty() || self.ids.len() > MOST {
            return Err(StoreError::Invalid(format!("specify 1 to {MOST} events")));
        }
        if self.state.is_none() && self.note.trim().is_empty() {
            return Err(StoreError::Invalid("specify a status or a note for the events".to_owned()));
        }
        long(&self.note, 1000).map(|_| ()).map_err(|why| StoreError::Invalid(format!("note: {why}")))
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let mut ids = self.ids.clone();
        ids.sort_unstable();
        ids.dedup();
        let list = serde_json::Value::from(ids.clone()).to_string();
        let there: i64 = sqlx::query_scalar(EVENTS_THERE).bind(&list).fetch_one(&mut *c).await?;
        if usize::try_from(there) != Ok(ids.len()) {
            let text = "event with one of these IDs that can still be updated; old events are deleted or archived \
             to the history database";
            return Err(StoreError::NotFound(text.to_owned()).into());
        }
        if let Some(state) = self.state {
            let at = if state == EventState::New { 0 } else { now };
            sqlx::query(MARK_EVENTS).bind(&list).bind(state as u8).bind(at).execute(&mut *c).await?;
        }
        let note = self.note.trim();
        if !note.is_empty() {
            let query = sqlx::query(NOTE_EVENTS).bind(now).bind(&self.user).bind(note).bind(&list);
            query.execute(&mut *c).await?;
        }
        let touched = |id: &u64| {
            let number = u32::try_from(*id).unwrap_or(0);
            Touched::new(Act::Changed, "event", number, &format!("event {id}"))
        };
        Ok(Applied { done: (), touched: ids.iter().map(touched).collect() })
    }
}
