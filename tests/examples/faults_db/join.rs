//! Measures how long a third node takes to join a two-node cluster with a large database, and how that
//! affects the latency of 16 writers.

use crate::world::DatabaseCluster;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection, Executor};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Duration of the baseline latency measurement before the join or backup.
pub(crate) const BASELINE_DURATION: Duration = Duration::from_secs(30);
/// Number of 64 KiB filler rows inserted per statement.
const ROWS_PER_INSERT: u64 = 1024;
/// The node daemon's default rate limit for seeding a replica, in MiB per second.
const RATE_LIMIT_MIB_S: u64 = 30;

pub(crate) async fn run(program: &Path, mib: u64, dir: Option<PathBuf>) -> Result<()> {
    let mut world = DatabaseCluster::up(program, 1, dir)?;
    let timeout = Duration::from_secs(120 + mib / 5);
    fill(&world, mib).await?;
    let within = timeout.as_secs().to_string();
    world.run(&["dev", "up", "--detach", "--within", &within, "--nodes", "2"])?;
    let has_ack_set_of = |count: usize| {
        move |status: &Value| status["database"]["ack_set"].as_array().is_some_and(|set| set.len() == count)
    };
    let start = Instant::now();
    world.wait_for_status("the second node is in the ack set", timeout, has_ack_set_of(1)).await?;
    println!("second node joined in {:.0} s without writers", start.elapsed().as_secs_f64());
    world.start_writers(2).await?;
    world.wait_for_write(Instant::now(), timeout).await?;
    let start = Instant::now();
    sleep(BASELINE_DURATION).await;
    let baseline = world.writers.latencies(start, Instant::now());
    let start = Instant::now();
    tokio::task::block_in_place(|| {
        world.run(&["dev", "up", "--detach", "--within", &within, "--nodes", "3"])
    })?;
    world.wait_for_status("the third node is in the ack set", timeout, has_ack_set_of(2)).await?;
    let (elapsed, during) = (start.elapsed(), world.writers.latencies(start, Instant::now()));
    ensure!(!baseline.is_empty() && !during.is_empty(), "no row was acknowledged");
    println!("before: {}", format_latencies(&baseline));
    println!("join:   {}", format_latencies(&during));
    let (p95, baseline_p95) = (percentile(&during, 95), percentile(&baseline, 95));
    println!(
        "third node with {mib} MiB: in the ack set after {:.0} s, {:.0} MiB/s of {RATE_LIMIT_MIB_S} allowed \
         (minimum {:.0} s); write p95 {:.1}x baseline",
        elapsed.as_secs_f64(),
        mib as f64 / elapsed.as_secs_f64(),
        mib as f64 / RATE_LIMIT_MIB_S as f64,
        p95 / baseline_p95
    );
    println!(
        "longest time without an acknowledged row: {} ms",
        world.writers.longest_pause(start).as_millis()
    );
    if p95 > 2.0 * baseline_p95 {
        bail!(
            "write latency more than doubled during the join: p95 {p95:.1} ms, baseline {baseline_p95:.1} ms"
        );
    }
    Ok(())
}

/// Writes `mib` MiB into a separate table, bypassing the binary log, so that the data is transferred by
/// seeding but not by replication.
pub(crate) async fn fill(world: &DatabaseCluster, mib: u64) -> Result<()> {
    let start = Instant::now();
    let mut server = world.connect_to_server("n1").await?;
    server.execute("USE elpis").await?;
    server.execute("SET SESSION sql_log_bin = 0").await?;
    server
        .execute("CREATE TABLE elpis.fault_filling (id BIGINT PRIMARY KEY, bytes MEDIUMBLOB) ENGINE=InnoDB")
        .await?;
    let mib_per_insert = ROWS_PER_INSERT * 64 / 1024;
    for batch in 0..mib.div_ceil(mib_per_insert) {
        let insert = format!(
            "INSERT INTO elpis.fault_filling SELECT seq + {}, REPEAT(RANDOM_BYTES(1024), 64) FROM seq_1_to_{ROWS_PER_INSERT}",
            batch * ROWS_PER_INSERT
        );
        server.execute(AssertSqlSafe(insert)).await.context("cannot insert filler rows")?;
    }
    server.close().await?;
    println!("{mib} MiB written in {:.0} s", start.elapsed().as_secs_f64());
    Ok(())
}

/// Returns a percentile of the sorted latencies, in milliseconds.
pub(crate) fn percentile(sorted: &[f64], percent: usize) -> f64 {
    sorted[(sorted.len() * percent / 100).min(sorted.len() - 1)]
}

pub(crate) fn format_latencies(sorted: &[f64]) -> String {
    let latency_at = |percent| percentile(sorted, percent);
    format!(
        "{} rows; latency p50 {:.1}, p95 {:.1}, max {:.0} ms",
        sorted.len(),
        latency_at(50),
        latency_at(95),
        latency_at(100)
    )
}
