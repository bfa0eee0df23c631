//! The state of SQL access, and the execution of statements for the API and the SQL port.

use super::db::endpoint;
use crate::app::App;
use crate::http::error::ApiError;
use elpis_store::Endpoint;
use elpis_store::sql::{self, Query, SessionSettings, SqlAccess, SqlError, SqlRequest, SqlResult};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of statements that a node runs, or holds the result of, at a time.
const MAX_STATEMENTS: usize = 4;
/// How long a statement waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct SqlState {
    /// The address of the SQL port.
    pub address: SocketAddr,
    /// The number of signed-in clients.
    pub connections: AtomicU32,
    /// Why the port cannot be opened; empty = no failure.
    pub listen_error: Mutex<String>,
    statements: Arc<Semaphore>,
}

impl SqlState {
    pub fn new(address: SocketAddr) -> SqlState {
        let statements = Arc::new(Semaphore::new(MAX_STATEMENTS));
        SqlState { address, connections: AtomicU32::new(0), listen_error: Mutex::default(), statements }
    }
}

/// Reads the settings for the SQL port, which has no caller.
pub async fn read_access(app: &App) -> Result<SqlAccess, ApiError> {
    Ok(app.db.store()?.sql_access().await?)
}

pub fn database_endpoint(app: &App) -> Option<Endpoint> {
    app.link.map().borrow().database.as_ref().filter(|database| database.ready).map(endpoint)
}

/// Runs a statement for a client that has been authorized. The permit should be held until the result has been sent.
pub async fn run_query(
    app: &App,
    access: &SqlAccess,
    (query, session): (Query, SessionSettings),
    max_bytes: usize,
) -> Result<(SqlResult, OwnedSemaphorePermit), SqlError> {
    let endpoint = database_endpoint(app)
        .ok_or_else(|| SqlError::Unavailable("the database is not ready".to_owned()))?;
    let Ok(Ok(permit)) =
        tokio::time::timeout(QUEUE_TIMEOUT, app.sql.statements.clone().acquire_owned()).await
    else {
        return Err(SqlError::rejected(format!(
            "this node is already running {MAX_STATEMENTS} statements; try again later"
        )));
    };
    let request =
        SqlRequest { endpoint, settings: access.settings.clone(), query, session, max_bytes, now: app.now() };
    // The statement continues in the database when its client leaves, so it must keep its permit.
    let task = tokio::spawn(async move { Ok((Box::pin(sql::run(request)).await?, permit)) });
    match (task.await.map_err(|error| SqlError::Unavailable(error.to_string()))?, &access.schema_problem) {
        (Err(SqlError::Unavailable(_)), Some(problem)) => Err(SqlError::Unavailable(problem.clone())),
        (result, _) => result,
    }
}
