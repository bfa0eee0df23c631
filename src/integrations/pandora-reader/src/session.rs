//! The connection, with its limits. Queries use the text protocol, in which all versions' column types read alike.

use crate::error::{connecting, reply};
use crate::{Address, ReadError, old_server};
use elpis_pandora::{Columns, Row};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt};
use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Column, ConnectOptions, Executor, Row as _};
use std::borrow::Cow;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
/// A firewall may drop an idle connection silently, so one that was idle for this long is replaced.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// A server ignores the comments that name a later version. `net_write_timeout` limits how long a failed node holds a lock.
const SETUP: [&str; 4] = [
    "SET NAMES utf8",
    "/*!50503 SET NAMES utf8mb4 */",
    "/*!50605 SET SESSION TRANSACTION READ ONLY */",
    "SET autocommit = 1, sql_big_selects = 1, sql_select_limit = 4294967295, net_write_timeout = 30 \
     /*!50708 , max_execution_time = 120000 */ /*M!100101 , max_statement_time = 120 */",
];
const NO_SUCH_TABLE: u16 = 1146;
/// The server is shutting down, or has ended the query or the connection.
const INTERRUPTED: [u16; 5] = [1053, 1152, 1317, 1927, 4031];

/// The memory that results may take. Every row counts, so this also limits their number.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    mib: usize,
    used_bytes: usize,
}

impl Budget {
    pub(crate) fn mib(mib: usize) -> Budget {
        Budget { mib, used_bytes: 0 }
    }

    fn is_exceeded(self) -> bool {
        self.used_bytes > self.mib << 20
    }
}

pub(crate) struct Session {
    pub(crate) address: Address,
    pub(crate) password: String,
    /// A query takes it, so that one that fails or is cancelled leaves no unread rows behind.
    connection: Option<MySqlConnection>,
    last_used: Option<Instant>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Session {
    pub(crate) fn new(address: Address, password: &str) -> Session {
        Session { address, password: password.to_owned(), connection: None, last_used: None }
    }

    /// Returns the result of a query, or `None` if its table does not exist.
    pub(crate) async fn rows(
        &mut self,
        table: &'static str,
        sql: &str,
        budget: &mut Budget,
    ) -> Result<Option<Vec<Row>>, ReadError> {
        let mut columns = None;
        let mut convert = move |row: &MySqlRow| {
            let columns = columns.get_or_insert_with(|| Columns::new(row.columns().iter().map(Column::name)));
            Row::new(columns, (0..row.len()).map(|index| text(row, index)))
        };
        self.fetch(table, sql, budget, &mut convert).await
    }

    /// Like [`Session::rows`], for any type of row.
    pub(crate) fn fetch<'a, T: Send + 'static>(
        &'a mut self,
        table: &'static str,
        sql: &'a str,
        budget: &'a mut Budget,
        convert: &'a mut (impl FnMut(&MySqlRow) -> T + Send),
    ) -> BoxFuture<'a, Result<Option<Vec<T>>, ReadError>> {
        Box::pin(async move {
            loop {
                let is_recent = self.last_used.is_some_and(|time| time.elapsed() < MAX_IDLE);
                let (mut connection, is_reused) = match self.connection.take() {
                    Some(connection) if is_recent => (connection, true),
                    _ => (self.connect().await?, false),
                };
                let mut spent = *budget;
                let query = Box::pin(async {
                    let mut rows = Vec::new();
                    let mut stream = connection.fetch(sqlx::raw_sql(AssertSqlSafe(sql.to_owned())));
                    while !spent.is_exceeded()
                        && let Some(row) = stream.try_next().await?
                    {
                        let cells = (0..row.len()).map(|index| size_of::<usize>() + bytes(&row, index).len());
                        spent.used_bytes += size_of::<T>() + cells.sum::<usize>();
                        rows.push(convert(&row));
                    }
                    Ok(rows)
                });
                let rows = match guarded(QUERY_TIMEOUT, query).await {
                    Ok(_) if spent.is_exceeded() => return Err(ReadError::TooLarge(table, spent.mib)),
                    Ok(rows) => Some(rows),
                    Err(error) => match reply(&error) {
                        Some((NO_SUCH_TABLE, _)) => None,
                        Some((number, message)) if !INTERRUPTED.contains(&number) => {
                            return Err(ReadError::Query(table, message));
                        }
                        _ if is_reused => continue,
                        _ => {
                            let server = self.address.server();
                            return Err(ReadError::Lost(format!(
                                "{server} stopped sending {table} ({error})"
                            )));
                        }
                    },
                };
                (self.connection, self.last_used, *budget) = (Some(connection), Some(Instant::now()), spent);
                return Ok(rows);
            }
        })
    }

    async fn connect(&mut self) -> Result<MySqlConnection, ReadError> {
        let (options, has_password) = (self.address.options(&self.password), !self.password.is_empty());
        let attempt = Box::pin(async move {
            let mut connection = match options.connect().await {
                Err(error) if has_password && old_server::got_no_password(&error) => {
                    Box::pin(old_server::connect(options.clone())).await?
                }
                result => result?,
            };
            for statement in SETUP {
                connection.execute(sqlx::raw_sql(statement)).await?;
            }
            Ok(connection)
        });
        guarded(CONNECT_TIMEOUT, attempt).await.map_err(|error| match error {
            sqlx::Error::Io(cause) if self.last_used.is_some() => {
                ReadError::Lost(format!("{} cannot be reached ({})", self.address.server(), cause.kind()))
            }
            error => connecting(&self.address, &error),
        })
    }
}

/// Adds a timeout, and contains the driver's panic on a truncated packet.
async fn guarded<T>(limit: Duration, work: BoxFuture<'_, Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    match tokio::time::timeout(limit, AssertUnwindSafe(work).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(sqlx::Error::Protocol("malformed packet".to_owned())),
        Err(_) => {
            let message = format!("no answer within {} s", limit.as_secs());
            Err(std::io::Error::new(std::io::ErrorKind::TimedOut, message).into())
        }
    }
}

/// Returns a cell. NULL is empty.
pub(crate) fn text(row: &MySqlRow, index: usize) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes(row, index))
}

fn bytes(row: &MySqlRow, index: usize) -> &[u8] {
    row.try_get_unchecked::<Option<&[u8]>, _>(index).ok().flatten().unwrap_or_default()
}
