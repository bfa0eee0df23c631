//! Detects when a server has finished, using few queries because counting rows also loads the database.

use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Minimum and maximum pause between two queries, in seconds.
const PAUSE_MIN_S: f64 = 0.02;
const PAUSE_MAX_S: f64 = 2.0;
/// Time without progress after which the wait fails.
const PATIENCE: Duration = Duration::from_secs(60);

/// Waits until `count` returns at least `target`, and returns the start time of that query. Each pause is
/// half of the estimated remaining time.
pub(crate) async fn reached(count: impl AsyncFn() -> i64, wanted: i64) -> Result<Instant> {
    let begin = Instant::now();
    let first = count().await;
    let (mut done, mut asked, mut moved) = (first, begin, begin);
    while done < wanted {
        let so_far_s = begin.elapsed().as_secs_f64();
        let rest_s = so_far_s * (wanted - done) as f64 / (done - first).max(1) as f64;
        // Limit early pauses, because a rate measured over a short time is unreliable.
        let pause_s = (rest_s / 2.0).min(so_far_s * 3.0).clamp(PAUSE_MIN_S, PAUSE_MAX_S);
        sleep(Duration::from_secs_f64(pause_s)).await;
        asked = Instant::now();
        let now = count().await;
        if now > done {
            (done, moved) = (now, asked);
        }
        ensure!(moved.elapsed() < PATIENCE, "progress has stalled with {done} of {wanted} reports stored");
    }
    Ok(asked)
}
