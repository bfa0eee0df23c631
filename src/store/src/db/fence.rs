//! Write fencing: one row for each writer determines which session and process may write.

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Store, StoreError, boxed};
use futures_util::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

/// A writing process, as identified in its fence row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Writer {
    /// `<node name>/<role>` or `job/<name>`.
    pub name: String,
    /// The node's session, or the epoch if the writer is a job.
    pub session: u64,
    /// The number of process starts on the node.
    pub incarnation: u64,
}

impl Writer {
    /// Returns the node name, or `job` for a job.
    pub fn node(&self) -> &str {
        self.name.split_once('/').map_or(self.name.as_str(), |(node, _)| node)
    }
    /// Returns whether the writer is a singleton job, whose session is independent of the node's.
    pub(crate) fn is_job(&self) -> bool {
        self.name.starts_with("job/")
    }
}

statements! {
    CHECK_FENCE = "SELECT 1 FROM cluster_fence WHERE writer=? AND session=? AND incarnation=? LOCK IN SHARE MODE";
    REGISTER = "INSERT INTO cluster_fence (writer, session, incarnation) VALUES (?,?,?) ON DUPLICATE KEY UPDATE \
        session=GREATEST(session, VALUES(session)), incarnation=GREATEST(incarnation, VALUES(incarnation))";
    RAISE = "INSERT INTO cluster_fence (writer, session, incarnation) VALUES (?,?,0) ON DUPLICATE KEY UPDATE \
        session=GREATEST(session, VALUES(session)), bump=bump+1";
    CURRENT_ROW = "SELECT session, incarnation FROM cluster_fence WHERE writer=?";
}

/// How long registering or raising a fence row is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

impl Store {
    /// Creates or raises this writer's own fence row. Waits for any in-flight transaction of an earlier
    /// process of the same writer.
    ///
    /// # Errors
    /// [`StoreError::Superseded`] if a newer session or process is already registered.
    #[boxed]
    pub async fn register(&self, w: &Writer) -> Result<(), StoreError> {
        let retry = Retry::until(RETRY_TIMEOUT, "registering the writer");
        loop {
            match retry.final_result(retry.limit(self.register_once(w)).await).await {
                Some(Ok(current)) if current == (w.session, w.incarnation) => return Ok(()),
                Some(Ok(_)) => return Err(StoreError::Superseded(w.name.clone())),
                Some(Err(error)) => return Err(error),
                None => {}
            }
        }
    }

    /// Handles a fence row that does not match its writer. After a failover with asynchronous replication, the
    /// registration may have been lost. It is then repeated, and the write can be retried.
    pub(crate) fn restore_lost_fence<'a>(&'a self, w: &'a Writer) -> BoxFuture<'a, TxAbort> {
        Box::pin(async move {
            if self.primary_changes() == 0 {
                return TxAbort::Fenced;
            }
            match self.register(w).await {
                Ok(()) => StoreError::Moved.into(),
                Err(StoreError::Superseded(_)) => TxAbort::Fenced,
                Err(error) => error.into(),
            }
        })
    }

    async fn register_once(&self, w: &Writer) -> Result<(u64, u64), StoreError> {
        read!(self, "registering the writer", |c| {
            sqlx::query(REGISTER).bind(&w.name).bind(w.session).bind(w.incarnation).execute(&mut *c).await?;
            Ok(sqlx::query_as(CURRENT_ROW).bind(&w.name).fetch_one(&mut *c).await?)
        })
    }

    /// Fences out all sessions of these writers below the given session, for a takeover. Waits for their
    /// in-flight transactions and retries until the outcome is known, for at most 5 s per row. State must not
    /// be read until this has succeeded.
    #[boxed]
    pub async fn raise(&self, rows: &[(String, u64)]) -> Result<(), StoreError> {
        let mut rows: Vec<&(String, u64)> = rows.iter().collect();
        rows.sort();
        // Use one statement per row, so that no lock is held while waiting for another.
        for (writer, session) in rows {
            let retry = Retry::until(RETRY_TIMEOUT, "fencing the previous writer");
            loop {
                let result = retry.limit(self.raise_once(writer, *session)).await;
                if let Some(result) = retry.final_result(result).await {
                    break result?;
                }
            }
        }
        Ok(())
    }

    async fn raise_once(&self, writer: &str, session: u64) -> Result<(), StoreError> {
        read!(self, "fencing the previous writer", |c| {
            sqlx::query(RAISE).bind(writer).bind(session).execute(&mut *c).await?;
            Ok(())
        })
    }
}

/// Retries an idempotent operation until it succeeds, fails permanently or times out.
struct Retry {
    until: Instant,
    limit: Duration,
    activity: &'static str,
}

impl Retry {
    fn until(limit: Duration, activity: &'static str) -> Retry {
        Retry { until: Instant::now() + limit, limit, activity }
    }

    async fn limit<T>(&self, work: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
        let timed_out = |_| StoreError::Timeout { seconds: self.limit.as_secs(), activity: self.activity };
        tokio::time::timeout_at(self.until, work).await.map_err(timed_out)?
    }

    /// Returns the final result, or `None` after a short delay if the operation should be retried.
    async fn final_result<T>(&self, result: Result<T, StoreError>) -> Option<Result<T, StoreError>> {
        match result {
            Err(error)
                if (error.is_lock_conflict() || error.is_connection_error())
                    && Instant::now() < self.until =>
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
                None
            }
            other => Some(other),
        }
    }
}
