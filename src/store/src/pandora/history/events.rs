//! Writes imported events. A bit per source ID records each, so that none returns after it was archived or deleted.

use crate::db::bulk::{Binder, Bulk, truncate};
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::monitoring::events::EventNote;
use crate::{CommitError, Store, StoreError, Writer, boxed};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, BTreeSet, HashMap};

const IDS_PER_ROW: i64 = 64;
const VALIDATED: u8 = 1;
const MAX_NOTE_CHARS: usize = 1000;

statements! {
    KNOWN = "SELECT k.first_id, k.imported, k.validated FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT PATH '$')) v \
        STRAIGHT_JOIN timport_event k ON k.first_id=v.id";
    LAST_ID = "SELECT CAST(COALESCE(MAX(id_event), 0) AS UNSIGNED) FROM tevent";
    /// The IDs of one statement need not be consecutive.
    NEW_IDS = "SELECT source, id_event FROM tevent WHERE id_event>? AND source LIKE 'pandora:%'";
    VALIDATE = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]')) v \
        STRAIGHT_JOIN tpandora_event p ON p.source_id=v.id STRAIGHT_JOIN tevent e ON e.id_event=p.id_event \
        SET e.status=1, e.ack_utimestamp=v.t WHERE e.status<>1";
    ADD_NOTES = "INSERT INTO tevent_note (id_event, utimestamp, id_user, note) SELECT p.id_event, v.t, v.author, v.note \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, id BIGINT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]', \
        author VARCHAR(150) CHARACTER SET utf8mb4 PATH '$[2]', note VARCHAR(1000) CHARACTER SET utf8mb4 PATH '$[3]')) v \
        STRAIGHT_JOIN tpandora_event p ON p.source_id=v.id LEFT JOIN tevent_note o ON o.id_event=p.id_event \
        AND o.utimestamp=v.t AND o.note=v.note COLLATE utf8mb4_bin WHERE o.id_note IS NULL ORDER BY v.n";
}
pub(super) const INSERT: Bulk = Bulk {
    head: "INSERT INTO tevent (id_agent, id_agent_module, id_group, status, utimestamp, ack_utimestamp, event_type, \
        severity, event, data, module_status, source) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    idempotent: false,
};
pub(super) const INSERT_DETAILS: Bulk = Bulk {
    head: "INSERT INTO tpandora_event (id_event, source_id, id_extra, detail) VALUES ",
    row: "(?,?,?,?)",
    tail: "",
    idempotent: false,
};
pub(super) const SAVE_KNOWN: Bulk = Bulk {
    head: "INSERT INTO timport_event (first_id, imported, validated) VALUES ",
    row: "(?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE imported=imported|VALUES(imported), validated=validated|VALUES(validated)",
    idempotent: true,
};

/// An event of the source, with Elpis's IDs for its agent, module and group.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)] // as in `tevent` and `tpandora_event`
pub struct ImportedEvent {
    pub source_id: i64,
    pub agent: u64,
    pub module: u64,
    pub group: u64,
    pub status: u8,
    pub utimestamp: i64,
    pub ack_utimestamp: i64,
    pub event_type: String,
    pub severity: u8,
    pub text: String,
    pub data: String,
    pub module_status: u8,
    pub id_extra: String,
    pub detail: String,
    pub notes: Vec<EventNote>,
}

impl ImportedEvent {
    /// A longer text is shortened.
    pub const MAX_TEXT_CHARS: usize = 2000;

    fn source(&self) -> String {
        format!("pandora:{}", self.source_id)
    }
}

/// The events that have been imported, and those whose validation has.
#[derive(Clone, Debug, Default)]
pub struct KnownEvents(BTreeMap<i64, (u64, u64)>);

/// Returns the row and the bit of a source ID.
fn position(id: i64) -> (i64, u64) {
    (id - id.rem_euclid(IDS_PER_ROW), 1 << id.rem_euclid(IDS_PER_ROW))
}

impl KnownEvents {
    /// Returns whether the event has been imported.
    pub fn contains(&self, source_id: i64) -> bool {
        let (row, bit) = position(source_id);
        self.0.get(&row).is_some_and(|(imported, _)| imported & bit != 0)
    }

    async fn read(c: &mut MySqlConnection, ids: &[i64]) -> Result<KnownEvents, sqlx::Error> {
        let list = json!(BTreeSet::from_iter(ids.iter().map(|id| position(*id).0))).to_string();
        let rows: Vec<(i64, u64, u64)> = sqlx::query_as(KNOWN).bind(list).fetch_all(c).await?;
        Ok(KnownEvents(
            rows.into_iter().map(|(row, imported, validated)| (row, (imported, validated))).collect(),
        ))
    }

    async fn save(self, c: &mut MySqlConnection) -> Result<(), sqlx::Error> {
        let bind = |q: &mut Binder, (row, (imported, validated)): &(i64, (u64, u64))| {
            q.add(*row);
            q.add(*imported);
            q.add(*validated);
        };
        SAVE_KNOWN.run(c, &Vec::from_iter(self.0), |_| 32, bind).await
    }
}

impl Store {
    /// Returns which of these events have been imported.
    #[boxed]
    pub async fn known_events(&self, source_ids: &[i64]) -> Result<KnownEvents, StoreError> {
        read!(self, "reading the imported events", |c| Ok(KnownEvents::read(c, source_ids).await?))
    }

    /// Stores the new events. The others get their new notes and, once, their validation.
    #[boxed]
    pub async fn import_events(&self, w: &Writer, events: &[ImportedEvent]) -> Result<(), CommitError> {
        Ok(fenced!(self, w, "importing events", |c| write(c, events).await)?)
    }
}

async fn write(c: &mut MySqlConnection, events: &[ImportedEvent]) -> Result<(), TxAbort> {
    let ids = Vec::from_iter(events.iter().map(|event| event.source_id));
    // Saving no bits locks the rows against a console that has taken over the import.
    let empty = KnownEvents(ids.iter().map(|id| (position(*id).0, (0, 0))).collect());
    empty.save(c).await?;
    let mut known = KnownEvents::read(c, &ids).await?;
    let (mut new, mut validations, mut notes) = (Vec::new(), Vec::new(), Vec::new());
    for event in events {
        let (row, bit) = position(event.source_id);
        let (imported, validated) = known.0.entry(row).or_default();
        if *imported & bit == 0 {
            new.push(event.clone());
        } else if event.status == VALIDATED && *validated & bit == 0 {
            validations.push((event.source_id, event.ack_utimestamp));
        }
        *imported |= bit;
        *validated |= if event.status == VALIDATED { bit } else { 0 };
        for EventNote { user, at, note } in &event.notes {
            for part in Vec::from_iter(note.chars()).chunks(MAX_NOTE_CHARS) {
                notes.push((event.source_id, *at, truncate(user, 150), String::from_iter(part)));
            }
        }
    }
    insert(c, new).await?;
    sqlx::query(VALIDATE).bind(json!(validations).to_string()).execute(&mut *c).await?;
    for notes in notes.chunks(500) {
        sqlx::query(ADD_NOTES).bind(json!(notes).to_string()).execute(&mut *c).await?;
    }
    Ok(known.save(c).await?)
}

async fn insert(c: &mut MySqlConnection, events: Vec<ImportedEvent>) -> Result<(), sqlx::Error> {
    let last_id: u64 = sqlx::query_scalar(LAST_ID).fetch_one(&mut *c).await?;
    let bind = |q: &mut Binder, event: &ImportedEvent| {
        q.add(event.agent);
        q.add(event.module);
        q.add(event.group);
        q.add(event.status);
        q.add(event.utimestamp);
        q.add(event.ack_utimestamp);
        q.add(truncate(&event.event_type, 40));
        q.add(event.severity);
        q.add(truncate(&event.text, ImportedEvent::MAX_TEXT_CHARS));
        q.add(truncate(&event.data, ImportedEvent::MAX_TEXT_CHARS));
        q.add(event.module_status);
        q.add(event.source());
    };
    INSERT.run(c, &events, |event| event.text.len() + event.data.len() + 200, bind).await?;
    let ids: Vec<(String, u64)> = sqlx::query_as(NEW_IDS).bind(last_id).fetch_all(&mut *c).await?;
    let ids: HashMap<String, u64> = ids.into_iter().collect();
    let bind = |q: &mut Binder, event: &ImportedEvent| {
        q.add(ids.get(&event.source()).copied());
        q.add(event.source_id);
        q.add(truncate(&event.id_extra, 255));
        q.add(event.detail.as_str());
    };
    INSERT_DETAILS.run(c, &events, |event| event.detail.len() + 300, bind).await
}
