//! Queues the resolves of alerts whose module, agent or rule was deleted.

use crate::RunContext;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs concurrently with the dispatcher, so that a failure does not stop deliveries. `last_error` holds the
/// latest attempt's error.
pub(super) async fn resolve_continuously(run: &RunContext, last_error: &mut Option<String>) -> Infallible {
    loop {
        let error = run
            .store
            .resolve_orphaned_alerts(&run.writer, run.now_ms())
            .await
            .err()
            .map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| error != *last_error) {
            tracing::warn!(%error, "cannot resolve the alerts of deleted objects");
        }
        *last_error = error;
        sleep(INTERVAL).await;
    }
}
