//! Restores a copy into the history database of a cluster whose main database has just been restored. The rows
//! are loaded into new tables, which replace the existing ones only once they are complete.

use super::chunk::is_corruption;
use super::conversion::PAUSE_TOKEN;
use super::plan::restore_candidates;
use super::position::{ArchivePosition, read_position};
use super::repository::{Chunk, Index, Repository, format_day};
use super::server::{HistoryServer, LOADING_PREFIX, REPLACED_PREFIX, Table, VIEWS, identifier};
use crate::Error;
use crate::backup::data_keys::KeyRing;
use crate::backup::local_node::{cluster_uuid, history_password};
use crate::backup::pause::resume_archiving;
use crate::backup::{BackupEntry, ensure_free_space, with_timeout};
use crate::datadir::DatabaseDir;
use crate::sql::{connect, quoted};
use elpis_age::SecretKey;
use elpis_node_api::{DatabaseKind, Method};
use elpis_secrets::Location;
use sqlx::mysql::MySqlConnection;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time allowed for the node to create and start the history database.
const START_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of lost days that a message names.
const MAX_LISTED_DAYS: usize = 10;

const PASSWORD: Location<'static> = Location { table: "tdelivery", column: "value", row: "history_db_pass" };
const SET_PASSWORD: &str = "UPDATE elpis.tdelivery SET value=? WHERE token='history_db_pass'";
const SET_CLUSTER: &str = "UPDATE elpis.tconfig SET value=? WHERE token='history_db_cluster'";

/// The pending restore of a history database that ran on the nodes.
#[derive(Debug)]
pub struct HistoryRestore {
    /// ID of the history database that the restored main database refers to.
    database: String,
    /// The copy to restore, or `None` if the backup has no usable one. An error is reported only when the
    /// restore runs, so that it does not prevent the restore of the main database.
    copy: Result<Option<ChosenCopy>, Error>,
    /// Whether the backup is this cluster's, so that the node may still have the history database.
    is_own_backup: bool,
}

/// The copy that a restore loads.
#[derive(Debug)]
struct ChosenCopy {
    repository: Repository,
    index: Index,
    /// Whether the copy has all rows that the restored main database no longer has.
    is_sufficient: bool,
}

impl HistoryRestore {
    /// Chooses the copy for the main database on `conn`, which has been restored to the time `target`, and gives
    /// that database this cluster's access to the history database. Returns `None` if the nodes ran none.
    pub(in crate::backup) async fn prepare(
        conn: &mut MySqlConnection,
        entry: &BackupEntry,
        target: i64,
        (secrets, keys): (&[SecretKey], &KeyRing),
        node: &Path,
    ) -> Result<Option<HistoryRestore>, Error> {
        let Some(position) = read_position(conn).await? else { return Ok(None) };
        let copy = ChosenCopy::find(entry, &position, target, secrets).await;
        let uuid = cluster_uuid(node)?;
        let is_own_backup = uuid == entry.manifest.uuid;
        let password = keys.encrypt(conn, PASSWORD, &history_password(node)?).await?;
        for (sql, value) in [(SET_PASSWORD, password), (SET_CLUSTER, uuid)] {
            let update = sqlx::query(sql).bind(value).execute(&mut *conn);
            let updated = with_timeout("the restored server did not respond", update).await?;
            updated.map_err(|error| Error::Sql("updating the history settings", error))?;
        }
        Ok(Some(HistoryRestore { database: position.database, copy, is_own_backup }))
    }

    /// Starts the history database, loads the copy and resumes archiving. The restored main database must be
    /// running. Returns a notice for the operator.
    ///
    /// # Errors
    /// If the copy cannot be read or loaded, which leaves the existing tables unchanged and archiving paused.
    pub async fn run(self, node: &Path, secrets: &[SecretKey]) -> Result<String, Error> {
        let copy = self.copy?;
        let not_included = "The backup has no usable copy of the history database, so archived data was not \
            restored and archiving is paused. Create an empty history database with `elpis history set --here --start-fresh`.";
        if copy.is_none() && !self.is_own_backup {
            return Ok(not_included.to_owned());
        }
        start_server(node).await?;
        let mut server = HistoryServer::new(node, START_TIMEOUT)?;
        // An incomplete copy must not replace the database that it was made from.
        let has_original = server.database_id().await? == self.database;
        let kept = "The backup lacks some archived data, so the existing history database was kept.";
        let notice = match &copy {
            None if !has_original => return Ok(not_included.to_owned()),
            Some(copy) if copy.is_sufficient || !has_original => {
                let loaded = copy.load(&mut server, node, secrets).await;
                let is_accepted = loaded.as_ref().is_ok_and(|lost| lost.is_empty() || !has_original);
                let activated = match is_accepted {
                    true => activate_tables(&mut server, &copy.index, &cluster_uuid(node)?).await,
                    false => Ok(()),
                };
                let dropped = drop_temporary_tables(&mut server).await;
                let lost = loaded?;
                activated?;
                let notice = if is_accepted { copy.describe(&lost) } else { kept.to_owned() };
                match dropped {
                    Ok(()) => notice,
                    Err(error) => format!(
                        "{notice} WARNING: its unused {LOADING_PREFIX}* or {REPLACED_PREFIX}* tables still take \
                         up disk space: {error}"
                    ),
                }
            }
            _ => kept.to_owned(),
        };
        resume_archiving(&mut connect(DatabaseDir::main(node).socket()).await?).await?;
        Ok(notice)
    }
}

impl ChosenCopy {
    /// Chooses the copy for a main database that has been restored to the time `target` and is at `position`.
    async fn find(
        entry: &BackupEntry,
        position: &ArchivePosition,
        target: i64,
        secrets: &[SecretKey],
    ) -> Result<Option<ChosenCopy>, Error> {
        let repository = Repository::open(&entry.destination, &entry.manifest.uuid).await?;
        let (mut index, mut is_sufficient) = (None, false);
        for copy in restore_candidates(&repository.copies(), entry.snapshot_time(), target) {
            let candidate = repository.read_index(copy, secrets).await?;
            if let Some(found) = candidate.filter(|found| found.position.database == position.database) {
                is_sufficient = found.position.covers(position);
                index = Some(found);
            }
            if is_sufficient {
                break;
            }
        }
        // A copy from before the backup lacks only the latest rows. It never replaces the original database.
        for copy in repository.copies().into_iter().rev().filter(|copy| copy.at < entry.snapshot_time()) {
            if index.is_some() {
                break;
            }
            let candidate = repository.read_index(copy, secrets).await?;
            index = candidate.filter(|found| found.position.database == position.database);
        }
        Ok(index.map(|index| ChosenCopy { repository, index, is_sufficient }))
    }

    fn describe(&self, lost: &[String]) -> String {
        let mut text = "The history database has been restored.".to_owned();
        if !lost.is_empty() {
            text += &format!(
                " WARNING: some archived data is lost, because its files are missing or damaged ({} in total): {}. \
                 Another backup may have it.",
                lost.len(),
                lost[..lost.len().min(MAX_LISTED_DAYS)].join(", ")
            );
        }
        if !self.is_sufficient {
            text += " WARNING: data that was archived after its last backup may be missing.";
        }
        text
    }

    /// Loads the copy into new tables and compares their fingerprints with the index. Returns a description of
    /// each day whose chunk is missing or damaged.
    async fn load(
        &self,
        server: &mut HistoryServer,
        node: &Path,
        secrets: &[SecretKey],
    ) -> Result<Vec<String>, Error> {
        // An interrupted restore may have left some behind.
        drop_temporary_tables(server).await?;
        let mut lost = Vec::new();
        for (original, chunks) in &self.index.tables {
            let table = Table { name: format!("{LOADING_PREFIX}{}", original.name), ..original.clone() };
            let name = identifier(&table.name);
            let definition = table.definition.replacen(&identifier(&original.name), &name, 1);
            server
                .run("creating a history table", &format!("DROP TABLE IF EXISTS {name}; {definition}"))
                .await?;
            let mut loaded = Vec::new();
            for chunk in chunks {
                match self.load_chunk(server, &name, chunk, node, secrets).await? {
                    true => loaded.push(chunk),
                    false if table.is_dated() => {
                        lost.push(format!("{} on {}", original.name, format_day(chunk.day, "%Y-%m-%d")));
                    }
                    false => {
                        return Err(Error::Other(format!("the file {} is missing or damaged", chunk.stem)));
                    }
                }
            }
            let days = server.scan(&table).await?.days;
            if let Some(chunk) = loaded.iter().find(|chunk| days.get(&chunk.day) != Some(&chunk.fingerprint))
            {
                return Err(Error::Other(format!("the restored rows differ from those in {}", chunk.stem)));
            }
        }
        Ok(lost)
    }

    /// Inserts the rows of a chunk. Returns false if the chunk is missing or damaged.
    async fn load_chunk(
        &self,
        server: &mut HistoryServer,
        table: &str,
        chunk: &Chunk,
        node: &Path,
        secrets: &[SecretKey],
    ) -> Result<bool, Error> {
        let Some(mut reader) = self.repository.read(&chunk.stem, Some(chunk.fingerprint), secrets) else {
            return Ok(false);
        };
        let data_dir = node.join(DatabaseKind::History.directory()).join("data");
        loop {
            let rows = match reader.next().await {
                Ok(Some(rows)) => rows,
                Ok(None) => return Ok(true),
                Err(error) if is_corruption(&error) => return Ok(false),
                Err(error) => return Err(self.repository.read_error(&chunk.stem, error)),
            };
            ensure_free_space(&data_dir)?;
            server
                .run("loading archived data", &format!("REPLACE INTO {table} VALUES {}", rows.join(",")))
                .await?;
        }
    }
}

/// Starts the history database. The node daemon rejects the request until the master knows this node's version.
async fn start_server(node: &Path) -> Result<(), Error> {
    let (socket, started, body) = (node.join("run/node.sock"), Instant::now(), serde_json::json!({}));
    loop {
        let request = elpis_node_api::request::<serde_json::Value>(
            &socket,
            Method::POST,
            "/v1/history/begin",
            Some(&body),
        );
        match request.await {
            Ok(_) => return Ok(()),
            Err(_) if started.elapsed() < START_TIMEOUT => sleep(POLL_INTERVAL).await,
            Err(error) => return Err(Error::Other(format!("cannot start the history database: {error}"))),
        }
    }
}

/// Drops the tables that a restore was loading or has replaced.
async fn drop_temporary_tables(server: &mut HistoryServer) -> Result<(), Error> {
    let tables = server.tables().await?.into_iter().filter(Table::is_temporary);
    let names: Vec<String> = tables.map(|table| identifier(&table.name)).collect();
    if !names.is_empty() {
        server.run("dropping history tables", &format!("DROP TABLE IF EXISTS {}", names.join(", "))).await?;
    }
    Ok(())
}

/// Makes the cluster with this UUID the owner of the loaded tables, and replaces the existing tables and views.
async fn activate_tables(server: &mut HistoryServer, index: &Index, uuid: &str) -> Result<(), Error> {
    let operation = "activating the restored history tables";
    // The low disk space flag referred to the disk of the original cluster, and the pause to this copy.
    let claim = format!(
        "UPDATE {LOADING_PREFIX}tconfig SET value=IF(token='cluster', {}, '0') \
         WHERE token IN ('cluster', 'disk_is_short', '{PAUSE_TOKEN}')",
        quoted(uuid)?
    );
    server.run(operation, &claim).await?;
    let existing = server.tables().await?;
    // What is a view in one storage format is a table in another.
    let views = VIEWS.into_iter().filter(|view| existing.iter().all(|table| table.name != *view));
    let drop_views = format!("DROP VIEW IF EXISTS {}", views.collect::<Vec<_>>().join(", "));
    let previous_views = server.views().await?;
    server.run(operation, &drop_views).await?;
    let swapped = server.run_once(operation, &swap_statement(&existing, index)).await.map(drop);
    let created = server.create_views(if swapped.is_ok() { &index.views } else { &previous_views }).await;
    swapped.and(created)
}

/// Returns the statement that atomically replaces all existing tables with the loaded tables of `index`.
fn swap_statement(existing: &[Table], index: &Index) -> String {
    let name = |prefix: &str, table: &Table| identifier(&format!("{prefix}{}", table.name));
    let old = existing.iter().filter(|table| !table.is_temporary());
    let old = old.map(|table| format!("{} TO {}", name("", table), name(REPLACED_PREFIX, table)));
    let new = index
        .tables
        .iter()
        .map(|(table, _)| format!("{} TO {}", name(LOADING_PREFIX, table), name("", table)));
    format!("RENAME TABLE {}", old.chain(new).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_statement_replaces_the_tables_that_exist() {
        let table = |name: &str| Table { name: name.to_owned(), ..Table::default() };
        let tables = vec![(table("a"), Vec::new()), (table("b"), Vec::new())];
        let index = Index::new(ArchivePosition::default(), tables, Vec::new());
        let new = "`restoring_a` TO `a`, `restoring_b` TO `b`";
        let existing = ["restoring_a", "restoring_b", "replaced_x", "a", "c"].map(table);
        assert_eq!(swap_statement(&existing[..3], &index), format!("RENAME TABLE {new}"));
        assert_eq!(
            swap_statement(&existing, &index),
            format!("RENAME TABLE `a` TO `replaced_a`, `c` TO `replaced_c`, {new}")
        );
    }
}
