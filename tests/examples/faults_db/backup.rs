//! Measures how a backup of a large database affects the latency of 16 writers, then restores the backup into
//! a new cluster.

use crate::join::{BASELINE_DURATION, fill, format_latencies, percentile};
use crate::world::DatabaseCluster;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio::task::block_in_place;
use tokio::time::sleep;

pub(crate) async fn run(program: &Path, mib: u64, dir: Option<PathBuf>) -> Result<()> {
    let backup_dir = tempfile::Builder::new().prefix("elpis-backups").tempdir()?;
    let (destination, key) = (backup_dir.path().join("to"), backup_dir.path().join("key"));
    std::fs::create_dir(&destination)?;
    let (destination, key) = (destination.display().to_string(), key.display().to_string());
    let mut world = DatabaseCluster::up(program, 1, dir)?;
    fill(&world, mib).await?;
    world.run(&["backup", "key", "--out", &key])?;
    world.start_writers(1).await?;
    world.wait_for_write(Instant::now(), BASELINE_DURATION).await?;
    let start = Instant::now();
    sleep(BASELINE_DURATION).await;
    let baseline = world.writers.latencies(start, Instant::now());
    let start = Instant::now();
    let backup = block_in_place(|| world.json(&["backup", "now", "--to", &destination]))?;
    let (elapsed, during) = (start.elapsed(), world.writers.latencies(start, Instant::now()));
    ensure!(backup["verified"] == true, "the backup was not verified: {backup}");
    ensure!(!baseline.is_empty() && !during.is_empty(), "no row was acknowledged");
    println!("before: {}", format_latencies(&baseline));
    println!("backup: {}", format_latencies(&during));
    let (p95, baseline_p95) = (percentile(&during, 95), percentile(&baseline, 95));
    println!(
        "backup of {mib} MiB created and verified in {:.0} s; write p95 {:.1}x baseline; longest pause \
         {} ms",
        elapsed.as_secs_f64(),
        p95 / baseline_p95,
        world.writers.longest_pause(start).as_millis()
    );
    drop(world);

    let id = backup["id"].as_str().context("the backup has no ID")?;
    let new_cluster = DatabaseCluster::up(program, 1, None)?;
    let start = Instant::now();
    new_cluster.run(&["backup", "restore", id, "--from", &destination, "--key", &key, "--yes"])?;
    println!(
        "restored into a new cluster and verified against the backup in {:.0} s",
        start.elapsed().as_secs_f64()
    );
    ensure!(
        p95 <= 2.0 * baseline_p95,
        "write latency more than doubled during the backup: p95 {p95:.1} ms, baseline {baseline_p95:.1} ms"
    );
    Ok(())
}
