//! The store's error types. Their messages are written for operators.

use sqlx::mysql::MySqlDatabaseError;

/// A failed read, or a failed write that stored nothing.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The configured URL or account is invalid.
    #[error("invalid database URL: {0}")]
    Endpoint(String),
    /// The database did not respond in time, and the connection was dropped.
    #[error("the database did not respond within {seconds} s while {doing}; the operation will be retried")]
    Timeout {
        /// The timeout, in seconds.
        seconds: u64,
        /// The activity that timed out.
        doing: &'static str,
    },
    /// A new endpoint was announced during the operation, which must be retried there.
    #[error("the database moved to a new address; the operation will be retried there")]
    Moved,
    /// The server or the driver returned an error.
    #[error("database error: {0}")]
    Sql(#[source] sqlx::Error),
    /// The schema migration failed.
    #[error("cannot migrate the database schema: {0}")]
    Migrate(String),
    /// The history database failed. The message gives the cause and the remedy.
    #[error("{0}")]
    History(String),
    /// The request contains a value that cannot be stored.
    #[error("{0}")]
    Invalid(String),
    /// The agent, module, event or other object does not exist.
    #[error("there is no {0}")]
    NotFound(String),
    /// The caller lacks a permission. The message says which, and names nothing that the caller may not see.
    #[error("{0}")]
    Forbidden(String),
    /// A newer session or incarnation of this writer is registered.
    #[error("writer {0} has been superseded by a newer session or process and must stop")]
    Superseded(String),
    /// The request conflicts with existing data, such as a name that is already in use.
    #[error("{0}")]
    Conflict(String),
    /// Some but not all reports of a batch are already recorded, so the states it was computed from are
    /// stale.
    #[error(
        "some reports in the batch are already recorded; query the recorded reports, reload the agents \
         and rebuild the batch"
    )]
    PartiallyRecorded,
}

/// The reason why a fenced write failed or may have failed.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The fence has no row with this session and incarnation, because they have ended. Nothing was written.
    #[error("the fence rejected the write: this writer's session or process has been superseded")]
    Fenced,
    /// The lease was not valid immediately before COMMIT. Nothing was written.
    #[error("the write was not committed: this node has no valid lease")]
    NoLease,
    /// COMMIT was sent, but no response arrived. The same batch must be retried; it is applied only once.
    #[error("the outcome of the write is unknown ({0}); the same batch will be retried")]
    Unknown(#[source] StoreError),
    /// Nothing was written.
    #[error("nothing was written: {0}")]
    NotCommitted(#[source] StoreError),
}

impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> StoreError {
        StoreError::Sql(error)
    }
}

impl StoreError {
    /// Returns the error for a request that concerns all groups, from a caller who is limited to some.
    pub fn needs_all_groups() -> StoreError {
        StoreError::Forbidden(
            "Permission denied: this concerns all groups, but your role is limited to some. Ask an administrator".to_owned(),
        )
    }

    /// Returns the server's error number, if this is a server error.
    pub fn number(&self) -> Option<u16> {
        match self {
            StoreError::Sql(error) => number(error),
            _ => None,
        }
    }

    /// Returns whether the data itself was rejected, so that a retry with the same content would fail again.
    pub fn is_permanent(&self) -> bool {
        match self {
            StoreError::Invalid(_) | StoreError::Sql(sqlx::Error::Encode(_)) => true,
            StoreError::Sql(sqlx::Error::Database(error)) => {
                // Data exceptions (class 22) and constraint violations (class 23). MySQL reports some of them
                // as general errors.
                let is_data_error =
                    error.code().is_some_and(|code| code.starts_with("22") || code.starts_with("23"));
                is_data_error
                    || matches!(self.number(), Some(PACKET_TOO_LARGE | INCORRECT_VALUE | DATA_TRUNCATED))
            }
            _ => false,
        }
    }

    /// Returns whether the requested object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, StoreError::NotFound(_))
    }

    /// Returns whether this is a deadlock or a lock wait timeout. An immediate retry may succeed.
    pub(crate) fn is_lock_conflict(&self) -> bool {
        matches!(self.number(), Some(DEADLOCK | LOCK_WAIT))
    }

    /// Returns whether the connection was lost or the database moved during the operation. An immediate retry
    /// may succeed.
    pub fn is_transient(&self) -> bool {
        use sqlx::Error::{Io, PoolClosed, WorkerCrashed};
        match self {
            StoreError::Moved | StoreError::Sql(Io(_) | PoolClosed | WorkerCrashed) => true,
            _ => matches!(self.number(), Some(READ_ONLY | KILLED)),
        }
    }

    /// Returns whether the connection has become unusable.
    pub(crate) fn is_connection_error(&self) -> bool {
        match self {
            StoreError::Sql(sqlx::Error::Database(_)) => matches!(self.number(), Some(READ_ONLY | KILLED)),
            StoreError::Sql(sqlx::Error::RowNotFound | sqlx::Error::ColumnDecode { .. }) => false,
            StoreError::Sql(_) | StoreError::Timeout { .. } | StoreError::Moved => true,
            _ => false,
        }
    }
}

pub(crate) const DEADLOCK: u16 = 1213;
pub(crate) const LOCK_WAIT: u16 = 1205;
pub(crate) const READ_ONLY: u16 = 1290;
pub(crate) const KILLED: u16 = 1927;
pub(crate) const DUPLICATE: u16 = 1062;
pub(crate) const NO_DATABASE: u16 = 1049;
pub(crate) const NO_TABLE: u16 = 1146;
const NO_COLUMN: u16 = 1054;
/// The account lacks a privilege on a table.
pub(crate) const DENIED: u16 = 1142;
pub(crate) const NO_VARIABLE: u16 = 1193;
const PACKET_TOO_LARGE: u16 = 1153;
const INCORRECT_VALUE: u16 = 1366;
const DATA_TRUNCATED: u16 = 1265;

pub(crate) fn number(error: &sqlx::Error) -> Option<u16> {
    match error {
        sqlx::Error::Database(error) => error.try_downcast_ref::<MySqlDatabaseError>().map(|e| e.number()),
        _ => None,
    }
}

/// Replaces the result of a read with the default if its table or column does not exist yet, or has not been granted
/// yet. During a rolling update, a new version runs before the master has migrated the schema.
pub(crate) fn or_default_before_migration<T: Default>(
    result: Result<T, sqlx::Error>,
) -> Result<T, sqlx::Error> {
    match result {
        Err(error) if matches!(number(&error), Some(NO_TABLE | NO_COLUMN | DENIED)) => Ok(T::default()),
        result => result,
    }
}
