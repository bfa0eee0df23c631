//! What the main database records about the history database: its location and the archiving progress.

use crate::Error;
use crate::backup::checksums::query_value;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sqlx::mysql::MySqlConnection;

const SELECT_HOST: &str = "SELECT value FROM elpis.tconfig WHERE token='history_db_host'";
const SELECT_ID: &str = "SELECT value FROM elpis.tconfig WHERE token='history_db_id'";
const SELECT_PROGRESS: &str = "SELECT value FROM elpis.tjob_memory WHERE name='history'";
/// The fields of the archiving progress for numeric samples, text samples and events.
const KINDS: [&str; 3] = ["numbers", "texts", "events"];

/// Where a cluster's history database runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HistoryLocation {
    /// The cluster has no history database.
    None,
    Nodes,
    External,
    /// Not recorded, because an older version created the backup.
    #[default]
    #[serde(other)]
    Unknown,
}

/// How far archiving has progressed. The arrays hold a Unix time for each kind of data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ArchivePosition {
    /// ID of the history database.
    pub(super) database: String,
    /// Everything older has been copied to the history database.
    pub(super) copied: [i64; 3],
    /// Everything older may have been deleted from the main database.
    pub(super) moved: [i64; 3],
}

impl ArchivePosition {
    /// Returns whether a copy that started at this position has every row that a main database at position
    /// `main` has deleted after archiving it.
    pub(super) fn covers(&self, main: &ArchivePosition) -> bool {
        self.database == main.database
            && self.copied.iter().zip(main.moved).all(|(copied, moved)| moved <= *copied)
    }
}

/// Reads the location of the history database from a main database.
pub(in crate::backup) async fn read_location(conn: &mut MySqlConnection) -> Result<HistoryLocation, Error> {
    Ok(match query_value(conn, SELECT_HOST).await?.as_str() {
        "" => HistoryLocation::None,
        "here" => HistoryLocation::Nodes,
        _ => HistoryLocation::External,
    })
}

/// Reads the archiving position from a main database. Returns `None` unless the nodes run its history
/// database.
pub(super) async fn read_position(conn: &mut MySqlConnection) -> Result<Option<ArchivePosition>, Error> {
    if read_location(conn).await? != HistoryLocation::Nodes {
        return Ok(None);
    }
    let database = query_value(conn, SELECT_ID).await?;
    let progress: Value = match query_value(conn, SELECT_PROGRESS).await?.as_str() {
        "" => Value::Null,
        json => serde_json::from_str(json)
            .map_err(|error| Error::Other(format!("cannot parse the archiving progress: {error}")))?,
    };
    // The progress refers to the previous history database until the first pass for a new one starts.
    let progress = if progress["id"] == database.as_str() { progress } else { Value::Null };
    let times = |field: &str| KINDS.map(|kind| progress[kind][field].as_i64().unwrap_or(0));
    Ok(Some(ArchivePosition { copied: times("copied"), moved: times("moved"), database }))
}
