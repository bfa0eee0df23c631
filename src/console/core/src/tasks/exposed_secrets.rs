//! Reports the secrets in checks that earlier versions displayed and removes them from the names, once no
//! running node displays them any more.

use super::compatibility::execute_as_cluster;
use super::missing_data_rule::is_updated;
use crate::app::App;
use crate::auth::SystemDb;
use crate::http::error::ApiError;
use elpis_monitor::ModuleId;
use elpis_store::exposed_secrets::ReportExposedSecrets;
use elpis_tasks::Next;
use std::time::Duration;

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("report exposed secrets", Duration::from_secs(2));
    loop {
        task.finish_step(run_once(app, db).await).await;
    }
}

async fn run_once(app: &App, db: &SystemDb) -> Result<Next, ApiError> {
    if !app.db.can_write() {
        return Ok(Next::Interval);
    }
    // A restored backup may need the step again.
    if db.store.are_exposed_secrets_reported().await? {
        return Ok(Next::OnChange);
    }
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
    execute_as_cluster(app, db, "update secrets", &report).await?;
    Ok(Next::OnChange)
}
