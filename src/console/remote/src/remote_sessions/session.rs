//! One session, from its redeemed ticket to its last audit record.

use super::browser::{Browser, Input, Output};
use super::messages::{OpenMessage, PageMessage, SessionFailure};
use super::recorder::Recorder;
use super::{login, pump};
use elpis_console_core::app::App;
use elpis_console_core::auth::SessionUser;
use elpis_console_core::auth::remote_sessions::{OpenSession, records};
use elpis_store::remote::{SESSION_STALE_AFTER_S, StartedSession};
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// How long the browser's last message waits for the end to be recorded, so that reconnecting does not hit a limit.
const PROMPT_FINISH_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How a session has ended: normally, with the reason, or with a failure.
pub(super) type Outcome = Result<String, Box<SessionFailure>>;

/// What the stages of a session share.
pub(super) struct Session<'a> {
    pub(super) app: &'a Arc<App>,
    pub(super) started: &'a StartedSession,
    pub(super) state: &'a OpenSession,
    pub(super) output: &'a Output,
}

pub(super) async fn run(
    app: &Arc<App>,
    user: SessionUser,
    started: StartedSession,
    open: OpenMessage,
    mut browser: Browser,
) {
    let state = Arc::new(OpenSession::new(started.id, user, app.now()));
    app.remote.sessions.send_modify(|sessions| sessions.extend([(state.id, state.clone())]));
    let session = Session { app, started: &started, state: &state, output: &browser.output };
    let (mut recorder, mut end_reason) = (None, state.end_reason.subscribe());
    // Whichever comes first drops the connection to the gateway, even while the browser or the device is stalled.
    let outcome = tokio::select! {
        outcome = Box::pin(connect_and_pump(&session, open, &mut browser.input, &mut recorder)) => outcome,
        reason = browser.output.ended() => Ok(reason),
        Ok(reason) = end_reason.wait_for(Option::is_some) => Ok(reason.clone().unwrap_or_default()),
        () = app.stop.cancelled() => {
            Err(SessionFailure::console_unavailable(&format!("the console of node {} is stopping", app.link.welcome().name)))
        }
    };
    let (reason, last) = match outcome {
        Ok(reason) => (reason.clone(), PageMessage::Closed { reason }),
        Err(failure) => (failure.message.clone(), failure.into()),
    };
    let finished = finish(app, &state, recorder, reason).boxed().shared();
    let close = async {
        let _ = timeout(PROMPT_FINISH_TIMEOUT, finished.clone()).await;
        browser.close(last).await;
    };
    tokio::join!(finished.clone(), close);
}

async fn connect_and_pump(
    session: &Session<'_>,
    open: OpenMessage,
    input: &mut mpsc::Receiver<Input>,
    recorder: &mut Option<Recorder>,
) -> Outcome {
    let (connection, size) = match login::run(session, open, input).await {
        Ok(connected) => connected,
        Err(outcome) => return outcome,
    };
    if !session.started.is_recorded {
        return Box::pin(pump::run(session, connection, input, None)).await;
    }
    let recorder: &Recorder = match Box::pin(Recorder::start(session, size)).await {
        Ok(started) => recorder.insert(started),
        Err(reason) => return Ok(reason),
    };
    tokio::select! {
        // No further input may reach the device once the recording has stopped.
        biased;
        reason = recorder.interrupted() => Ok(reason),
        never = recorder.warn_before_limit(session.output) => match never {},
        outcome = Box::pin(pump::run(session, connection, input, Some(recorder))) => outcome,
    }
}

/// Saves the rest of the recording and the end of the session, waiting for the database during a failover.
async fn finish(app: &App, state: &OpenSession, recorder: Option<Recorder>, mut reason: String) {
    if let Some(recorder) = recorder
        && !recorder.finish().await
    {
        reason = format!("{reason} (the recording is incomplete: its last part was lost)");
    }
    let save = async {
        while let Err(error) = records::finish(app, state.progress(), &reason).await {
            tracing::debug!(session = state.id, error = %error.message, "cannot record the end of a remote session yet");
            sleep(RETRY_DELAY).await;
        }
    };
    if timeout(Duration::from_secs(SESSION_STALE_AFTER_S.unsigned_abs()), save).await.is_err() {
        let (user, progress) = (&state.user.name, state.progress());
        tracing::warn!(
            user,
            ?progress,
            reason,
            "cannot record the end of a remote session; it will be listed as lost"
        );
    }
    app.remote.sessions.send_if_modified(|sessions| sessions.remove(&state.id).is_some());
}
