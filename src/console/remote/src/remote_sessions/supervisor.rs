//! Rechecks all sessions of this console in one batch, saves their traffic, and ends those that may not continue.

use elpis_access::{Access, Permission};
use elpis_console_core::app::App;
use elpis_console_core::auth::remote_sessions::{OpenSession, records};
use elpis_console_core::auth::sessions;
use elpis_console_core::http::error::ApiError;
use elpis_store::remote::{SESSION_STALE_AFTER_S, SessionStatus};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long sessions may take to record their end at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often input in a session restarts the idle timeout of the user's sign-in, in seconds.
const ACTIVITY_INTERVAL_S: i64 = 30;

/// Runs until shutdown, and then waits for the sessions to record their end.
pub(crate) async fn run(app: &App) {
    let work = async {
        let mut recorded_input = HashMap::new();
        loop {
            sleep(CHECK_INTERVAL).await;
            let open: Vec<Arc<OpenSession>> = app.remote.sessions.borrow().values().cloned().collect();
            if !open.is_empty() {
                supervise(app, &open).await;
            }
            recorded_input = record_activity(app, &open, &recorded_input);
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
    let mut open = app.remote.sessions.subscribe();
    if timeout(SHUTDOWN_TIMEOUT, open.wait_for(|sessions| sessions.is_empty())).await.is_err() {
        tracing::warn!(
            "cannot record the end of all remote sessions before stopping; they will be listed as lost"
        );
    }
}

async fn supervise(app: &App, open: &[Arc<OpenSession>]) {
    let why = match timeout(CHECK_TIMEOUT, check(app, open)).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.message,
        Err(_) => "the database did not respond".to_owned(),
    };
    tracing::warn!(why, "cannot check whether the remote sessions may continue");
    let is_overdue = |session: &&Arc<OpenSession>| {
        app.now() - session.confirmed_at.load(Ordering::Relaxed) >= SESSION_STALE_AFTER_S
    };
    for session in open.iter().filter(is_overdue) {
        let reason = format!(
            "the database was unavailable for {SESSION_STALE_AFTER_S} s, so access could not be checked"
        );
        session.end_reason.send_replace(Some(reason));
    }
}

async fn check(app: &App, open: &[Arc<OpenSession>]) -> Result<(), ApiError> {
    let now = app.now();
    let progress: Vec<_> = open.iter().map(|session| session.progress()).collect();
    let statuses = records::update(app, &progress).await?;
    let users: Vec<&str> = open.iter().map(|session| session.user.name.as_str()).collect();
    let access = records::current_access(app, &users).await?;
    for (session, status) in open.iter().zip(&statuses) {
        match end_reason(status, access.get(&session.user.name), app.read_only.is_on()) {
            Some(reason) => drop(session.end_reason.send_replace(Some(reason))),
            None => session.confirmed_at.store(now, Ordering::Relaxed),
        }
    }
    Ok(())
}

/// Returns why a session must end. `access` is `None` if its user is no longer active.
fn end_reason(status: &SessionStatus, access: Option<&Access>, is_read_only: bool) -> Option<String> {
    let reason = match (&status.end_reason, access) {
        (Some(reason), _) => return Some(reason.to_string()),
        (None, None) => "the user's account was disabled or deleted",
        (None, Some(access)) if !access.has_in(Permission::OpenRemoteSessions, status.group.0) => {
            "the user no longer has the permission to open remote sessions in the agent's group"
        }
        _ if !status.is_signed_in => "the user is no longer signed in",
        _ if is_read_only => "this node's console was made read-only",
        _ => return None,
    };
    Some(reason.to_owned())
}

/// Keeps users signed in while they work only in a session. `recorded` and the result hold, for each session, the time
/// of the last input that was counted.
fn record_activity(app: &App, open: &[Arc<OpenSession>], recorded: &HashMap<u64, i64>) -> HashMap<u64, i64> {
    let record = |session: &Arc<OpenSession>| {
        let last_input = session.last_input.load(Ordering::Relaxed);
        let previous = recorded.get(&session.id).copied().unwrap_or(session.user.times.last_activity);
        if last_input - previous < ACTIVITY_INTERVAL_S {
            return (session.id, previous);
        }
        sessions::record_activity(app, &session.user);
        (session.id, last_input)
    };
    open.iter().map(record).collect()
}
