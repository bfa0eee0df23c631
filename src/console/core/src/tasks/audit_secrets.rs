//! Erases secrets that earlier releases wrote to the audit log. The search covers the whole log after each start, and then
//! follows it, because older nodes still write such entries during a rolling update.

use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_tasks::Next;
use std::time::Duration;

const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("erase secrets from the audit log", SEARCH_INTERVAL);
    let mut position = 0;
    loop {
        task.finish_step(erase_after(app, db, &mut position).await).await;
    }
}

/// Erases the secrets of all entries after `position`, and advances it.
async fn erase_after(app: &App, db: &SystemDb, position: &mut u64) -> Result<Next, ApiError> {
    if !app.db.can_write() {
        return Ok(Next::Interval);
    }
    while let Some(search) = db.store.search_audit_secrets(*position).await? {
        if let Some(entry) = &search.erased {
            db.write(|store, writer| async move { store.erase_audit_secrets(&writer, entry).await }).await?;
            tracing::info!(entry = search.position, "erased a check's send text from the audit log");
        }
        *position = search.position;
    }
    Ok(Next::OnChange)
}
