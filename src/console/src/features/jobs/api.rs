//! API handlers that list the cluster-wide jobs and run them on demand.

use super::service::load_jobs;
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response, parse_body};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{JobRow, RunHousekeeping, RunJob};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let job = |job: &JobRow| {
        json!({
            "name": job.name, "description": job.description, "node": job.node, "state": job.state.as_str(),
            "started": job.started, "took_ms": job.duration_ms, "result": job.result, "next_run": job.next_run,
            "asked": job.requested_at,
        })
    };
    Ok(json_response(&load_jobs(&caller, &app).await?.iter().map(job).collect()))
}

pub(crate) async fn run(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    caller.execute(&app, &RunJob(name.clone())).await?;
    Ok(Json(json!({ "run": name })).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct HousekeepingRequest {
    force: bool,
    no_compaction: bool,
}

/// `POST /api/v1/housekeeping`: starts housekeeping and returns the names of the started jobs. The job list
/// shows their results.
pub(crate) async fn run_housekeeping(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let HousekeepingRequest { force, no_compaction } = parse_body(&body)?;
    let result = caller.execute(&app, &RunHousekeeping { compaction: !no_compaction, force }).await?;
    Ok(Json(json!({ "jobs": result.output })).into_response())
}
