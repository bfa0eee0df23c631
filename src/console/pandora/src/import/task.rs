//! Claims the requested run and works on it. If a console stops renewing its claim, another one takes over.

use super::run::{Progress, Run, stopped};
use super::service::parse;
use axum::http::StatusCode;
use elpis_console_core::app::App;
use elpis_console_core::auth::SystemDb;
use elpis_console_core::http::error::ApiError;
use elpis_store::pandora::runs::{CLAIM_DURATION_S, Claim, Ending, ImportRun};
use elpis_tasks::Next;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
/// A console that cannot renew its claim for this long stops, well before another may take over.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(CLAIM_DURATION_S.unsigned_abs() * 2 / 3);
/// Claiming needs a writable database, so an outage of any length costs one attempt.
const MAX_ATTEMPTS: u32 = 5;
/// A run that was abandoned for longer, as in an external database that was restored in place, is not resumed.
const MAX_PAUSE_S: i64 = 3_600;

/// Lets the console that has tested the source be the first to claim the run.
#[derive(Default)]
pub(super) struct Wake(pub(super) Notify);

pub(super) async fn run(app: &Arc<App>, db: &SystemDb) {
    let wake = app.state::<Wake>();
    let mut task = app.tasks.start("import from Pandora FMS", INTERVAL).with_step_limit(None);
    loop {
        let result = Box::pin(step(app, db)).await;
        tokio::select! {
            () = task.finish_step(result) => {}
            () = wake.0.notified() => {}
        }
    }
}

async fn step(app: &Arc<App>, db: &SystemDb) -> Result<Next, ApiError> {
    let stored = &db.store.import_run().await?;
    if !stored.is_running() || stored.is_claimed(app.now()) || !app.db.can_write() {
        return Ok(Next::interval_if(stored.is_running()));
    }
    let origin = parse::<Progress>(&stored.progress)?.origin;
    let is_restored = origin.cluster != app.link.welcome().cluster;
    let node = &app.link.welcome().name.clone();
    let claimed =
        db.write(|store, writer| async move { store.claim_import(&writer, stored, node, app.now()).await });
    let Some(claim) = claimed.await? else { return Ok(Next::Interval) };
    let run = Arc::new(Run::new(app, db, stored, origin, claim));
    let ending = &match why_not_resumed(stored, is_restored, app.now()) {
        Some(why) => Ending::Failed(why),
        None => ending(attempt(&run, claim).await, stored.attempts + 1),
    };
    tracing::info!(run = claim.run, dry_run = stored.dry_run, ?ending, "import attempt ended");
    run.summarize();
    let progress = &run.progress_json();
    db.write(|store, writer| async move {
        store.release_import(&writer, claim, ending, progress, app.now()).await
    })
    .await?;
    Ok(Next::Interval)
}

fn why_not_resumed(stored: &ImportRun, is_restored: bool, now: i64) -> Option<String> {
    if is_restored {
        return Some("the import was restored from a backup, and is not resumed automatically".to_owned());
    }
    if stored.attempts >= MAX_ATTEMPTS {
        return Some(format!(
            "the import was interrupted {MAX_ATTEMPTS} times; check the memory and the console's log on node {}",
            stored.node
        ));
    }
    (now - stored.claimed_until.max(stored.started_at) > MAX_PAUSE_S).then(|| {
        "the import was interrupted more than an hour ago, and is not resumed automatically".to_owned()
    })
}

fn ending(result: Result<(), ApiError>, attempts: u32) -> Ending {
    // A commit whose outcome is unknown is an internal error.
    let retried = [StatusCode::SERVICE_UNAVAILABLE, StatusCode::INTERNAL_SERVER_ERROR];
    match result {
        Ok(()) => Ending::Finished,
        Err(error) if retried.contains(&error.status) && attempts < MAX_ATTEMPTS => {
            Ending::Retry(error.message, 1 << (attempts - 1))
        }
        Err(error) => Ending::Failed(error.message),
    }
}

/// Imports on a thread of its own, so that translating delays neither requests nor the renewals.
async fn attempt(run: &Arc<Run>, claim: Claim) -> Result<(), ApiError> {
    let _stop_on_drop = run.stop.clone().drop_guard();
    let (worker, runtime) = (run.clone(), tokio::runtime::Handle::current());
    let work = tokio::task::spawn_blocking(move || {
        let _stop_renewing = worker.stop.clone().drop_guard();
        runtime.block_on(worker.stop.run_until_cancelled(Box::pin(worker.import())))
    });
    let mut renewal = Ok(());
    while run.stop.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
        renewal = timeout(RENEWAL_TIMEOUT, renew(run, claim)).await.unwrap_or_else(|_| Err(stopped()));
        if renewal.is_err() {
            run.stop.cancel();
        }
    }
    let result = work.await.map_err(|error| ApiError::internal(format!("the import crashed: {error}")))?;
    result.unwrap_or_else(|| Err(stopped())).map_err(|error| renewal.err().unwrap_or(error))
}

/// Retries until the database says whether the run may continue.
async fn renew(run: &Run, claim: Claim) -> Result<(), ApiError> {
    loop {
        let renewal = async {
            run.check_requester().await?;
            let (progress, now) = (&run.progress_json(), run.app.now());
            run.write(|store, writer| async move { store.renew_import(&writer, claim, progress, now).await })
                .await
        };
        match renewal.await {
            Ok(true) => return Ok(()),
            Ok(false) => return Err(stopped()),
            Err(error) if error.status == StatusCode::FORBIDDEN => return Err(error),
            Err(error) => tracing::info!(%error, "cannot renew the claim on the import"),
        }
        sleep(INTERVAL).await;
    }
}
