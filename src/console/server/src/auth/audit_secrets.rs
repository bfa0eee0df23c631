//! Erases secrets that earlier releases wrote to the audit log. The search covers the whole log after each start, and then
//! follows it, because older nodes still write such entries during a rolling update.

use crate::app::App;
use crate::http::error::ApiError;
use std::time::Duration;

const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

/// Erases secrets from the audit log until shutdown.
pub(crate) async fn erase_audit_secrets(app: &App) {
    let work = async {
        let (mut position, mut last_error) = (0, None);
        loop {
            tokio::time::sleep(SEARCH_INTERVAL).await;
            if !app.db.can_write() {
                continue;
            }
            let error = erase_after(app, &mut position).await.err().map(|error| error.message);
            if let Some(why) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!(%why, "cannot erase secrets from the audit log; will retry");
            }
            last_error = error;
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
}

/// Erases the secrets of all entries after `position`, and advances it.
async fn erase_after(app: &App, position: &mut u64) -> Result<(), ApiError> {
    let reader = app.db.store()?;
    while let Some(search) = reader.search_audit_secrets(*position).await? {
        if let Some(entry) = &search.erased {
            app.db
                .write(|store, writer| async move { store.erase_audit_secrets(&writer, entry).await })
                .await?;
            tracing::info!(entry = search.position, "erased a check's send text from the audit log");
        }
        *position = search.position;
    }
    Ok(())
}
