//! When a server is done, found out with few questions: counting costs the database, too.

use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Between two questions: at least, and at most.
const PAUSE_MIN_S: f64 = 0.02;
const PAUSE_MAX_S: f64 = 2.0;
/// Without progress for so long it is given up.
const PATIENCE: Duration = Duration::from_secs(60);

/// When the question began that counted `wanted` or more. Each pause is half of what the rest should take.
pub(crate) async fn reached(count: impl AsyncFn() -> i64, wanted: i64) -> Result<Instant> {
    let begin = Instant::now();
    let first = count().await;
    let (mut done, mut asked, mut moved) = (first, begin, begin);
    while done < wanted {
        let so_far_s = begin.elapsed().as_secs_f64();
        let rest_s = so_far_s * (wanted - done) as f64 / (done - first).max(1) as f64;
        // A rate of a few moments says little.
        let pause_s = (rest_s / 2.0).min(so_far_s * 3.0).clamp(PAUSE_MIN_S, PAUSE_MAX_S);
        sleep(Duration::from_secs_f64(pause_s)).await;
        asked = Instant::now();
        let now = count().await;
        if now > done {
            (done, moved) = (now, asked);
        }
        ensure!(moved.elapsed() < PATIENCE, "{done} of {wanted} reports are stored, and no more come");
    }
    Ok(asked)
}
