//! Keeps a transaction open during a long computation.
//!
//! The database aborts a transaction that is idle for one second, so that a dead node's locks cannot delay a takeover.
//! A process that is merely busy shows that it is alive instead of getting a longer timeout.

use sqlx::Connection;
use sqlx::mysql::MySqlConnection;
use std::time::{Duration, Instant};

/// Far below the timeout, because several computations may follow each other without a statement.
const PING_INTERVAL: Duration = Duration::from_millis(100);

/// Pings the database from a loop that runs within a transaction, over many objects, and without statements.
///
/// A ping renews the task's budget for regular expressions, so a loop that compiles them needs a budget of its own.
pub(crate) struct KeepAlive {
    last_ping: Instant,
}

impl KeepAlive {
    pub(crate) fn start() -> KeepAlive {
        KeepAlive { last_ping: Instant::now() }
    }

    /// Pings the database if that is due. Call it in every iteration.
    pub(crate) async fn tick(&mut self, c: &mut MySqlConnection) -> Result<(), sqlx::Error> {
        if self.last_ping.elapsed() >= PING_INTERVAL {
            c.ping().await?;
            self.last_ping = Instant::now();
        }
        Ok(())
    }
}

/// Runs a computation that cannot be divided on another thread, and pings the database meanwhile.
///
/// That thread has neither the command's scope nor the task's budget for regular expressions.
pub(crate) async fn compute<T: Send + 'static>(
    c: &mut MySqlConnection,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, sqlx::Error> {
    let mut task = tokio::task::spawn_blocking(work);
    loop {
        match tokio::time::timeout(PING_INTERVAL, &mut task).await {
            Ok(result) => return result.map_err(|error| sqlx::Error::Io(std::io::Error::from(error))),
            Err(_) => c.ping().await?,
        }
    }
}

#[cfg(all(test, feature = "testdb"))]
mod tests {
    use super::*;
    use crate::db::transaction::{BEGIN, COMMIT};
    use crate::testdb::TestDb;
    use sqlx::Executor;

    #[tokio::test]
    async fn a_busy_transaction_outlasts_the_idle_timeout_but_a_stalled_one_does_not() {
        let db = TestDb::fresh().await.unwrap();
        let store = db.store().await.unwrap();
        let (mut busy, mut stalled) = (store.acquire().await.unwrap(), store.acquire().await.unwrap());
        let (busy, stalled) = (busy.start_work().unwrap().0, stalled.start_work().unwrap().0);
        stalled.execute(BEGIN).await.unwrap();
        busy.execute(BEGIN).await.unwrap();
        let mut keep_alive = KeepAlive::start();
        for _ in 0..75 {
            // This takes the place of a computation.
            std::thread::sleep(Duration::from_millis(20));
            keep_alive.tick(busy).await.unwrap();
        }
        compute(busy, || std::thread::sleep(Duration::from_millis(1500))).await.unwrap();
        busy.execute(COMMIT).await.unwrap();
        assert!(stalled.execute(COMMIT).await.is_err());
    }
}
