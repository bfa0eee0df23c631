//! Completes the audit trail of remote sessions whose console has failed.

use super::Context;
use std::convert::Infallible;
use std::time::Duration;

/// Also delays the first pass, so that consoles can report their sessions again after a database outage.
const INTERVAL: Duration = Duration::from_secs(15);

pub(super) async fn run(context: &Context) -> Infallible {
    loop {
        tokio::time::sleep(INTERVAL).await;
        match context.run.store.close_lost_remote_sessions(&context.run.writer, context.now()).await {
            Ok(0) => {}
            Ok(count) => tracing::info!(count, "closed remote sessions that their console no longer reports"),
            Err(error) => tracing::warn!(%error, "cannot close lost remote sessions; this will be retried"),
        }
    }
}
