//! Detects a backup directory whose drive is not mounted. That leaves an empty directory, which is on the same
//! disk as the database.

use super::checksums::query_value;
use super::destination::Destination;
use crate::Error;
use crate::datadir::DatabaseDir;
use crate::sql::connect;
use elpis_node_api::atomic_file::write_atomic;
use std::path::Path;

/// File in a node's data directory that records the destination of the node's last backup.
const LAST_DESTINATION_FILE: &str = "backup-folder";
/// Selects the destination at which the `backup` job last found a verified backup, on any node.
const SELECT_LAST_DESTINATION: &str =
    "SELECT JSON_VALUE(value, '$.destination') AS value FROM elpis.tjob_memory WHERE name='backup'";

/// Records that this node has stored a backup at `location`.
pub(super) fn record_use(node: &Path, location: &Path) -> Result<(), Error> {
    let file = node.join(LAST_DESTINATION_FILE);
    write_atomic(&file, location.as_os_str().as_encoded_bytes(), 0o600)
        .map_err(|error| Error::File(file.display().to_string(), error))
}

/// Fails if backups were stored in a directory that now has none of this cluster's.
pub(super) async fn check_never_used(
    node: &Path,
    destination: &Destination,
    location: &Path,
) -> Result<(), Error> {
    let Destination::Local(_) = destination else { return Ok(()) };
    let last = std::fs::read(node.join(LAST_DESTINATION_FILE));
    let mut was_used = last.is_ok_and(|last| last == location.as_os_str().as_encoded_bytes());
    let database = DatabaseDir::main(node);
    // A restored cluster inherits the job's record, but finds only the backups of the original cluster.
    if !was_used && database.has_copy() && destination.list_files(None).await?.is_empty() {
        let last = query_value(&mut connect(database.socket()).await?, SELECT_LAST_DESTINATION).await?;
        was_used = Path::new(&last) == location;
    }
    if !was_used {
        return Ok(());
    }
    let location = location.display();
    Err(Error::Other(format!(
        "{location} is empty although backups have been stored there; mount its drive on every node. If the \
         backups are permanently lost, start again with: elpis backup now --to {location}"
    )))
}
