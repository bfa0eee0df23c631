//! Reports the secrets in checks that earlier versions displayed and removes them from the names, once no
//! running node displays them any more.

use super::compatibility::execute_as_cluster;
use super::missing_data_rule::is_updated;
use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_monitor::ModuleId;
use elpis_store::exposed_secrets::{EraseSecretTraces, FinishErasing, ReportExposedSecrets, Stage};
use elpis_tasks::Next;
use std::collections::VecDeque;
use std::time::Duration;

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("report exposed secrets", Duration::from_secs(2));
    // These have the former names, and so are not stored. After a restart, only the secrets are looked for.
    let mut traces = VecDeque::new();
    loop {
        task.finish_step(run_once(app, db, &mut traces).await).await;
    }
}

async fn run_once(
    app: &App,
    db: &SystemDb,
    traces: &mut VecDeque<EraseSecretTraces>,
) -> Result<Next, ApiError> {
    if !app.db.can_write() {
        return Ok(Next::Interval);
    }
    // A restored backup may need the step again.
    let stage = db.store.exposed_secrets_stage().await?;
    if stage == Stage::Erased && traces.is_empty() {
        return Ok(Next::OnChange);
    }
    if stage == Stage::Unreported || traces.is_empty() {
        if !is_updated(&*app.node.get().await?) {
            return Ok(Next::Interval);
        }
        let (mut report, mut after) = (ReportExposedSecrets::default(), ModuleId(0));
        loop {
            let checks = db.store.possibly_exposed_after(after).await?;
            let Some(last) = checks.last() else { break };
            after = last.id;
            checks.iter().for_each(|check| report.add(check));
        }
        *traces = report.traces().collect();
        execute_as_cluster(app, db, "update secrets", &report).await?;
    }
    if let Some(some) = traces.pop_front()
        && let Err(error) = execute_as_cluster(app, db, "update secrets", &some).await
    {
        traces.push_back(some);
        return Err(error);
    }
    if traces.is_empty() {
        execute_as_cluster(app, db, "update secrets", &FinishErasing).await?;
    }
    Ok(Next::After(Duration::ZERO))
}
