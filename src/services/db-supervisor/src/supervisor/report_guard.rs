//! Cancels the statements of SQL reports while a change of the schema waits for a table. A long report would otherwise
//! hold up a migration or a new partition, and with it replication or every write that queues behind it.

use crate::Error;
use crate::sql::{AdminConnection, column_text};
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A row of the server's process list.
struct Thread {
    id: String,
    user: String,
    state: String,
}

/// Returns the IDs of the reports' threads if any other thread is waiting for a table.
fn threads_to_cancel(threads: &[Thread]) -> Vec<u64> {
    let is_report = |thread: &&Thread| thread.user.starts_with("elpis-") && thread.user.ends_with("-report");
    let is_waiting = |thread: &Thread| {
        thread.state.ends_with("metadata lock") || thread.state == "Waiting for table flush"
    };
    let is_delaying = threads.iter().any(|thread| is_waiting(thread) && !is_report(&thread));
    threads
        .iter()
        .filter(|thread| is_delaying && is_report(thread))
        .filter_map(|thread| thread.id.parse().ok())
        .collect()
}

async fn check(sql: &mut AdminConnection) -> Result<(), Error> {
    let rows = sql.query("listing threads", "SHOW PROCESSLIST").await?;
    let thread = |row| Thread {
        id: column_text(row, "Id"),
        user: column_text(row, "User"),
        state: column_text(row, "State"),
    };
    let ids = threads_to_cancel(&rows.iter().map(thread).collect::<Vec<_>>());
    for id in ids {
        tracing::info!(id, "cancelling an SQL report that delays a change of the schema");
        sql.execute_dynamic("cancelling a report", format!("KILL QUERY {id}")).await?;
    }
    Ok(())
}

/// Watches the server at `socket` until the task is aborted.
pub(super) async fn run(socket: PathBuf) {
    let mut sql = AdminConnection::new(socket);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The supervisor itself reports a server that does not respond.
        if let Err(error) = Box::pin(check(&mut sql)).await {
            tracing::debug!(%error, "cannot check for SQL reports that delay a change of the schema");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancels_only_reports_and_only_while_another_thread_waits() {
        let cancelled = |report_state: &str, other_state: &str| {
            let threads = [
                ("1", "elpis-a-2-report", report_state),
                ("2", "system user", other_state),
                ("3", "elpis-a-2-data", ""),
            ];
            threads_to_cancel(&threads.map(|(id, user, state)| Thread {
                id: id.into(),
                user: user.into(),
                state: state.into(),
            }))
        };
        let waiting = "Waiting for table metadata lock";
        assert_eq!(cancelled("Sending data", waiting), [1]);
        assert!(cancelled(waiting, "Update").is_empty());
    }
}
