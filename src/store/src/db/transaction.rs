//! Fenced transactions.
//!
//! The server must abort a transaction that is idle for one second, so that the locks of a dead or frozen node
//! cannot block a takeover. MariaDB has a session setting for that. MySQL can only close idle connections, whether
//! or not they are in a transaction, so its timeout is lowered for the duration of each one. This needs no
//! privilege and no additional round trip.
//!
//! MariaDB sees `DO 0`, which does nothing. If the first statement of a pair fails, the second does not run, and the
//! connection must be closed.

use crate::db::error::{DEADLOCK, DUPLICATE, LOCK_WAIT, READ_ONLY, number};
use crate::db::fence;
use crate::db::pool::{Conn, run};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use sqlx::Executor;

pub(crate) const BEGIN: &str = "START TRANSACTION; /*M! DO 0 */ /*!80000 SET SESSION wait_timeout=1 */";
pub(crate) const COMMIT: &str = "COMMIT; /*M! DO 0 */ /*!80000 SET SESSION wait_timeout=DEFAULT */";
pub(crate) const ROLLBACK: &str = "ROLLBACK; /*M! DO 0 */ /*!80000 SET SESSION wait_timeout=DEFAULT */";

/// Maximum number of retries of a transaction after a deadlock or lock wait timeout.
pub(crate) const MAX_CONFLICT_RETRIES: u32 = 3;

/// The reason why a transaction ended without a confirmed COMMIT.
#[derive(Debug)]
#[allow(missing_docs)] // exposed only through the command trait
pub enum TxAbort {
    Fenced,
    NoLease,
    DuplicateKey,
    Error(StoreError),
    Unknown(StoreError),
}

impl From<StoreError> for TxAbort {
    fn from(error: StoreError) -> TxAbort {
        TxAbort::Error(error)
    }
}

impl From<sqlx::Error> for TxAbort {
    fn from(error: sqlx::Error) -> TxAbort {
        TxAbort::Error(StoreError::Sql(error))
    }
}

impl From<TxAbort> for CommitError {
    fn from(abort: TxAbort) -> CommitError {
        match abort {
            TxAbort::Fenced => CommitError::Fenced,
            TxAbort::NoLease => CommitError::NoLease,
            TxAbort::DuplicateKey => CommitError::NotCommitted(StoreError::PartiallyRecorded),
            TxAbort::Error(error) => CommitError::NotCommitted(error),
            TxAbort::Unknown(error) => CommitError::Unknown(error),
        }
    }
}

impl Store {
    /// Begins a transaction and checks the writer's fence.
    #[boxed]
    pub(crate) async fn begin(&self, w: &Writer) -> Result<Conn, TxAbort> {
        match self.begin_on(self.acquire().await?, w).await {
            // The pool does not test a connection that was used a moment ago. It tests the next one.
            Err(TxAbort::Error(error @ StoreError::Sql(_))) if error.is_transient() => {
                self.begin_on(self.acquire().await?, w).await
            }
            result => result,
        }
    }

    async fn begin_on(&self, mut conn: Conn, w: &Writer) -> Result<Conn, TxAbort> {
        let is_current = run!(conn, "checking the fence", |c| {
            c.execute(BEGIN).await?;
            let row = sqlx::query(fence::CHECK_FENCE).bind(&w.name).bind(w.session).bind(w.incarnation);
            Ok(row.fetch_optional(&mut *c).await?.is_some())
        });
        match is_current {
            Ok(true) => Ok(conn),
            Ok(false) => {
                roll_back(conn).await;
                Err(self.restore_lost_fence(w).await)
            }
            Err(error) => {
                roll_back(conn).await;
                Err(error.into())
            }
        }
    }

    /// Ends a transaction: COMMIT if the work succeeded and the lease is still valid, otherwise ROLLBACK.
    ///
    /// The outer error of `result` is a connection error (timeout, epoch change); the inner one is a
    /// transaction error.
    pub(crate) async fn end<T>(
        &self,
        conn: Conn,
        w: &Writer,
        result: Result<Result<T, TxAbort>, StoreError>,
    ) -> Result<T, TxAbort> {
        match result? {
            Ok(value) => self.commit_under_lease(conn, w).await.map(|()| value),
            Err(abort) => {
                roll_back(conn).await;
                Err(abort)
            }
        }
    }

    #[boxed]
    async fn commit_under_lease(&self, mut conn: Conn, w: &Writer) -> Result<(), TxAbort> {
        if let Err(abort) = self.check_lease(w) {
            roll_back(conn).await;
            return Err(abort);
        }
        let sent = run!(conn, "committing", |c| {
            c.execute(COMMIT).await?;
            Ok(())
        });
        match sent {
            Ok(()) => Ok(()),
            Err(error) => {
                conn.discard();
                // These errors prove that the commit did not happen. After any other error or a timeout, the
                // outcome is unknown.
                let is_rolled_back = matches!(error.number(), Some(READ_ONLY | DEADLOCK | LOCK_WAIT));
                Err(if is_rolled_back { TxAbort::Error(error) } else { TxAbort::Unknown(error) })
            }
        }
    }

    /// Checks the lease one last time before COMMIT. A job has its own session, but the node's lease must
    /// still be valid.
    fn check_lease(&self, w: &Writer) -> Result<(), TxAbort> {
        match (self.0.lease_check)() {
            None => Err(TxAbort::NoLease),
            Some(session) if session != w.session && !w.is_job() => Err(TxAbort::Fenced),
            Some(_) => Ok(()),
        }
    }
}

#[boxed]
async fn roll_back(mut conn: Conn) {
    let result = run!(conn, "rolling back", |c| {
        c.execute(ROLLBACK).await?;
        Ok(())
    });
    if result.is_err() {
        conn.discard();
    }
}

/// `fenced!(store, writer, "activity", |c| work)` runs one transaction under the writer's fence and retries
/// it after a lock conflict. The work is a block that may use `?` and evaluates to `Result<_, TxAbort>`.
macro_rules! fenced {
    ($store:expr, $w:expr, $activity:expr, |$c:ident| $body:expr) => {{
        let mut conflicts = 0;
        loop {
            let result = match $store.begin($w).await {
                Ok(mut conn) => {
                    let result = crate::db::pool::run!(conn, $activity, |c| {
                        let work = async {
                            let $c: &mut sqlx::mysql::MySqlConnection = c;
                            $body
                        };
                        crate::db::transaction::split_connection_error(work.await)
                    });
                    $store.end(conn, $w, result).await
                }
                Err(stop) => Err(stop),
            };
            match result {
                Err(abort) if crate::db::transaction::should_retry(&abort, $w, &mut conflicts) => {}
                other => break other,
            }
        }
    }};
}
pub(crate) use fenced;

/// Returns whether a failed transaction should be repeated, and counts it in `conflicts` if so.
pub(crate) fn should_retry(abort: &TxAbort, w: &Writer, conflicts: &mut u32) -> bool {
    match abort {
        TxAbort::Error(error) if error.is_lock_conflict() && *conflicts < MAX_CONFLICT_RETRIES => {
            *conflicts += 1;
            tracing::debug!(writer = %w.name, conflicts, %error, "retrying the transaction after a lock conflict");
            true
        }
        _ => false,
    }
}

/// Separates connection errors (outer) from transaction errors (inner).
pub(crate) fn split_connection_error<T>(
    result: Result<T, TxAbort>,
) -> Result<Result<T, TxAbort>, StoreError> {
    match result {
        Err(TxAbort::Error(error)) if error.is_connection_error() => Err(error),
        other => Ok(other),
    }
}

/// Maps the error of inserting a key that must be new: a duplicate becomes [`TxAbort::DuplicateKey`].
pub(crate) fn map_duplicate_key(error: sqlx::Error) -> TxAbort {
    if number(&error) == Some(DUPLICATE) {
        TxAbort::DuplicateKey
    } else {
        TxAbort::Error(StoreError::Sql(error))
    }
}
