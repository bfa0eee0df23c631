//! Work that belongs to a session ends with it.

use tokio_util::sync::CancellationToken;

/// Works until it is done or the session is over. Then it is not looked at once more: a failure that came in the same
/// moment would be told after everything of the session was forgotten, and stand for ever.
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

    /// A database that moves ends the session and its connections in the same moment.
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
        assert!(!told.get(), "it was looked at once more");
    }
}
