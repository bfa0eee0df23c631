//! Ties the lifetime of a task to a session.

use tokio_util::sync::CancellationToken;

/// Runs `work` until it completes or the session ends. It is never polled after cancellation: otherwise a
/// simultaneous failure would be recorded after the session's health state was cleared, and would stay there
/// forever.
pub(crate) async fn run_in_session(session: CancellationToken, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = session.cancelled() => {}
        () = work => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::rc::Rc;
    use tokio::sync::oneshot;
    use tokio::task::{LocalSet, spawn_local};

    /// A database failover ends the session and closes its connections at the same moment.
    #[tokio::test]
    async fn ignores_failure_at_end_of_session() {
        let was_reported = Rc::new(Cell::new(false));
        let (session, report_flag) = (CancellationToken::new(), was_reported.clone());
        LocalSet::new()
            .run_until(async {
                let (fail_tx, failure) = oneshot::channel::<()>();
                let task = spawn_local(run_in_session(session.clone(), async move {
                    let _ = failure.await;
                    report_flag.set(true);
                    std::future::pending::<()>().await;
                }));
                tokio::task::yield_now().await;
                session.cancel();
                fail_tx.send(()).unwrap();
                task.await.unwrap();
            })
            .await;
        assert!(!was_reported.get(), "the task was polled after the session ended");
    }
}
