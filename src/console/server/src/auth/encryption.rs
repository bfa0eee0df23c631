//! Starts the encryption of stored credentials when it is due, converts the existing values, and stores a summary for
//! self-monitoring. Every console runs this task; all of its steps are idempotent.

mod level;
mod plan;

pub(crate) use level::LevelTracker;
pub(crate) use plan::ROLLBACK_WINDOW_S;

use super::random_audit_key;
use crate::app::App;
use crate::http::error::ApiError;
use elpis_node_api::ENCRYPTED_SECRETS_LEVEL;
use elpis_store::secrets::{EnableEncryption, ScheduleEncryption};
use elpis_store::{AuditContext, Command, EncryptionSummary, WithEvent};
use plan::Action;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between checks whether this node can write to the database again.
const WRITABLE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Time after which a long conversion is interrupted to update the summary.
const MAX_CONVERSION_TIME: Duration = Duration::from_secs(60);
/// Pause between two batches, which leaves the database to other writers.
const BATCH_PAUSE: Duration = Duration::from_millis(20);

/// Runs until shutdown.
pub(crate) async fn maintain_encryption(app: &App) {
    let work = async {
        // The stored summary may be from another cluster, which could decrypt other keys than this one.
        let mut must_check = true;
        let mut delay = POLL_INTERVAL;
        loop {
            while !app.db.can_write() {
                // The tracker must also see the times without a lease.
                app.known_level();
                sleep(WRITABLE_POLL_INTERVAL).await;
            }
            match run_once(app, must_check).await {
                Ok(is_finished) => (must_check, delay) = (!is_finished, POLL_INTERVAL),
                Err(error) => {
                    tracing::warn!(why = %error.message, "cannot update the encryption of stored credentials; will retry");
                    (must_check, delay) = (true, MAX_RETRY_DELAY.min(delay * 2));
                }
            }
            must_check |= timeout(delay, app.encryption_changed.notified()).await.is_ok();
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
}

/// Does whatever is due. Returns `false` if the conversion was interrupted.
async fn run_once(app: &App, must_check: bool) -> Result<bool, ApiError> {
    let store = app.db.store()?;
    let schedule = store.encryption_schedule().await?;
    let level = app.known_level();
    if let Some(level) = level {
        report_old_node(app, schedule.has_active_key && level < ENCRYPTED_SECRETS_LEVEL).await?;
    }
    let action = plan::next_action(&schedule, level, app.now());
    if !must_check
        && action.is_none()
        && !plan::is_check_due(&schedule, store.encryption_summary().await?.as_ref(), app.now())
    {
        return Ok(true);
    }
    let outcome = async {
        if let Some(action) = action {
            apply(app, action).await?;
        }
        convert(app).await
    };
    let outcome = outcome.await;
    let mut summary = EncryptionSummary::new(&store.secret_status().await?, app.now());
    if let Err(error) = &outcome {
        summary.error.clone_from(&error.message);
    }
    let summary = &summary;
    app.db
        .write(|store, writer| async move { store.save_encryption_summary(&writer, summary).await })
        .await?;
    outcome
}

async fn report_old_node(app: &App, has_old_node: bool) -> Result<(), ApiError> {
    if app.db.store()?.is_old_node_reported().await? == has_old_node {
        return Ok(());
    }
    let now = app.now();
    app.db.write(|store, writer| async move { store.report_old_node(&writer, has_old_node, now).await }).await
}

async fn apply(app: &App, action: Action) -> Result<(), ApiError> {
    match action {
        Action::Schedule(at) => {
            let text = format!(
                "Stored credentials will be encrypted in {} days. After that, run `elpis secret decrypt` before \
                 rolling back to a version without encryption",
                ROLLBACK_WINDOW_S / 86_400
            );
            execute(app, "secret schedule", ScheduleEncryption { at: Some(at) }, text).await
        }
        Action::Cancel => {
            let text =
                "The encryption of stored credentials is postponed, because a node runs an older version";
            execute(app, "secret schedule", ScheduleEncryption { at: None }, text.to_owned()).await
        }
        Action::Enable => {
            let text = "The encryption of stored credentials is enabled";
            execute(app, "secret encrypt", EnableEncryption, text.to_owned()).await
        }
    }
}

/// Executes a command on behalf of the cluster itself, with an audit log entry and an event.
async fn execute<C: Command>(app: &App, operation: &str, command: C, text: String) -> Result<(), ApiError> {
    let audit = &AuditContext {
        user: "system".to_owned(),
        source: "cluster",
        address: String::new(),
        operation: operation.to_owned(),
        key: random_audit_key()?,
    };
    let (command, now) = (&WithEvent { command, text }, app.now());
    let result =
        app.db.write(|store, writer| async move { store.execute(&writer, audit, command, now).await });
    if !result.await?.affected.is_empty() {
        tracing::info!(operation, "{}", command.text);
    }
    Ok(())
}

/// Converts values until none is left. Returns `false` if the time ran out first.
async fn convert(app: &App) -> Result<bool, ApiError> {
    let started = Instant::now();
    while started.elapsed() < MAX_CONVERSION_TIME {
        let now = app.now();
        let step = app.db.write(|store, writer| async move { store.convert_secrets(&writer, now).await });
        if step.await?.is_complete {
            return Ok(true);
        }
        sleep(BATCH_PAUSE).await;
    }
    Ok(false)
}
