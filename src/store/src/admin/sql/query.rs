//! Runs a user's statement on a connection of its own, on a replica if a current one is available.

use super::{COLLATION, Query, SessionSettings, SqlSettings, schema_name};
use crate::admin::database::accounts::reporting_login;
use crate::{Endpoint, StoreError, boxed};
use elpis_monitor::check::definition::parse_host_port;
use futures_util::TryStreamExt;
use sqlx::mysql::{MySqlColumn, MySqlConnectOptions, MySqlConnection, MySqlDatabaseError};
use sqlx::{
    AssertSqlSafe, Column, ConnectOptions, Connection, Executor, MySql, Row, SqlSafeStr, Statement, Type,
    TypeInfo,
};
use std::ops::Range;
use std::time::Duration;
use tokio::time::timeout;

/// The socket beside the database proxy's main one, through which it forwards connections to a replica.
const REPLICA_SOCKET: &str = "replica.sock";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the server has to enforce the time limit itself.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// A replica is not used if its latest heartbeat, which is written every 5 s, is older than this.
const MAX_REPLICA_LAG_S: i64 = 60;
const LATEST_HEARTBEAT: &str = "SELECT COALESCE(MAX(keepalive), 0) FROM tserver";
/// The server's errors for a statement that was killed, and for one that exceeded the limit on MariaDB and on MySQL.
const INTERRUPTED: u16 = 1317;
const TIME_LIMIT_EXCEEDED: [u16; 2] = [1969, 3024];

/// A statement with everything that is needed to run it.
#[derive(Clone, Debug)]
pub struct SqlRequest {
    /// The console's database endpoint, from whose account the reporting account is derived.
    pub endpoint: Endpoint,
    /// The settings of SQL access.
    pub settings: SqlSettings,
    /// The statement.
    pub query: Query,
    /// What the client has set for its connection.
    pub session: SessionSettings,
    /// The maximum size of the result.
    pub max_bytes: usize,
    /// The cluster time.
    pub now: i64,
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlColumn {
    /// The column's name.
    pub name: String,
    /// Its SQL type without a length, such as `BIGINT UNSIGNED`.
    pub sql_type: String,
    /// The name that the statement uses for the column's table; empty for an expression.
    pub table: String,
    /// Whether the values are bytes rather than text.
    pub is_binary: bool,
}

impl SqlColumn {
    fn of(column: &MySqlColumn) -> SqlColumn {
        let (origin, info) = (column.origin(), column.type_info());
        let table = origin.table_column().and_then(|origin| origin.table.rsplit('.').next());
        // The type's name does not tell: text with a binary collation, as most names have, is called binary too.
        let is_bytes = <[u8] as Type<MySql>>::compatible(info) && !<str as Type<MySql>>::compatible(info);
        SqlColumn {
            table: table.unwrap_or_default().to_owned(),
            is_binary: is_bytes || ["BIT", "GEOMETRY"].contains(&info.name()),
            ..SqlColumn::new(column.name(), info.name())
        }
    }

    fn new(name: &str, sql_type: &str) -> SqlColumn {
        SqlColumn {
            name: name.to_owned(),
            sql_type: sql_type.to_owned(),
            table: String::new(),
            is_binary: false,
        }
    }

    /// Returns whether the column's values are numbers.
    pub fn is_numeric(&self) -> bool {
        self.sql_type.contains("INT")
            || ["BOOLEAN", "DECIMAL", "DOUBLE", "FLOAT"].contains(&self.sql_type.as_str())
    }
}

/// The complete result of a statement.
#[derive(Debug, Default)]
pub struct SqlResult {
    /// The columns.
    pub columns: Vec<SqlColumn>,
    /// Whether a replica ran the statement.
    pub is_from_replica: bool,
    /// The text of all values, and the place of each one in it; `None` = NULL.
    text: Vec<u8>,
    values: Vec<Option<Range<usize>>>,
}

impl SqlResult {
    /// Returns the rows, with each value as the server formatted it.
    pub fn rows(&self) -> impl Iterator<Item = Vec<Option<&[u8]>>> {
        let rows = self.values.chunks(self.columns.len().max(1));
        rows.map(|row| row.iter().map(|place| place.clone().map(|place| &self.text[place])).collect())
    }
}

/// The reason why a statement has no result.
#[derive(Debug, thiserror::Error)]
pub enum SqlError {
    /// The statement is invalid, or exceeded a limit.
    #[error("{message}")]
    Rejected {
        /// The MySQL error number.
        number: u16,
        /// The SQLSTATE.
        state: String,
        /// The reason.
        message: String,
    },
    /// The database could not be used.
    #[error("cannot use the reporting schema: {0}")]
    Unavailable(String),
}

impl SqlError {
    /// Creates an error that has no particular number.
    pub fn rejected(message: impl Into<String>) -> SqlError {
        SqlError::Rejected { number: 1105, state: "HY000".to_owned(), message: message.into() }
    }

    fn time_limit(settings: &SqlSettings) -> SqlError {
        SqlError::rejected(format!(
            "the statement exceeded the time limit of {} s; select fewer modules or a shorter period",
            settings.time_limit_s
        ))
    }

    fn of(error: &sqlx::Error, settings: &SqlSettings) -> SqlError {
        match error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>()) {
            None => SqlError::Unavailable(error.to_string()),
            Some(error) if TIME_LIMIT_EXCEEDED.contains(&error.number()) => SqlError::time_limit(settings),
            Some(error) if error.number() == INTERRUPTED => SqlError::rejected(
                "the statement was cancelled because it delayed a change of the schema; run it again",
            ),
            Some(error) => SqlError::Rejected {
                number: error.number(),
                state: error.code().unwrap_or("HY000").to_owned(),
                message: error.message().to_owned(),
            },
        }
    }
}

fn primary_options(endpoint: &Endpoint) -> Result<MySqlConnectOptions, StoreError> {
    let (user, password) = reporting_login(&endpoint.user, &endpoint.password);
    let options = Endpoint { user, password, ..endpoint.clone() }.options()?;
    Ok(options.database(&schema_name(endpoint)?).collation(COLLATION).disable_statement_logging())
}

/// Returns the options for the cluster's own replicas or the configured external one, if there is any.
fn replica_options(primary: &MySqlConnectOptions, settings: &SqlSettings) -> Option<MySqlConnectOptions> {
    if let Some(socket) = primary.get_socket() {
        let socket = socket.with_file_name(REPLICA_SOCKET);
        return socket.exists().then(|| primary.clone().socket(socket));
    }
    let (host, port) = parse_host_port(&settings.replica).ok().filter(|_| !settings.replica.is_empty())?;
    Some(primary.clone().host(&host).port(port.unwrap_or(primary.get_port())))
}

async fn connect(options: &MySqlConnectOptions) -> Result<MySqlConnection, String> {
    let connected = timeout(CONNECT_TIMEOUT, options.connect()).await;
    connected.map_err(|_| "the database did not respond".to_owned())?.map_err(|error| error.to_string())
}

async fn connect_replica(options: &MySqlConnectOptions, now: i64) -> Result<MySqlConnection, String> {
    let mut conn = connect(options).await?;
    let heartbeat =
        timeout(CONNECT_TIMEOUT, sqlx::query_scalar::<_, i64>(LATEST_HEARTBEAT).fetch_one(&mut conn)).await;
    match heartbeat.map_err(|_| "it did not respond".to_owned())?.map_err(|error| error.to_string())? {
        at if now - at <= MAX_REPLICA_LAG_S => Ok(conn),
        _ => Err(format!("its data is more than {MAX_REPLICA_LAG_S} s old")),
    }
}

/// Returns why statements cannot run on a replica at the moment, or `None` if they can.
#[boxed]
pub async fn replica_problem(endpoint: &Endpoint, settings: &SqlSettings, now: i64) -> Option<String> {
    let check = async {
        let primary = primary_options(endpoint).map_err(|error| error.to_string())?;
        let replica =
            replica_options(&primary, settings).ok_or("the database is reached through a local socket")?;
        connect_replica(&replica, now).await?.close().await.map_err(|error| error.to_string())
    };
    Box::pin(check).await.err()
}

/// Runs a statement. The caller should not cancel it, because it is what stops a statement that the server does not limit.
///
/// # Errors
/// If the database is unavailable, or the statement fails or exceeds a limit.
#[boxed]
pub async fn run(request: SqlRequest) -> Result<SqlResult, SqlError> {
    let mut request = SqlRequest { session: request.session.with(&request.query.assignments), ..request };
    // A client can only shorten the time limit.
    let chosen_s = request.session.time_limit_s.unwrap_or(u32::MAX);
    request.settings.time_limit_s = request.settings.time_limit_s.min(chosen_s);
    let primary =
        primary_options(&request.endpoint).map_err(|error| SqlError::Unavailable(error.to_string()))?;
    if let Some(replica) = replica_options(&primary, &request.settings) {
        match Box::pin(connect_replica(&replica, request.now)).await {
            Ok(conn) => {
                let result = Box::pin(run_on(conn, &replica, &request)).await?;
                return Ok(SqlResult { is_from_replica: true, ..result });
            }
            Err(why) => tracing::debug!(why, "no replica is available; the primary runs the statement"),
        }
    }
    let conn = Box::pin(connect(&primary)).await.map_err(SqlError::Unavailable)?;
    Box::pin(run_on(conn, &primary, &request)).await
}

async fn run_on(
    mut conn: MySqlConnection,
    options: &MySqlConnectOptions,
    request: &SqlRequest,
) -> Result<SqlResult, SqlError> {
    let failed = |error: sqlx::Error| SqlError::of(&error, &request.settings);
    let configured = timeout(CONNECT_TIMEOUT, configure(&mut conn, request)).await;
    let id = configured
        .map_err(|_| SqlError::Unavailable("the database did not respond".to_owned()))?
        .map_err(failed)?;
    let limit = Duration::from_secs(request.settings.time_limit_s.into()) + GRACE_PERIOD;
    let Ok(result) = timeout(limit, fetch(&mut conn, request)).await else {
        // MySQL limits only SELECT statements.
        let kill = async { options.connect().await?.execute(AssertSqlSafe(format!("KILL {id}"))).await };
        if !matches!(timeout(CONNECT_TIMEOUT, Box::pin(kill)).await, Ok(Ok(_))) {
            tracing::warn!(
                id,
                "cannot stop a statement that exceeded its time limit; it may have ended already"
            );
        }
        return Err(SqlError::time_limit(&request.settings));
    };
    let _ = timeout(GRACE_PERIOD, conn.close()).await;
    result
}

/// Applies the limits, and the SQL mode for which the statement was checked. Returns the connection's ID.
async fn configure(c: &mut MySqlConnection, request: &SqlRequest) -> Result<u64, sqlx::Error> {
    let (seconds, zone) =
        (request.settings.time_limit_s, request.session.time_zone.as_deref().unwrap_or("+00:00"));
    let rows = request.session.row_limit.unwrap_or(u64::MAX);
    let set = format!(
        "SET SESSION sql_mode='NO_ENGINE_SUBSTITUTION', time_zone='{zone}', lock_wait_timeout=5, group_concat_max_len=1048576, \
         sql_select_limit={rows}, \
         /*M! max_statement_time={seconds}, max_session_mem_used=268435456, tmp_disk_table_size=1073741824 */ \
         /*!80000 max_execution_time={seconds}000 */; \
         SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY"
    );
    c.execute(AssertSqlSafe(set)).await?;
    sqlx::query_scalar("SELECT CAST(CONNECTION_ID() AS UNSIGNED) LIMIT 1").fetch_one(c).await
}

/// Reads the whole result at once, so that a slow client holds no lock in the database.
async fn fetch(c: &mut MySqlConnection, request: &SqlRequest) -> Result<SqlResult, SqlError> {
    let failed = |error: sqlx::Error| SqlError::of(&error, &request.settings);
    let sql = || AssertSqlSafe(request.query.text.clone());
    let mut result = SqlResult::default();
    let mut rows = (&mut *c).fetch(sql());
    while let Some(row) = rows.try_next().await.map_err(failed)? {
        if result.columns.is_empty() {
            result.columns = row.columns().iter().map(SqlColumn::of).collect();
        }
        for at in 0..row.len() {
            let (start, value) =
                (result.text.len(), row.try_get_unchecked::<Option<&[u8]>, _>(at).map_err(failed)?);
            result.text.extend_from_slice(value.unwrap_or_default());
            result.values.push(value.map(|_| start..result.text.len()));
        }
        if result.text.len() + result.values.len() * size_of::<Option<Range<usize>>>() > request.max_bytes {
            return Err(SqlError::rejected(format!(
                "the result is larger than {} MiB; add a LIMIT, or aggregate with GROUP BY",
                request.max_bytes >> 20
            )));
        }
    }
    drop(rows);
    // The driver reports columns only with a row. Some SHOW statements cannot be prepared, and then have none.
    if result.columns.is_empty()
        && let Ok(prepared) = c.prepare(sql().into_sql_str()).await
    {
        result.columns = prepared.columns().iter().map(SqlColumn::of).collect();
    }
    if result.columns.is_empty() && request.query.shows_warnings() {
        let columns = [("Level", "VARCHAR"), ("Code", "INT UNSIGNED"), ("Message", "VARCHAR")];
        result.columns = columns.map(|(name, sql_type)| SqlColumn::new(name, sql_type)).into();
    }
    // The driver reports a column's original table, which is not always the alias by which clients look it up.
    let qualifiers = request.query.qualifiers();
    if qualifiers.len() == result.columns.len() {
        for (column, qualifier) in result.columns.iter_mut().zip(qualifiers) {
            if let Some(qualifier) = qualifier {
                qualifier.clone_into(&mut column.table);
            }
        }
    }
    Ok(result)
}
