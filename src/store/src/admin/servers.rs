//! The server list (`tserver`, `tserver_state`), maintained for users and external tools that read it.
//! Self-monitoring writes it. It is informational: work is assigned in Raft.

use crate::db::bulk::{Binder, Bulk, truncate};
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use sqlx::mysql::MySqlConnection;

/// A server that is not running has no start time and sends no keepalive, so its row retains the last ones.
const UPSERT: Bulk = Bulk {
    head: "INSERT INTO tserver (id_server, name, server_type, ip_address, status, laststart, keepalive, version, threads, \
        queued_modules) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE ip_address=VALUES(ip_address), status=VALUES(status), \
        laststart=IF(VALUES(laststart)>laststart+2, VALUES(laststart), laststart), \
        keepalive=GREATEST(keepalive, VALUES(keepalive)), version=VALUES(version), threads=VALUES(threads), \
        queued_modules=VALUES(queued_modules)",
    idempotent: true,
};
const UPSERT_STATE: Bulk = Bulk {
    head: "INSERT INTO tserver_state (name, server_type, master, lag_s) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE master=VALUES(master), lag_s=VALUES(lag_s)",
    idempotent: true,
};

statements! {
    SERVER_IDS = "SELECT id_server, name, server_type FROM tserver WHERE server_type IN (0, 1, 2)";
    DELETE_SERVERS = "DELETE FROM tserver WHERE server_type IN (0, 1, 2) AND NOT JSON_CONTAINS(?, JSON_QUOTE(name))";
    DELETE_SERVER_STATES = "DELETE FROM tserver_state WHERE NOT JSON_CONTAINS(?, JSON_QUOTE(name))";
}
/// The statements that the console uses.
pub(crate) const SERVERS: &str = "SELECT name, server_type, ip_address, status, laststart, keepalive, version, threads, \
    queued_modules FROM tserver WHERE server_type IN (0, 1, 2) ORDER BY name, server_type";
pub(crate) const SERVER_STATES: &str = "SELECT name, server_type, master, lag_s FROM tserver_state";

#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    vec![UPSERT.sql(2), UPSERT_STATE.sql(2)]
}

/// The type of a server, with its number in `tserver`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerType {
    /// A data server.
    Data = 0,
    /// A network server.
    Network = 1,
    /// A trap server.
    Trap = 2,
}

/// One of a node's servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerRow {
    /// The name of the node.
    pub name: String,
    /// The type of server.
    pub kind: ServerType,
    /// The IP address or host name of the node.
    pub address: String,
    /// The status: 1 = up, 0 = drained or disabled, -1 = down.
    pub status: i8,
    /// The start time of the process, in Unix seconds.
    pub started: i64,
    /// When the server was last seen working, in Unix seconds.
    pub keepalive: i64,
    /// The version of Elpis.
    pub version: String,
    /// The maximum number of concurrent tasks.
    pub threads: u32,
    /// The number of reports, check results or traps that are not stored yet.
    pub queued: u32,
    /// Seconds by which the oldest queued item is overdue.
    pub lag_s: u32,
    /// Whether the node is the master.
    pub is_master: bool,
}

impl ServerRow {
    fn server_type(&self) -> u8 {
        self.kind as u8
    }
}

/// Replaces the server list.
pub(crate) async fn replace(c: &mut MySqlConnection, servers: &[ServerRow]) -> Result<(), sqlx::Error> {
    let names =
        serde_json::Value::from_iter(servers.iter().map(|server| truncate(&server.name, 100))).to_string();
    // An upsert without the id would use up an auto-increment value each time.
    let ids: Vec<(u32, String, u8)> = sqlx::query_as(SERVER_IDS).fetch_all(&mut *c).await?;
    let bind = |q: &mut Binder, server: &ServerRow| {
        let (name, server_type) = (truncate(&server.name, 100), server.server_type());
        q.add(ids.iter().find(|row| row.1 == name && row.2 == server_type).map(|row| row.0));
        q.add(name);
        q.add(server_type);
        q.add(truncate(&server.address, 100));
        q.add(server.status);
        q.add(server.started);
        q.add(server.keepalive);
        q.add(truncate(&server.version, 100));
        q.add(server.threads);
        q.add(server.queued);
    };
    UPSERT.run(c, servers, |_| 400, bind).await?;
    let bind_state = |q: &mut Binder, server: &ServerRow| {
        q.add(truncate(&server.name, 100));
        q.add(server.server_type());
        q.add(u8::from(server.is_master));
        q.add(server.lag_s);
    };
    UPSERT_STATE.run(c, servers, |_| 120, bind_state).await?;
    if ids.iter().any(|row| servers.iter().all(|server| row.1 != truncate(&server.name, 100))) {
        sqlx::query(DELETE_SERVERS).bind(&names).execute(&mut *c).await?;
        sqlx::query(DELETE_SERVER_STATES).bind(&names).execute(&mut *c).await?;
    }
    Ok(())
}

impl Store {
    /// Returns all servers, sorted by node.
    #[boxed]
    pub async fn servers(&self) -> Result<Vec<ServerRow>, StoreError> {
        type StateColumns = (String, u8, u8, u32);
        type Columns = (String, u8, String, i8, i64, i64, String, u32, u32);
        let (rows, states): (Vec<Columns>, Vec<StateColumns>) = read!(self, "reading servers", |c| {
            let rows = sqlx::query_as(SERVERS).fetch_all(&mut *c).await?;
            Ok((rows, sqlx::query_as(SERVER_STATES).fetch_all(&mut *c).await?))
        })?;
        let row = |(name, kind, address, status, started, keepalive, version, threads, queued): Columns| {
            let state = states.iter().find(|state| state.0 == name && state.1 == kind);
            ServerRow {
                kind: match kind {
                    0 => ServerType::Data,
                    1 => ServerType::Network,
                    _ => ServerType::Trap,
                },
                is_master: state.is_some_and(|state| state.2 != 0),
                lag_s: state.map_or(0, |state| state.3),
                name,
                address,
                status,
                started,
                keepalive,
                version,
                threads,
                queued,
            }
        };
        Ok(rows.into_iter().map(row).collect())
    }
}
