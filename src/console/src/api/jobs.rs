//! API handlers that list the cluster-wide jobs and run them on demand.

use super::{Answer, json_text, read};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{JobRow, RunJob, RunMaintenance};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// Returns all jobs. Each job's node comes from the cluster map, which is more recent than the row that the
/// worker writes.
pub(crate) async fn all(caller: &Caller, app: &App) -> Result<Vec<JobRow>, Refused> {
    let mut jobs = caller.store(app)?.jobs().await?;
    let map = app.link.map().borrow().clone();
    for job in &mut jobs {
        if let Some(node) = map.jobs.get(&job.name).and_then(|named| map.nodes.get(&named.node)) {
            job.node.clone_from(&node.name);
        }
    }
    Ok(jobs)
}

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let job = |job: &JobRow| {
        json!({
            "name": job.name, "description": job.description, "node": job.node, "state": job.state.as_str(),
            "started": job.started, "took_ms": job.took_ms, "result": job.result, "next_run": job.next_run,
            "asked": job.asked,
        })
    };
    Ok(json_text(&all(&caller, &app).await?.iter().map(job).collect()))
}

pub(crate) async fn run(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> Answer {
    caller.order(&app, &RunJob(name.clone())).await?;
    Ok(Json(json!({ "run": name })).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Wish {
    force: bool,
    no_compaction: bool,
}

/// `POST /api/v1/maintenance`: starts housekeeping and returns the names of the started jobs. The job list
/// shows their results.
pub(crate) async fn maintain(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let Wish { force, no_compaction } = read(&body)?;
    let asked = caller.order(&app, &RunMaintenance { compaction: !no_compaction, force }).await?;
    Ok(Json(json!({ "jobs": asked.done })).into_response())
}
