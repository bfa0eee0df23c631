//! Fetches the settings from the worker, and reports the server's state to it.

use crate::decoder::Policy;
use crate::protocol::{Request, Response, WorkerClient};
use crate::state::SharedState;
use elpis_monitor::trap::TrapReceiverSettings;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SETTINGS_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until it is dropped. While the worker is unavailable, the last settings stay in effect.
pub(crate) async fn run(worker_socket: &Path, state: &SharedState) {
    let mut worker = WorkerClient::new(worker_socket);
    let mut current: Option<(TrapReceiverSettings, Vec<u8>)> = None;
    let (mut next_report, mut is_failing) = (Instant::now(), false);
    loop {
        let mut result = refresh_settings(&mut worker, state, &mut current).await;
        if Instant::now() >= next_report || (result.is_ok() && is_failing) {
            next_report = Instant::now() + REPORT_INTERVAL;
            let problem = match &result {
                Ok(()) => current.as_ref().and_then(|(settings, _)| settings.problem()),
                Err(error) => Some(format!("cannot load the settings: {error}")),
            };
            result = report(&mut worker, state, problem).await.and(result);
        }
        match &result {
            Err(error) if !is_failing => tracing::warn!(%error, "cannot exchange settings and statistics"),
            Ok(()) if is_failing => tracing::info!("the worker is available"),
            _ => {}
        }
        is_failing = result.is_err();
        sleep(SETTINGS_INTERVAL).await;
    }
}

async fn refresh_settings(
    worker: &mut WorkerClient,
    state: &SharedState,
    current: &mut Option<(TrapReceiverSettings, Vec<u8>)>,
) -> Result<(), String> {
    let Response::Settings { settings, engine_id, now_ms } = worker.call(&Request::Settings).await? else {
        return Err("the worker sent an unexpected response".to_owned());
    };
    state.set_clock(now_ms);
    let latest = (settings, engine_id);
    if current.as_ref() != Some(&latest) {
        *current = Some(latest.clone());
        let policy = tokio::task::block_in_place(|| Policy::new(latest.0, latest.1));
        *state.new_policy() = Some(policy);
    }
    Ok(())
}

async fn report(
    worker: &mut WorkerClient,
    state: &SharedState,
    settings_problem: Option<String>,
) -> Result<(), String> {
    let mut report = state.counters().report(state.now_ms());
    if let Some(problem) = settings_problem.filter(|_| report.statistics.error.is_empty()) {
        report.statistics.error = problem;
    }
    worker.call(&Request::Report(report.clone())).await?;
    state.counters().confirm(&report, state.now_ms());
    Ok(())
}
