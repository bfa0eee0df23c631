//! Copying while the `history` job converts samples from rows to blocks.
//!
//! Conversion changes every day of both tables, so an upload that takes several runs would start over each time. It
//! is therefore paused during a copy. Should the pause expire, the order of the tables still prevents a loss: a sample
//! that moves is then copied twice, which the conversion after a restore corrects.

use super::server::{HistoryServer, Table};
use std::time::Duration;

/// The table that conversion empties.
const ROW_TABLE: &str = "tsample_row";
/// The setting that the `history` job reads, under a lock, before each batch.
pub(super) const PAUSE_TOKEN: &str = "conversion_paused_until";
/// How long conversion waits for a copy that neither continues nor ends.
const MAX_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// Returns the tables to copy, in the order in which samples move through them.
pub(super) fn copy_order(mut tables: Vec<Table>) -> Vec<Table> {
    tables.retain(|table| !table.is_temporary());
    tables.sort_by_key(|table| table.name != ROW_TABLE);
    tables
}

/// Pauses the conversion, if one is in progress.
pub(super) async fn pause(server: &mut HistoryServer, tables: &[Table]) {
    if tables.iter().any(|table| table.name == ROW_TABLE) {
        let until = format!("UNIX_TIMESTAMP()+{}", MAX_PAUSE.as_secs());
        set_pause(server, &until, &format!("EXISTS (SELECT 1 FROM {ROW_TABLE})")).await;
    }
}

/// Lets a paused conversion continue.
pub(super) async fn resume(server: &mut HistoryServer) {
    set_pause(server, "0", "value<>'0'").await;
}

/// A failure does not prevent the copy, which matters most when the server no longer accepts writes.
async fn set_pause(server: &mut HistoryServer, until: &str, condition: &str) {
    let sql = format!("UPDATE tconfig SET value={until} WHERE token='{PAUSE_TOKEN}' AND {condition}");
    if let Err(error) = server.run("updating the history settings", &sql).await {
        tracing::warn!(%error, "cannot pause or resume the conversion of archived samples for their backup");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_copied_before_blocks() {
        let tables = ["restoring_tsample_row", "tconfig", "tsample_block", "tsample_row"]
            .map(|name| Table { name: name.to_owned(), ..Table::default() });
        let names: Vec<String> = copy_order(tables.into()).into_iter().map(|table| table.name).collect();
        assert_eq!(names, ["tsample_row", "tconfig", "tsample_block"]);
    }
}
