//! Lists the server's binary logs and purges those that no group member needs.

use crate::Error;
use crate::sql::{BINARY_LOGS, SAVED, Sql, begin_of, is_missing, purge_to, text};
use elpis_cluster::database::{BinaryLog, Logs, Notes, Patience};
use std::path::{Path, PathBuf};

/// Maximum number of logs inspected in one pass, oldest first. Logs that are not inspected are kept, and so
/// is the newest.
const MOST: usize = 64;

/// The state of the binary logs before a purge, and a summary if any were purged.
#[derive(Debug)]
pub(crate) struct Purged {
    pub(crate) before: Logs,
    pub(crate) said: Option<String>,
}

/// Purges the binary logs that neither a group member nor the backup archive needs. `low_space` means that
/// the disk is almost full.
pub(crate) async fn purge(
    socket: PathBuf,
    data: PathBuf,
    notes: Notes,
    short: bool,
) -> Result<Purged, Error> {
    let mut sql = Sql::new(socket);
    let mut logs = Vec::new();
    let rows = sql.ask("listing binary logs", BINARY_LOGS).await?;
    for (index, row) in rows.iter().enumerate() {
        let name = text(row, "Log_name");
        let bytes = text(row, "File_size").parse().unwrap_or(0);
        // Logs that are not inspected are kept, and so is the newest.
        let after = if index < MOST { after(&mut sql, &name).await? } else { u64::MAX };
        logs.push(BinaryLog { after, name, bytes });
    }
    let before = notes.held(&logs);
    let notes = match sql.ask("reading the binary log archive position", SAVED).await {
        Ok(rows) => {
            notes.and_backups(rows.first().and_then(|row| text(row, "seq").parse().ok()).unwrap_or(0))
        }
        // The schema has not been created yet.
        Err(Error::Sql(_, error)) if is_missing(&error) => notes,
        Err(error) => return Err(error),
    };
    logs.truncate(MOST);
    let disk = tokio::task::spawn_blocking(move || disk_bytes(&data)).await.unwrap_or(0);
    let Some(first) = notes.keep_from(&logs, disk, short, &Patience::default()) else {
        return Ok(Purged { before, said: None });
    };
    sql.run_made("purging binary logs", purge_to(first)?).await?;
    let gone: Vec<&BinaryLog> = logs.iter().take_while(|log| log.name != first).collect();
    let mib = gone.iter().map(|log| log.bytes).fold(0, u64::saturating_add) >> 20;
    let said = format!("purged {} binary logs ({mib} MiB) before {first}", gone.len());
    Ok(Purged { before, said: Some(said) })
}

/// Returns the last sequence number before a log, read from the log's GTID list.
async fn after(sql: &mut Sql, log: &str) -> Result<u64, Error> {
    let rows = sql.ask_made("reading binary log events", begin_of(log)?).await?;
    let list = rows.iter().find(|row| text(row, "Event_type") == "Gtid_list");
    let list = list.ok_or_else(|| Error::Other(format!("binary log {log} has no GTID list")))?;
    Ok(newest(&text(list, "Info")))
}

/// Returns the highest sequence number of domain 0 in a GTID list, which has one entry for each server that
/// has ever written.
fn newest(list: &str) -> u64 {
    let gtids = list.trim_matches(['[', ']']).split(',');
    gtids.map(crate::sql::sequence).max().unwrap_or(0)
}

fn disk_bytes(folder: &Path) -> u64 {
    crate::disk::measure(folder).map_or(0, |disk| disk.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_of_a_list_counts() {
        assert_eq!(newest("[0-1-100,0-2147483653-151, 0-2-150,1-1-999]"), 151);
        assert_eq!((newest("[]"), newest(""), newest("[0-x]")), (0, 0, 0));
    }
}
