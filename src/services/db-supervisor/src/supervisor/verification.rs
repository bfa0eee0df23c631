//! Tracks the comparison of a replica with the primary, and its result.

use crate::Error;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Delay before retrying a comparison that could not be completed.
const RETRY_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Verification {
    /// The server instance and its replication start count, to which the result applies.
    subject: (u64, u64),
    /// Whether the replica's rows match the primary's, or `None` if not yet known.
    pub(super) outcome: Option<bool>,
    task: Option<JoinHandle<Result<Vec<String>, Error>>>,
    last_failure: Option<Instant>,
}

/// A comparison result that needs to be reported.
pub(super) enum VerificationFailure {
    Mismatch(String),
    Failed(Error),
}

impl Verification {
    /// Sets the server instance and replication start count. If they have changed, the earlier result no
    /// longer applies and is discarded.
    pub(super) fn set_subject(&mut self, subject: (u64, u64)) {
        if self.subject != subject {
            self.stop();
            self.task = None;
            (self.subject, self.outcome, self.last_failure) = (subject, None, None);
        }
    }

    /// Returns whether a comparison is running, in which case it has stopped the replication threads.
    pub(super) fn is_running(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Aborts a running comparison. Later actions restart replication. The result of a finished comparison is
    /// kept.
    pub(super) fn stop(&mut self) {
        if let Some(task) = self.task.take_if(|task| !task.is_finished()) {
            task.abort();
        }
    }

    pub(super) fn start(&mut self, work: impl Future<Output = Result<Vec<String>, Error>> + Send + 'static) {
        self.task = Some(tokio::spawn(work));
    }

    /// Returns whether a comparison should be started.
    pub(super) fn is_due(&self) -> bool {
        let wait = self.last_failure.is_some_and(|failed| failed.elapsed() < RETRY_DELAY);
        self.outcome.is_none() && self.task.is_none() && !wait
    }

    /// Collects the result of a finished comparison without waiting. Returns a mismatch or error, if any.
    pub(super) async fn take_failure(&mut self) -> Option<VerificationFailure> {
        let task = self.task.take_if(|task| task.is_finished())?;
        let failed = match task.await {
            Ok(Ok(mismatched)) => {
                self.outcome = Some(mismatched.is_empty());
                return (!mismatched.is_empty())
                    .then(|| VerificationFailure::Mismatch(mismatched.join(", ")));
            }
            Ok(Err(error)) => error,
            Err(_) => Error::Other("the task was aborted".to_owned()),
        };
        self.last_failure = Some(Instant::now());
        Some(VerificationFailure::Failed(failed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn wait_until_finished(verification: &Verification) {
        while verification.is_running() {
            tokio::task::yield_now().await;
        }
    }

    /// Right after a comparison, the replication threads have just been restarted and the replica is not
    /// connected yet.
    #[tokio::test]
    async fn finished_result_survives_stop() {
        let mut verification = Verification::default();
        verification.set_subject((7, 1));
        verification.start(async { Ok(Vec::new()) });
        wait_until_finished(&verification).await;
        verification.stop();
        assert!(!verification.is_due() && verification.take_failure().await.is_none());
        assert_eq!(verification.outcome, Some(true));
        verification.set_subject((7, 1));
        assert!(!verification.is_due());
        verification.set_subject((7, 2));
        assert!(
            verification.is_due() && verification.outcome.is_none(),
            "restarting replication must discard the result"
        );
        verification.start(async { Ok(vec!["tevent".to_owned(), "tagent".to_owned()]) });
        wait_until_finished(&verification).await;
        assert!(
            matches!(verification.take_failure().await, Some(VerificationFailure::Mismatch(tables)) if tables == "tevent, tagent")
        );
        assert_eq!(verification.outcome, Some(false));
    }

    #[tokio::test]
    async fn aborts_running_comparison_and_retries_failed_one() {
        let mut verification = Verification::default();
        verification.start(std::future::pending());
        assert!(verification.is_running() && !verification.is_due());
        verification.stop();
        assert!(verification.is_due() && verification.take_failure().await.is_none());
        verification.start(async { Err(Error::Other("no".to_owned())) });
        wait_until_finished(&verification).await;
        assert!(matches!(verification.take_failure().await, Some(VerificationFailure::Failed(_))));
        assert!(!verification.is_due() && verification.outcome.is_none());
        verification.last_failure =
            verification.last_failure.and_then(|failed| failed.checked_sub(RETRY_DELAY));
        assert!(verification.is_due());
    }
}
