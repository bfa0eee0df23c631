//! Repairs `tagent_data` after MariaDB has crashed while the switch to sample blocks renamed it to `tsample_row`.
//!
//! MariaDB renames one partition at a time. Its recovery restores the definitions but not the partitions' names, and the
//! table then "doesn't exist in engine". No statement renames single partitions, so this gives the stray ones a temporary
//! definition and renames that table back. It runs before the server gets any clients, and can itself be interrupted.

use super::Supervisor;
use crate::Error;
use crate::sql::{AdminConnection, schema};
use elpis_node_api::atomic_file;
use sqlx::mysql::MySqlDatabaseError;
use std::path::Path;
use std::{fs, io};

const NOT_IN_ENGINE: u16 = 1932;
/// The files that are set aside during the repair.
const DEFINITIONS: [&str; 3] = ["tagent_data.frm", "tagent_data.par", "tsample_row.frm"];
/// Exists while only the saved definitions are valid.
const MARKER: &str = "rename-repair";

impl Supervisor {
    /// Returns whether the server can be used.
    pub(super) async fn repair_partial_rename(&mut self) -> bool {
        let schema = schema(self.folder.kind());
        let dir = self.folder.data_dir().join(schema);
        let is_suspect = dir.join(MARKER).exists()
            || (dir.join("tagent_data.par").exists()
                && stray_partitions(&dir).is_ok_and(|names| !names.is_empty()));
        if !is_suspect {
            return true;
        }
        // The repair concerns only this server's files, so it is not replicated. The lock waits for an earlier attempt's
        // last statement, which continues after its client has gone.
        let mut sql = AdminConnection::new(self.folder.socket());
        let prepare = format!("SET SESSION sql_log_bin=0; USE `{schema}`; DO GET_LOCK('{MARKER}', 60)");
        if let Err(error) = sql.execute_dynamic("preparing a repair", prepare).await {
            tracing::debug!(%error, "MariaDB did not respond");
            return false;
        }
        let result = match is_damaged(&mut self.sql, schema, &dir).await {
            Ok(true) => repair(&mut sql, &dir).await.map(|()| {
                self.events
                    .emit("database", "repaired the sample table, whose renaming was interrupted by a crash");
            }),
            other => other.map(drop),
        };
        sql.close().await;
        let report =
            |error| self.report_seed_error(format!("cannot repair the sample table: {error}; retrying"));
        result.map_err(report).is_ok()
    }
}

/// Asks the server, because the files look the same while a rename is still running.
async fn is_damaged(sql: &mut AdminConnection, schema: &str, dir: &Path) -> Result<bool, Error> {
    if dir.join(MARKER).exists() {
        return Ok(true);
    }
    let open = format!("SELECT 1 FROM `{schema}`.tagent_data LIMIT 0");
    match sql.execute_dynamic("opening the sample table", open).await {
        Err(Error::Sql(_, sqlx::Error::Database(error)))
            if error
                .try_downcast_ref::<MySqlDatabaseError>()
                .is_some_and(|error| error.number() == NOT_IN_ENGINE) =>
        {
            Ok(true)
        }
        result => result.map(|()| false),
    }
}

async fn repair(sql: &mut AdminConnection, dir: &Path) -> Result<(), Error> {
    const ACTIVITY: &str = "renaming partitions";
    const FLUSH: &str = "FLUSH LOCAL TABLES tagent_data, tsample_row";
    let failed = |error| Error::File(format!("cannot change the files in {}", dir.display()), error);
    let write =
        |name: &str, body: &[u8]| atomic_file::write_atomic(&dir.join(name), body, 0o600).map_err(failed);
    let copy = |from: &str, to: &str| write(to, &fs::read(dir.join(from)).map_err(failed)?);
    let remove = |name: &str| atomic_file::remove(&dir.join(name)).map_err(failed);
    let saved = |name: &str| format!("{MARKER}-{}", name.replace('.', "-"));

    if !dir.join(MARKER).exists() {
        DEFINITIONS.iter().try_for_each(|name| copy(name, &saved(name)))?;
        write(MARKER, b"")?;
    }
    let partitions = stray_partitions(dir).map_err(failed)?;
    if !partitions.is_empty() {
        // A rename reads only the partitions' names and engine from the definition.
        let create = format!(
            "CREATE OR REPLACE TABLE rename_repair (id INT PRIMARY KEY) ENGINE=InnoDB PARTITION BY HASH (id) (PARTITION {})",
            partitions.join(", PARTITION ")
        );
        sql.execute_dynamic(ACTIVITY, create).await?;
        for extension in ["frm", "par"] {
            remove(&format!("tagent_data.{extension}"))?;
            copy(&format!("rename_repair.{extension}"), &format!("tsample_row.{extension}"))?;
        }
        sql.execute(ACTIVITY, FLUSH).await?;
        sql.execute(ACTIVITY, "RENAME TABLE tsample_row TO tagent_data").await?;
    }
    DEFINITIONS.iter().try_for_each(|name| copy(&saved(name), name))?;
    remove("tsample_row.par")?;
    sql.execute(ACTIVITY, FLUSH).await?;
    sql.execute(ACTIVITY, "DROP TABLE IF EXISTS rename_repair; SELECT 1 FROM tagent_data LIMIT 0").await?;
    remove(MARKER)?;
    DEFINITIONS.iter().try_for_each(|name| remove(&saved(name)))
}

/// Returns the names of the partitions that belong to `tsample_row`.
fn stray_partitions(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let file = entry?.file_name();
        let name = file.to_str().and_then(|file| file.strip_prefix("tsample_row#P#")?.strip_suffix(".ibd"));
        names.extend(
            name.filter(|name| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
                .map(str::to_owned),
        );
    }
    Ok(names)
}
