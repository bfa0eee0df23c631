//! Starts the encryption of stored credentials when it is due, converts the existing values, and stores a summary for
//! self-monitoring. Every console runs this task; all of its steps are idempotent.

mod level;
mod plan;

pub(crate) use level::LevelTracker;

use super::ROLLBACK_WINDOW_S;
use super::compatibility::{execute_as_cluster, level_changed, report_old_node};
use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_node_api::ENCRYPTED_SECRETS_LEVEL;
use elpis_store::secrets::{EnableEncryption, OldNodeProblem, ScheduleEncryption};
use elpis_store::{Command, EncryptionSummary, WithEvent};
use elpis_tasks::Next;
use plan::Action;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between checks whether this node can write to the database again.
const WRITABLE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay after a failed conversion.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// Time after which a long conversion is interrupted to update the summary.
const MAX_CONVERSION_TIME: Duration = Duration::from_secs(60);
/// Pause between two batches, which leaves the database to other writers.
const BATCH_PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("update the encryption of stored credentials", POLL_INTERVAL);
    // The stored summary may be from another cluster, which could decrypt other keys than this one.
    let mut must_check = true;
    loop {
        while !app.db.can_write() {
            // The tracker must also see the times without a lease.
            app.known_level();
            task.idle_until(sleep(WRITABLE_POLL_INTERVAL)).await;
        }
        let level = app.known_level();
        let result = run_once(app, db, level, must_check).await;
        must_check = !matches!(result, Ok(Progress::Finished(_)));
        let next = result.map(|(Progress::Finished(next) | Progress::Unfinished(next))| next);
        tokio::select! {
            () = task.finish_step(next) => {}
            () = app.encryption_changed.notified() => must_check = true,
            () = level_changed(app, level) => {}
        }
    }
}

/// Whether a step has done all that was due, and when the next one is.
enum Progress {
    Finished(Next),
    Unfinished(Next),
}

/// Does whatever is due.
async fn run_once(
    app: &App,
    db: &SystemDb,
    level: Option<u16>,
    must_check: bool,
) -> Result<Progress, ApiError> {
    let store = &db.store;
    let schedule = store.encryption_schedule().await?;
    if let Some(level) = level {
        report_old_node(
            app,
            db,
            OldNodeProblem::Credentials,
            schedule.has_active_key && level < ENCRYPTED_SECRETS_LEVEL,
        )
        .await?;
    }
    let action = plan::next_action(&schedule, level, app.now());
    if !must_check
        && action.is_none()
        && !plan::is_check_due(&schedule, store.encryption_summary().await?.as_ref(), app.now())
    {
        return Ok(Progress::Finished(Next::interval_if(
            !schedule.has_active_key || schedule.has_retired_keys,
        )));
    }
    let outcome = async {
        if let Some(action) = action {
            apply(app, db, action).await?;
        }
        convert(app, db).await
    };
    let outcome = outcome.await;
    let mut summary = EncryptionSummary::new(&store.secret_status().await?, app.now());
    if let Err(error) = &outcome {
        tracing::warn!(%error, "cannot update the encryption of stored credentials; will retry");
        summary.error.clone_from(&error.message);
    }
    let summary = &summary;
    db.write(|store, writer| async move { store.save_encryption_summary(&writer, summary).await }).await?;
    // Self-monitoring reports the summary's error, with a grace period of its own.
    Ok(outcome.unwrap_or(Progress::Unfinished(Next::After(RETRY_DELAY))))
}

async fn apply(app: &App, db: &SystemDb, action: Action) -> Result<(), ApiError> {
    match action {
        Action::Schedule(at) => {
            let text = format!(
                "Stored credentials will be encrypted in {} days. After that, run `elpis secret decrypt` before \
                 rolling back to a version without encryption",
                ROLLBACK_WINDOW_S / 86_400
            );
            execute(app, db, "secret schedule", ScheduleEncryption { at: Some(at) }, text).await
        }
        Action::Cancel => {
            let text =
                "The encryption of stored credentials is postponed, because a node runs an older version";
            execute(app, db, "secret schedule", ScheduleEncryption { at: None }, text.to_owned()).await
        }
        Action::Enable => {
            let text = "The encryption of stored credentials is enabled";
            execute(app, db, "secret encrypt", EnableEncryption, text.to_owned()).await
        }
    }
}

/// Executes a command on behalf of the cluster itself, with an audit log entry and an event.
async fn execute<C: Command>(
    app: &App,
    db: &SystemDb,
    operation: &str,
    command: C,
    text: String,
) -> Result<(), ApiError> {
    let command = WithEvent { command, text };
    if execute_as_cluster(app, db, operation, &command).await? {
        tracing::info!(operation, "{}", command.text);
    }
    Ok(())
}

/// Converts values until none is left or the time runs out.
async fn convert(app: &App, db: &SystemDb) -> Result<Progress, ApiError> {
    let started = Instant::now();
    while started.elapsed() < MAX_CONVERSION_TIME {
        let now = app.now();
        let step = db.write(|store, writer| async move { store.convert_secrets(&writer, now).await });
        if step.await?.is_complete {
            return Ok(Progress::Finished(Next::Interval));
        }
        sleep(BATCH_PAUSE).await;
    }
    Ok(Progress::Unfinished(Next::Interval))
}
