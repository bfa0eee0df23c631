//! Commands that add and delete the notes of an incident.

use super::settings::parse_text;
use super::{lock, log_change, part_not_found, touch, with_part};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, Command, GroupTargets, StoreError};
use async_trait::async_trait;
use sqlx::mysql::MySqlConnection;

const MAX_NOTES: i64 = 500;
const MAX_NOTE_CHARS: usize = 4000;

statements! {
    NOTE_BY_REQUEST = "SELECT id_note FROM tnote WHERE request_key=?";
    COUNT_NOTES = "SELECT COUNT(*) FROM tnote WHERE id_incidence=?";
    INSERT_NOTE = "INSERT INTO tnote (id_incidence, utimestamp, id_user, note, request_key) VALUES (?,?,?,?,?)";
    NOTE = "SELECT id_user, note FROM tnote WHERE id_incidence=? AND id_note=?";
    DELETE_NOTE = "DELETE FROM tnote WHERE id_note=?";
}

/// Adds a note to an incident, and returns the note's ID.
#[derive(Clone, Debug)]
pub struct AddNote {
    /// Incident ID.
    pub incident: u32,
    /// The text, as entered.
    pub note: String,
    /// The author.
    pub user: String,
    /// A random key, by which a retry recognizes the note that the first attempt committed.
    pub request_key: [u8; 16],
}

#[async_trait]
impl Command for AddNote {
    type Output = u32;
    const DESCRIPTION: &'static str = "adding a note to an incident";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, TxAbort> {
        let audit = lock(c, self.incident).await?;
        let key = self.request_key.as_slice();
        let committed: Option<u32> =
            sqlx::query_scalar(NOTE_BY_REQUEST).bind(key).fetch_optional(&mut *c).await?;
        if let Some(id) = committed {
            return Ok(Applied { output: id, affected: Vec::new() });
        }
        let invalid = |why: &str| StoreError::field("note", why);
        let note = parse_text(&self.note, MAX_NOTE_CHARS).map_err(|why| invalid(&why))?;
        if note.is_empty() {
            return Err(invalid("enter a text").into());
        }
        let count: i64 = sqlx::query_scalar(COUNT_NOTES).bind(self.incident).fetch_one(&mut *c).await?;
        if count >= MAX_NOTES {
            let why =
                format!("an incident has at most {MAX_NOTES} notes; delete one, or open another incident");
            return Err(invalid(&why).into());
        }
        let insert = sqlx::query(INSERT_NOTE).bind(self.incident).bind(now).bind(&self.user).bind(&note);
        let id = u32::try_from(insert.bind(key).execute(&mut *c).await?.last_insert_id()).unwrap_or(0);
        touch(c, self.incident, now).await?;
        Ok(Applied::single(id, with_part(audit, "note", "", &note)))
    }
}

/// Deletes a note. The timeline records whose note was deleted.
#[derive(Clone, Debug)]
pub struct DeleteNote {
    /// Incident ID.
    pub incident: u32,
    /// Note ID.
    pub id: u32,
    /// The user who deletes it.
    pub user: String,
}

#[async_trait]
impl Command for DeleteNote {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a note of an incident";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let audit = lock(c, self.incident).await?;
        let row: Option<(String, String)> =
            sqlx::query_as(NOTE).bind(self.incident).bind(self.id).fetch_optional(&mut *c).await?;
        let (author, note) = row.ok_or_else(|| part_not_found("note", self.id, self.incident))?;
        sqlx::query(DELETE_NOTE).bind(self.id).execute(&mut *c).await?;
        log_change(c, self.incident, &self.user, &format!("Deleted a note by {author}."), now).await?;
        Ok(Applied::single((), with_part(audit, "note", &note, "")))
    }
}
