//! Queries the status of the database server.

use crate::Error;
use crate::sql::{REPLICA, SERVER, STUCK, Sql, WAITING, sequence, text};
use elpis_cluster::database::Local;
use elpis_node_api::NodeId;

/// Error 1236: the source does not have this replica's position, or the replica is ahead of the source.
const DIVERGED: &str = "1236";

/// Errors that stop the SQL thread on a full disk: `ENOSPC`, `ER_DISK_FULL`, `ER_ERROR_ON_WRITE`,
/// `ER_GET_ERRNO` and `ER_RECORD_FILE_FULL`.
const NO_ROOM: [&str; 5] = ["28", "1021", "1026", "1030", "1114"];

/// The optional status queries to run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// Whether to query the replication status, because the server may have a source.
    pub(crate) replica: bool,
    /// Whether to check for commits that are waiting for an acknowledgement, because a write did not complete
    /// in time.
    pub(crate) waits: bool,
}

/// Status details that only the supervisor needs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Aside {
    /// Whether a commit is waiting for an acknowledgement.
    pub(crate) waits: bool,
    /// Whether a commit is waiting for an acknowledgement that will never arrive.
    pub(crate) stuck: bool,
    /// Whether a replication source is configured, regardless of who configured it.
    pub(crate) follows: bool,
    /// Whether the SQL thread stopped because it could not write to disk.
    pub(crate) no_room: bool,
    /// The port on which the replica connects to its source.
    pub(crate) port: u16,
}

/// Queries a running server. `source` is the node to report as its source if it is replicating. The caller
/// fills in the results of the write probe and of the comparison with the primary.
pub(crate) async fn look(
    sql: &mut Sql,
    instance: u64,
    source: Option<NodeId>,
    wanted: Wanted,
) -> Result<(Local, Aside), Error> {
    let server = sql.ask("reading server variables", SERVER).await?;
    let server =
        server.first().ok_or_else(|| Error::Other("MariaDB returned no server variables".to_owned()))?;
    let replica =
        if wanted.replica { sql.ask("reading the replication status", REPLICA).await? } else { Vec::new() };
    let waits = wanted.waits && count(sql, "counting waiting commits", WAITING).await? > 0;
    let stuck = waits && count(sql, "counting stuck commits", STUCK).await? > 0;
    let on = |column: &str| text(server, column) == "1";
    let applied_seq = sequence(&text(server, "slave_pos"));
    // With `log_slave_updates`, every applied transaction is in the binary log, except on a new copy that
    // came without one.
    let binlog_seq = sequence(&text(server, "binlog_pos")).max(applied_seq);
    let mut local = Local {
        up: true,
        answers: true,
        instance,
        read_only: on("read_only"),
        semi_master: on("semi_master"),
        acks: on("semi_slave"),
        applied_seq,
        binlog_seq,
        ..Local::default()
    };
    let mut aside = Aside { waits, stuck, ..Aside::default() };
    if let Some(replica) = replica.first() {
        aside.follows = true;
        let shown = |column: &str| text(replica, column);
        let (io, io_errno) = (shown("Slave_IO_Running"), shown("Last_IO_Errno"));
        aside.port = shown("Master_Port").parse().unwrap_or(0);
        local.source = source;
        local.io = io != "No";
        local.connected = io == "Yes";
        local.sql = shown("Slave_SQL_Running") == "Yes";
        let sql_errno = shown("Last_SQL_Errno");
        aside.no_room = !local.sql && NO_ROOM.contains(&sql_errno.as_str());
        local.broken = io_errno == DIVERGED || (!local.sql && sql_errno != "0" && !aside.no_room);
        local.io_seq = sequence(&shown("Gtid_IO_Pos"));
    }
    Ok((local, aside))
}

/// Runs a query that returns a count. Returns 0 if there is no result.
async fn count(sql: &mut Sql, doing: &'static str, question: &'static str) -> Result<u64, Error> {
    let rows = sql.ask(doing, question).await?;
    Ok(rows.first().and_then(|row| text(row, "n").parse().ok()).unwrap_or(0))
}
