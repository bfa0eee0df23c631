//! Detects when a server has finished, using few queries because counting rows also loads the database.

use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Minimum and maximum pause between two queries, in seconds.
const PAUSE_MIN_S: f64 = 0.02;
const PAUSE_MAX_S: f64 = 2.0;
/// Time without progress after which the wait fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `count` returns at least `target`, and returns the start time of that query. Each pause is
/// half of the estimated remaining time.
pub(crate) async fn wait_for_count(count: impl AsyncFn() -> i64, target: i64) -> Result<Instant> {
    let started = Instant::now();
    let first = count().await;
    let (mut done, mut queried_at, mut progressed_at) = (first, started, started);
    while done < target {
        let elapsed_s = started.elapsed().as_secs_f64();
        let remaining_s = elapsed_s * (target - done) as f64 / (done - first).max(1) as f64;
        // Limit early pauses, because a rate measured over a short time is unreliable.
        let pause_s = (remaining_s / 2.0).min(elapsed_s * 3.0).clamp(PAUSE_MIN_S, PAUSE_MAX_S);
        sleep(Duration::from_secs_f64(pause_s)).await;
        queried_at = Instant::now();
        let current = count().await;
        if current > done {
            (done, progressed_at) = (current, queried_at);
        }
        ensure!(
            progressed_at.elapsed() < STALL_TIMEOUT,
            "progress has stalled with {done} of {target} stored"
        );
    }
    Ok(queried_at)
}
