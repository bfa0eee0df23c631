//! Adds a node to a running cluster, and measures the time from the command to the node's first stored
//! result.

use crate::dev::{DevCluster, POLL_INTERVAL};
use crate::kills::Checks;
use crate::report::Report;
use anyhow::{Result, ensure};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) async fn run(program: &Path, count: u32, report: &mut Report) -> Result<()> {
    let dev = DevCluster::up(program, 2, false)?;
    let checks = Checks::add(&dev, count, 0).await?;
    let start = Instant::now();
    dev.grow(3)?;
    let first = loop {
        if let Some(run) =
            checks.tail.last()?.values().filter(|run| &*run.node == "n3").min_by_key(|run| run.seen_at)
        {
            break run.seen_at.duration_since(start).as_secs_f64();
        }
        ensure!(start.elapsed() < TIMEOUT, "the third node stored no result within {} s", TIMEOUT.as_secs());
        sleep(POLL_INTERVAL).await;
    };
    report.add_row(
        "third node: time from the command to its first stored result",
        "30 s",
        format!("{first:.1} s"),
        first <= 30.0,
    );
    Ok(())
}
