//! Ties the lifetime of a task to a session.

use tokio_util::sync::CancellationToken;

/// Runs `work` until it completes or the session ends. It is never polled after cancellation: otherwise a
/// simultaneous failure would be recorded after the session's health state was cleared, and would stay there
/// forever.
pub(crate) async fn within(session: CancellationToken, work: impl Future<Output = ()>) {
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
    async fn what_fails_as_the_session_ends_is_not_told() {
        let told = Rc::new(Cell::new(false));
        let (session, tells) = (CancellationToken::new(), told.clone());
        LocalSet::new()
            .run_until(async {
                let (fails, failure) = oneshot::channel::<()>();
                let task = spawn_local(within(session.clone(), async move {
                    let _ = failure.await;
                    tells.set(true);
                    std::future::pending::<()>().await;
                }));
                tokio::task::yield_now().await;
                session.cancel();
                fails.send(()).unwrap();
                task.await.unwrap();
            })
            .await;
        assert!(!told.get(), "the task was polled after the session ended");
    }
}
