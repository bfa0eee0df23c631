//! The store's error types. Their messages are written for operators.

mod connection;

pub(crate) use connection::connection_problem;

use elpis_monitor::setting::Invalid;
use sqlx::mysql::MySqlDatabaseError;

/// A failed read, or a failed write that stored nothing.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The configured URL or account is invalid.
    #[error("invalid database URL: {0}")]
    Endpoint(String),
    /// The database did not respond in time, and the connection was dropped.
    #[error(
        "the database did not respond within {seconds} s while {activity}; the operation will be retried"
    )]
    Timeout {
        /// The timeout, in seconds.
        seconds: u64,
        /// The activity that timed out.
        activity: &'static str,
    },
    /// The endpoint or the primary behind it changed during the operation, which must be retried there.
    #[error("the database moved to a new address; the operation will be retried there")]
    Moved,
    /// The endpoint of an external database leads to a server that does not accept writes.
    #[error(
        "the database server is read-only; unless a failover is in progress, make it writable or let its address lead to \
         the primary"
    )]
    ReadOnly,
    /// The server or the driver returned an error.
    #[error("{}", describe(.0))]
    Sql(#[source] sqlx::Error),
    /// The schema migration failed.
    #[error("cannot migrate the database schema: {0}")]
    Migrate(String),
    /// The schema is older than that of the previous release. The message must fit into a node's status.
    #[error(
        "the database is not migrated yet; if other nodes run a version before 0.4.0, roll back and install 0.4.0 first"
    )]
    SchemaTooOld,
    /// A table, column or privilege is missing, although no migration is pending. Holds the server's message.
    #[error(
        "the database lacks a table, column or privilege that Elpis has set up ({0}); undo any manual change to the \
         database, or restore a backup"
    )]
    SchemaDamaged(String),
    /// The history database failed. The message gives the cause and the remedy.
    #[error("{0}")]
    History(String),
    /// The request contains a value that cannot be stored.
    #[error("{0}")]
    Invalid(Invalid),
    /// The agent, module, event or other object does not exist.
    #[error("there is no {0}")]
    NotFound(String),
    /// Like [`StoreError::NotFound`], for an object that is named in the given field.
    #[error("there is no {0}")]
    UnknownName(String, &'static str),
    /// The caller lacks a permission. The message says which, and names nothing that the caller may not see.
    #[error("{0}")]
    Forbidden(String),
    /// A newer session or incarnation of this writer is registered.
    #[error("writer {0} has been superseded by a newer session or process and must stop")]
    Superseded(String),
    /// The request conflicts with existing data, such as a name that is already in use.
    #[error("{0}")]
    Conflict(String),
    /// Like [`StoreError::Conflict`], for the value of one field.
    #[error("{0}")]
    Taken(Invalid),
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
    /// Returns the error for invalid input.
    pub fn invalid(errors: impl Into<Invalid>) -> StoreError {
        StoreError::Invalid(errors.into())
    }

    /// Returns the error for invalid input about an object, such as `rule Disks`.
    pub fn invalid_in(subject: &str, errors: impl Into<Invalid>) -> StoreError {
        StoreError::Invalid(errors.into().within(subject))
    }

    /// Returns the error for a field's invalid value. Forms show it at that field.
    pub fn field(field: &str, why: impl Into<String>) -> StoreError {
        StoreError::Invalid(Invalid::field(field, why))
    }

    /// Returns the error for a field's value that is already in use.
    pub fn taken(field: &str, why: impl Into<String>) -> StoreError {
        StoreError::Taken(Invalid::field(field, why))
    }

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

    /// Returns whether stored samples cannot be decoded. That lasts until an operator repairs them.
    pub fn is_damaged_samples(&self) -> bool {
        matches!(self, StoreError::Sql(sqlx::Error::ColumnDecode { index, .. }) if index == DAMAGED_SAMPLES)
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
            _ => self.is_damaged_samples(),
        }
    }

    /// Returns the cause and the remedy if this is a TLS error, as the predicate of a sentence about the server.
    pub(crate) fn tls_problem(&self) -> Option<String> {
        match self {
            StoreError::Sql(error) => connection::tls_problem(error),
            _ => None,
        }
    }

    /// Returns whether the requested object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, StoreError::NotFound(_) | StoreError::UnknownName(..))
    }

    /// Returns whether this is a deadlock or a lock wait timeout. An immediate retry may succeed.
    pub fn is_lock_conflict(&self) -> bool {
        matches!(self.number(), Some(DEADLOCK | LOCK_WAIT))
    }

    /// Returns whether the connection was lost or the database moved during the operation. An immediate retry
    /// may succeed.
    pub fn is_transient(&self) -> bool {
        use sqlx::Error::{Io, PoolClosed, WorkerCrashed};
        match self {
            StoreError::Moved
            | StoreError::ReadOnly
            | StoreError::Sql(Io(_) | PoolClosed | WorkerCrashed) => true,
            _ => self.number().is_some_and(needs_new_connection),
        }
    }

    /// Returns whether the connection has become unusable.
    pub(crate) fn is_connection_error(&self) -> bool {
        match self {
            StoreError::Sql(sqlx::Error::Database(_)) => self.number().is_some_and(needs_new_connection),
            StoreError::Sql(sqlx::Error::RowNotFound | sqlx::Error::ColumnDecode { .. }) => false,
            StoreError::Sql(_) | StoreError::Timeout { .. } | StoreError::Moved | StoreError::ReadOnly => {
                true
            }
            _ => false,
        }
    }
}

/// The column name in the error for damaged samples.
pub(crate) const DAMAGED_SAMPLES: &str = "samples";

pub(crate) const DEADLOCK: u16 = 1213;
pub(crate) const LOCK_WAIT: u16 = 1205;
pub(crate) const READ_ONLY: u16 = 1290;
pub(crate) const KILLED: u16 = 1927;
/// MySQL has closed the connection, because its transaction was idle.
const IDLE_TIMEOUT: u16 = 4031;
pub(crate) const DUPLICATE: u16 = 1062;
pub(crate) const NO_DATABASE: u16 = 1049;
pub(crate) const NO_TABLE: u16 = 1146;
pub(crate) const NO_COLUMN: u16 = 1054;
/// The account lacks a privilege on a table.
pub(crate) const DENIED: u16 = 1142;
/// MySQL does not let an ordinary account drop a view that a system account such as root has created.
pub(crate) const PROTECTED_VIEW: u16 = 1227;
pub(crate) const NO_VARIABLE: u16 = 1193;
const PACKET_TOO_LARGE: u16 = 1153;
const INCORRECT_VALUE: u16 = 1366;
const DATA_TRUNCATED: u16 = 1265;

/// Returns whether a server error means that the connection has ended, or that only a new one can succeed.
fn needs_new_connection(number: u16) -> bool {
    match number {
        KILLED | IDLE_TIMEOUT => true,
        // The statement caches of all connections together have reached `max_prepared_stmt_count`. Closing this one makes room.
        1461 => true,
        // The server is read-only. Managed services report that with any of these numbers.
        READ_ONLY | 1792 | 1836 => true,
        // The server has no Galera quorum, is shutting down, or is in offline mode.
        1047 | 1053 | 3032 => true,
        // Group Replication could not replicate the commit, gave up waiting for a new primary's backlog, is not online on
        // this server, or is changing the primary.
        3100 | 3101 | 3781..=3783 | 3796..=3799 | 4094 => true,
        _ => false,
    }
}

fn describe(error: &sqlx::Error) -> String {
    match connection_problem(error) {
        Some(problem) => format!("the database server {problem}"),
        None => format!("database error: {error}"),
    }
}

pub(crate) fn number(error: &sqlx::Error) -> Option<u16> {
    match error {
        sqlx::Error::Database(error) => error.try_downcast_ref::<MySqlDatabaseError>().map(|e| e.number()),
        _ => None,
    }
}
