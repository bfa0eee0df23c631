//! Measures how long a third node takes to join a two-node cluster with a large database, and how that
//! affects the latency of 16 writers.

use crate::world::World;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection, Executor};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Duration of the baseline latency measurement before the join or backup.
pub(crate) const BEFORE: Duration = Duration::from_secs(30);
/// Number of 64 KiB filler rows inserted per statement.
const ROWS: u64 = 1024;
/// The node daemon's default rate limit for seeding a replica, in MiB per second.
const LIMIT_MIB_S: u64 = 30;

pub(crate) async fn run(program: &Path, mib: u64, folder: Option<PathBuf>) -> Result<()> {
    let mut world = World::up(program, 1, folder)?;
    let patience = Duration::from_secs(120 + mib / 5);
    fill(&world, mib).await?;
    let within = patience.as_secs().to_string();
    world.run(&["dev", "up", "--detach", "--within", &within, "--nodes", "2"])?;
    let acks = |count: usize| {
        move |status: &Value| status["database"]["ack_set"].as_array().is_some_and(|set| set.len() == count)
    };
    let begin = Instant::now();
    world.until("the second node is in the ack set", patience, acks(1)).await?;
    println!("second node joined in {:.0} s without writers", begin.elapsed().as_secs_f64());
    world.write(2).await?;
    world.written_again(Instant::now(), patience).await?;
    let begin = Instant::now();
    sleep(BEFORE).await;
    let before = world.writers.answers(begin, Instant::now());
    let begin = Instant::now();
    tokio::task::block_in_place(|| {
        world.run(&["dev", "up", "--detach", "--within", &within, "--nodes", "3"])
    })?;
    world.until("the third node is in the ack set", patience, acks(2)).await?;
    let (took, during) = (begin.elapsed(), world.writers.answers(begin, Instant::now()));
    ensure!(!before.is_empty() && !during.is_empty(), "no row was acknowledged");
    println!("before: {}", spread(&before));
    println!("join:   {}", spread(&during));
    let (p95, was) = (at(&during, 95), at(&before, 95));
    println!(
        "third node with {mib} MiB: in the ack set after {:.0} s, {:.0} MiB/s of {LIMIT_MIB_S} allowed \
         (minimum {:.0} s); write p95 {:.1}x baseline",
        took.as_secs_f64(),
        mib as f64 / took.as_secs_f64(),
        mib as f64 / LIMIT_MIB_S as f64,
        p95 / was
    );
    println!(
        "longest time without an acknowledged row: {} ms",
        world.writers.longest_pause(begin).as_millis()
    );
    if p95 > 2.0 * was {
        bail!("write latency more than doubled during the join: p95 {p95:.1} ms, baseline {was:.1} ms");
    }
    Ok(())
}

/// Writes `mib` MiB into a separate table, bypassing the binary log, so that the data is transferred by
/// seeding but not by replication.
pub(crate) async fn fill(world: &World, mib: u64) -> Result<()> {
    let begin = Instant::now();
    let mut server = world.server("n1").await?;
    server.execute("USE elpis").await?;
    server.execute("SET SESSION sql_log_bin = 0").await?;
    server
        .execute("CREATE TABLE elpis.fault_filling (id BIGINT PRIMARY KEY, bytes MEDIUMBLOB) ENGINE=InnoDB")
        .await?;
    let each = ROWS * 64 / 1024;
    for turn in 0..mib.div_ceil(each) {
        let insert = format!(
            "INSERT INTO elpis.fault_filling SELECT seq + {}, REPEAT(RANDOM_BYTES(1024), 64) FROM seq_1_to_{ROWS}",
            turn * ROWS
        );
        server.execute(AssertSqlSafe(insert)).await.context("cannot insert filler rows")?;
    }
    server.close().await?;
    println!("{mib} MiB written in {:.0} s", begin.elapsed().as_secs_f64());
    Ok(())
}

/// Returns a percentile of the sorted latencies, in milliseconds.
pub(crate) fn at(sorted: &[f64], percent: usize) -> f64 {
    sorted[(sorted.len() * percent / 100).min(sorted.len() - 1)]
}

pub(crate) fn spread(sorted: &[f64]) -> String {
    let of = |percent| at(sorted, percent);
    format!("{} rows; latency p50 {:.1}, p95 {:.1}, max {:.0} ms", sorted.len(), of(50), of(95), of(100))
}
