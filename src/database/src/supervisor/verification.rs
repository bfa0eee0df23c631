//! Tracks the comparison of a replica with the primary, and its result.

use crate::Error;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Delay before retrying a comparison that could not be completed.
const AGAIN: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Verifying {
    /// The server instance and its replication start count, to which the result applies.
    of: (u64, u64),
    /// Whether the replica's rows match the primary's, or `None` if not yet known.
    pub(super) outcome: Option<bool>,
    task: Option<JoinHandle<Result<Vec<String>, Error>>>,
    failed: Option<Instant>,
}

/// A comparison result that needs to be reported.
pub(super) enum Ended {
    Differs(String),
    Failed(Error),
}

impl Verifying {
    /// Sets the server instance and replication start count. If they have changed, the earlier result no
    /// longer applies and is discarded.
    pub(super) fn on(&mut self, of: (u64, u64)) {
        if self.of != of {
            self.stop();
            self.task = None;
            (self.of, self.outcome, self.failed) = (of, None, None);
        }
    }

    /// Returns whether a comparison is running, in which case it has stopped the replication threads.
    pub(super) fn runs(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Aborts a running comparison. Later actions restart replication. The result of a finished comparison is
    /// kept.
    pub(super) fn stop(&mut self) {
        if let Some(task) = self.task.take_if(|task| !task.is_finished()) {
            task.abort();
        }
    }

    pub(super) fn begin(&mut self, work: impl Future<Output = Result<Vec<String>, Error>> + Send + 'static) {
        self.task = Some(tokio::spawn(work));
    }

    /// Returns whether a comparison should be started.
    pub(super) fn due(&self) -> bool {
        let wait = self.failed.is_some_and(|failed| failed.elapsed() < AGAIN);
        self.outcome.is_none() && self.task.is_none() && !wait
    }

    /// Collects the result of a finished comparison without waiting. Returns a mismatch or error, if any.
    pub(super) async fn ended(&mut self) -> Option<Ended> {
        let task = self.task.take_if(|task| task.is_finished())?;
        let failed = match task.await {
            Ok(Ok(differ)) => {
                self.outcome = Some(differ.is_empty());
                return (!differ.is_empty()).then(|| Ended::Differs(differ.join(", ")));
            }
            Ok(Err(error)) => error,
            Err(_) => Error::Other("the task was aborted".to_owned()),
        };
        self.failed = Some(Instant::now());
        Some(Ended::Failed(failed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn ends(verifying: &Verifying) {
        while verifying.runs() {
            tokio::task::yield_now().await;
        }
    }

    /// Right after a comparison, the replication threads have just been restarted and the replica is not
    /// connected yet.
    #[tokio::test]
    async fn what_has_ended_counts_whatever_is_seen_afterwards() {
        let mut verifying = Verifying::default();
        verifying.on((7, 1));
        verifying.begin(async { Ok(Vec::new()) });
        ends(&verifying).await;
        verifying.stop();
        assert!(!verifying.due() && verifying.ended().await.is_none());
        assert_eq!(verifying.outcome, Some(true));
        verifying.on((7, 1));
        assert!(!verifying.due());
        verifying.on((7, 2));
        assert!(
            verifying.due() && verifying.outcome.is_none(),
            "restarting replication must discard the result"
        );
        verifying.begin(async { Ok(vec!["tevent".to_owned(), "tagent".to_owned()]) });
        ends(&verifying).await;
        assert!(
            matches!(verifying.ended().await, Some(Ended::Differs(tables)) if tables == "tevent, tagent")
        );
        assert_eq!(verifying.outcome, Some(false));
    }

    #[tokio::test]
    async fn one_that_goes_on_is_given_up_and_one_that_failed_is_made_again_later() {
        let mut verifying = Verifying::default();
        verifying.begin(std::future::pending());
        assert!(verifying.runs() && !verifying.due());
        verifying.stop();
        assert!(verifying.due() && verifying.ended().await.is_none());
        verifying.begin(async { Err(Error::Other("no".to_owned())) });
        ends(&verifying).await;
        assert!(matches!(verifying.ended().await, Some(Ended::Failed(_))));
        assert!(!verifying.due() && verifying.outcome.is_none());
        verifying.failed = verifying.failed.and_then(|failed| failed.checked_sub(AGAIN));
        assert!(verifying.due());
    }
}
