//! Lists the server's binary logs and purges those that no database replication group member needs.

use crate::Error;
use crate::sql::{
    AdminConnection, SELECT_ARCHIVED_SEQ, SHOW_BINARY_LOGS, column_text, is_missing_table, purge_to,
    show_first_events,
};
use elpis_cluster::database::{BinaryLog, BinlogUsage, MemberPositions, PurgeLimits};
use std::path::{Path, PathBuf};

/// Maximum number of logs inspected in one pass, oldest first. Logs that are not inspected are kept, and so
/// is the newest.
const MAX_INSPECTED_LOGS: usize = 64;

/// The state of the binary logs before a purge, and a summary if any were purged.
#[derive(Debug)]
pub(crate) struct PurgeResult {
    pub(crate) before: BinlogUsage,
    pub(crate) summary: Option<String>,
}

/// Purges the binary logs that neither a database replication group member nor the backup archive needs.
/// `low_space` means that the disk is almost full.
pub(crate) async fn purge(
    socket: PathBuf,
    data: PathBuf,
    notes: MemberPositions,
    low_space: bool,
) -> Result<PurgeResult, Error> {
    let mut sql = AdminConnection::new(socket);
    let mut logs = Vec::new();
    let rows = sql.query("listing binary logs", SHOW_BINARY_LOGS).await?;
    for (index, row) in rows.iter().enumerate() {
        let name = column_text(row, "Log_name");
        let bytes = column_text(row, "File_size").parse().unwrap_or(0);
        // Logs that are not inspected are kept, and so is the newest.
        let after =
            if index < MAX_INSPECTED_LOGS { previous_sequence(&mut sql, &name).await? } else { u64::MAX };
        logs.push(BinaryLog { after_seq: after, name, bytes });
    }
    let before = notes.usage(&logs);
    let notes = match sql.query("reading the binary log archive position", SELECT_ARCHIVED_SEQ).await {
        Ok(rows) => notes.with_backup_position(
            rows.first().and_then(|row| column_text(row, "seq").parse().ok()).unwrap_or(0),
        ),
        // The schema has not been created yet.
        Err(Error::Sql(_, error)) if is_missing_table(&error) => notes,
        Err(error) => return Err(error),
    };
    logs.truncate(MAX_INSPECTED_LOGS);
    let disk = tokio::task::spawn_blocking(move || disk_bytes(&data)).await.unwrap_or(0);
    let Some(first) = notes.oldest_to_keep(&logs, disk, low_space, &PurgeLimits::default()) else {
        sql.close().await;
        return Ok(PurgeResult { before, summary: None });
    };
    sql.execute_dynamic("purging binary logs", purge_to(first)?).await?;
    sql.close().await;
    let purged: Vec<&BinaryLog> = logs.iter().take_while(|log| log.name != first).collect();
    let mib = purged.iter().map(|log| log.bytes).fold(0, u64::saturating_add) >> 20;
    let summary = format!("purged {} binary logs ({mib} MiB) before {first}", purged.len());
    Ok(PurgeResult { before, summary: Some(summary) })
}

/// Returns the last sequence number before a log, read from the log's GTID list.
async fn previous_sequence(sql: &mut AdminConnection, log: &str) -> Result<u64, Error> {
    let rows = sql.query_dynamic("reading binary log events", show_first_events(log)?).await?;
    let list = rows.iter().find(|row| column_text(row, "Event_type") == "Gtid_list");
    let list = list.ok_or_else(|| Error::Other(format!("binary log {log} has no GTID list")))?;
    Ok(max_sequence(&column_text(list, "Info")))
}

/// Returns the highest sequence number of domain 0 in a GTID list, which has one entry for each server that
/// has ever written.
fn max_sequence(list: &str) -> u64 {
    let gtids = list.trim_matches(['[', ']']).split(',');
    gtids.map(crate::sql::gtid_sequence).max().unwrap_or(0)
}

fn disk_bytes(folder: &Path) -> u64 {
    crate::disk::measure(folder).map_or(0, |disk| disk.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_highest_sequence_in_gtid_list() {
        assert_eq!(max_sequence("[0-1-100,0-2147483653-151, 0-2-150,1-1-999]"), 151);
        assert_eq!((max_sequence("[]"), max_sequence(""), max_sequence("[0-x]")), (0, 0, 0));
    }
}
