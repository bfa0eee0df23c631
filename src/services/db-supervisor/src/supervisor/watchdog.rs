//! Detects a server that has hung. For example, an account change blocks the status queries until it is acknowledged,
//! so the supervisor cannot see that the acknowledgement will never arrive.

use crate::Error;
use crate::sql::{COUNT_WAITING_COMMITS, connect};
use sqlx::{Connection, Executor};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// How long a server may answer no query. An overloaded server misses the short timeout of the status polls, but
/// not this one.
pub(super) const HANG_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPTS_PER_TIMEOUT: u32 = 10;

/// Watches a server whose status polls fail, until it is dropped.
pub(super) struct Watchdog(AbortOnDropHandle<()>);

impl Watchdog {
    pub(super) fn start(socket: PathBuf) -> Watchdog {
        let hang = wait_for_hang(HANG_TIMEOUT, move || responds(socket.clone()));
        Watchdog(AbortOnDropHandle::new(tokio::spawn(hang)))
    }

    pub(super) fn has_expired(&self) -> bool {
        self.0.is_finished()
    }
}

async fn responds(socket: PathBuf) -> bool {
    let query = async {
        let failed = |error| Error::Sql("querying its status", error);
        let mut conn = connect(socket).await?;
        conn.execute(COUNT_WAITING_COMMITS).await.map_err(failed)?;
        conn.close().await.map_err(failed)
    };
    query.await.inspect_err(|error| tracing::debug!(%error, "the watchdog's query failed")).is_ok()
}

/// Returns once the server has not responded for `limit`.
async fn wait_for_hang<F: Future<Output = bool>>(limit: Duration, responds: impl Fn() -> F) {
    let interval = limit / ATTEMPTS_PER_TIMEOUT;
    let next_success = || async {
        while !responds().await {
            sleep(interval).await;
        }
    };
    while timeout(limit, next_success()).await.is_ok() {
        sleep(interval).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn a_slow_server_is_hung_only_once_it_blocks_or_refuses_queries() {
        let limit = Duration::from_millis(300);
        for blocks in [true, false] {
            let slow_responses_left = Cell::new(4);
            let responds = || async {
                if slow_responses_left.get() == 0 {
                    return blocks && std::future::pending().await;
                }
                sleep(limit / 3).await;
                slow_responses_left.set(slow_responses_left.get() - 1);
                true
            };
            timeout(limit * 100, wait_for_hang(limit, responds)).await.unwrap();
            assert_eq!(slow_responses_left.get(), 0);
        }
    }
}
