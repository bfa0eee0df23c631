//! Runs backups for the worker, which has neither the database's system user nor the cluster key. This module
//! contains no file or process handling; a [`BackupRunner`] supplies it.

use super::Daemon;
use super::callback::AsyncCallback;
use super::sock::HttpError;
use elpis_node_api::{BackupRequest, BackupState, Database};
use hyper::StatusCode;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Creates a backup if one is due.
pub type BackupRunner = AsyncCallback<BackupRequest, BackupState>;

/// Run number and progress of the most recent backup request.
pub(super) type LastBackup = Mutex<Option<(i64, watch::Receiver<BackupState>)>>;

/// Timeout for testing the backup destination. A user is waiting for the result, and the client times out
/// after 30 s.
const DESTINATION_TEST_TIMEOUT: Duration = Duration::from_secs(28);

fn unprocessable(why: &str) -> HttpError {
    HttpError(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned())
}

fn backup_runner(daemon: &Daemon) -> Result<BackupRunner, HttpError> {
    if daemon
        .member()
        .is_some_and(|member| member.state().database.as_ref().is_some_and(Database::is_external))
    {
        return Err(unprocessable(
            "Elpis does not back up an external database; back it up with your database server's tools",
        ));
    }
    daemon.config.backup_runner.clone().ok_or_else(|| unprocessable("this node has no database to back up"))
}

/// Tests the backup destination without interrupting a running backup.
pub(super) async fn test_destination(
    daemon: &Arc<Daemon>,
    request: BackupRequest,
) -> Result<BackupState, HttpError> {
    let result = timeout(DESTINATION_TEST_TIMEOUT, backup_runner(daemon)?.call(request)).await;
    result.map_err(|_| {
        unprocessable("the backup destination is not responding; its disk or server may be unavailable")
    })
}

/// Starts a backup run, or returns its progress if the run number is already known.
pub(super) fn start_or_poll(daemon: &Arc<Daemon>, request: BackupRequest) -> Result<BackupState, HttpError> {
    let runner = backup_runner(daemon)?;
    let mut last = daemon.last_backup.lock();
    if let Some((number, state)) = &*last {
        let state = state.borrow().clone();
        if *number == request.number {
            return Ok(state);
        }
        if state.running {
            return Err(unprocessable("another backup is in progress on this node"));
        }
    }
    let running = BackupState { running: true, ..BackupState::default() };
    let (state_tx, state) = watch::channel(running.clone());
    *last = Some((request.number, state));
    let stop = daemon.stop.clone();
    daemon.tasks.spawn(async move {
        if let Some(done) = stop.run_until_cancelled(runner.call(request)).await {
            state_tx.send_replace(done);
        }
    });
    Ok(running)
}
