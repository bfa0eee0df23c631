//! Starts and ends the rollback window, and then has the node daemon switch the storage formats. Every console runs this
//! task; all of its steps are idempotent.

mod plan;

pub use plan::{Nodes, ROLLBACK_WINDOW_S, seconds_left};

use super::compatibility::{execute_as_cluster, level_changed, report_old_node};
use crate::app::App;
use crate::auth::{SystemDb, node_request};
use crate::http::error::ApiError;
use elpis_store::rollback_window::{ChangeWindow, FORMAT_LEVEL, WindowState};
use elpis_store::secrets::OldNodeProblem;
use elpis_tasks::Next;
use std::time::Duration;

/// On MySQL, a failed switch holds up the writers for a second, so the attempts must be far apart.
const INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(app: &App, db: &SystemDb) {
    let mut task = app.tasks.start("finish the update", INTERVAL);
    loop {
        let level = app.known_level();
        let next = run_once(app, db, level).await;
        tokio::select! {
            biased;
            () = task.finish_step(next) => {}
            () = level_changed(app, level) => {}
        }
    }
}

async fn run_once(app: &App, db: &SystemDb, level: Option<u16>) -> Result<Next, ApiError> {
    let Some(level) = level.filter(|_| app.db.can_write()) else { return Ok(Next::Interval) };
    match db.store.rollback_window().await? {
        WindowState::Migrating => return Ok(Next::Interval),
        WindowState::Open { started_at, confirmed_at, .. } => {
            let clock = db.store.clock(app.now()).await?;
            match plan::next_change(started_at, confirmed_at, &nodes(app).await?, &clock) {
                Some(ChangeWindow::End) => {
                    execute_as_cluster(app, db, "update finish", &ChangeWindow::End).await?;
                    switch_formats(app).await?;
                }
                Some(change) => _ = execute_as_cluster(app, db, "update schedule", &change).await?,
                None => {}
            }
        }
        WindowState::Switching => switch_formats(app).await?,
        WindowState::Switched => {
            let has_old_node = level < FORMAT_LEVEL;
            report_old_node(app, db, OldNodeProblem::Formats, has_old_node).await?;
            if has_old_node {
                return Err(ApiError::unavailable(OldNodeProblem::Formats.warning()));
            }
        }
    }
    Ok(Next::OnChange)
}

/// Returns whether the nodes allow the window to end.
pub async fn nodes(app: &App) -> Result<Nodes, ApiError> {
    let status = app.node.get().await?;
    Ok(Nodes::assess(&status, app.known_level()))
}

/// Switches the storage formats after the window has ended.
pub async fn switch_formats(app: &App) -> Result<(), ApiError> {
    node_request(app, "/v1/database/formats", &serde_json::json!({})).await.map(drop).map_err(|error| {
        let text = format!(
            "the rollback window has ended, but the switch to the new storage format failed and will be retried: {}",
            error.message
        );
        ApiError::new(error.status, text)
    })
}
