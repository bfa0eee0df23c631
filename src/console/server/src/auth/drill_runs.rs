//! Counts the check runs during a failover drill for the node daemon, which cannot read the run history.

use super::{node_error, node_request};
use crate::app::App;
use crate::http::error::ApiError;
use elpis_node_api::Method;
use serde::Deserialize;
use serde_json::json;
use std::time::{Duration, Instant};

const PATH: &str = "/v1/drills/runs";
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The drill, and the slots to count as a half-open range of Unix seconds.
#[derive(Deserialize)]
struct RunQuery {
    id: i64,
    from: i64,
    to: i64,
}

/// Answers the node daemon's queries until shutdown.
pub(crate) async fn count_drill_runs(app: &App) {
    let work = async {
        let mut pause = POLL_INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            let started = Instant::now();
            if let Err(error) = answer_query(app).await {
                tracing::debug!(why = %error.message, "cannot count the check runs of a drill; will retry");
            }
            // A large installation takes a while to count, so leave the database idle for at least as long.
            pause = POLL_INTERVAL.max(started.elapsed());
        }
    };
    app.stop.run_until_cancelled(Box::pin(work)).await;
}

async fn answer_query(app: &App) -> Result<(), ApiError> {
    let query = elpis_node_api::request::<Option<RunQuery>>(&app.node.socket, Method::GET, PATH, None::<&()>);
    let Some(query) = query.await.map_err(node_error)? else { return Ok(()) };
    let at_ms = app.now_ms();
    let runs = app.db.store()?.check_run_history(query.from, query.to).await?;
    let counts = json!({
        "id": query.id, "at_ms": at_ms, "recorded": runs.recorded, "missed": runs.missed, "duplicated": runs.recorded_twice,
    });
    node_request(app, PATH, &counts).await.map(drop)
}
