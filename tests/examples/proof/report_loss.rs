//! Sends reports to all nodes while one of them is permanently lost. No accepted report may be lost, and the
//! stored rows must match those of a fault-free run.

use crate::dev::{DevCluster, POLL_INTERVAL};
use crate::dump::{Dump, differences, dump};
use crate::report::Report;
use crate::run_history_tail::unix_ms;
use crate::sender::{REPORT_INTERVAL_S, SendStats, Workload, send_all};
use anyhow::{Context, Result, bail, ensure};
use sqlx::mysql::MySqlPool;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const AGENTS: u32 = 500;
/// Maximum time to process all accepted reports.
const PROCESSING_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn run(
    program: &Path,
    files: u32,
    rounds: u32,
    seed: u64,
    report: &mut Report,
) -> Result<()> {
    let reports_per_agent = (files / AGENTS).max(1);
    let agents = files.div_ceil(reports_per_agent);
    // Timestamps are in the past, with the last one a minute ago, so that no module becomes unknown during
    // the run.
    let from = unix_ms() / 1000 / 60 * 60 - 60 - REPORT_INTERVAL_S * i64::from(reports_per_agent - 1);
    let load = Workload { agents, reports_per_agent, from };
    let start = Instant::now();
    let (baseline, sent, _) = run_round(program, load, None).await.context("the baseline round failed")?;
    println!(
        "baseline: {} reports, slowest {:?}, {:.1} s",
        sent.accepted,
        sent.max_latency,
        start.elapsed().as_secs_f32()
    );
    let (mut lost, mut differing_rounds, mut retries, mut accepted) = (0usize, 0u32, 0u32, 0u64);
    let mut random = seed;
    for number in 1..=rounds {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let node = 1 + (random >> 33) % 3;
        let after = u32::try_from((random >> 40) % u64::from(load.report_count())).unwrap_or(0);
        let start = Instant::now();
        let (dump, sent, missing) = run_round(program, load, Some((node, after)))
            .await
            .with_context(|| format!("round {number}: n{node} lost after {after} reports"))?;
        let diffs = differences(&baseline, &dump);
        println!(
            "round {number}: n{node} lost after {after} reports; {} accepted, {} retries, slowest \
             {:.1} s, {missing} missing, {} tables differ; {:.1} s",
            sent.accepted,
            sent.retries,
            sent.max_latency.as_secs_f32(),
            diffs.len(),
            start.elapsed().as_secs_f32()
        );
        for text in &diffs {
            println!("      {text}");
        }
        lost += missing;
        differing_rounds += u32::from(!diffs.is_empty());
        retries += sent.retries;
        accepted += u64::from(sent.accepted);
    }
    report.add_row(
        format!(
            "{} reports to all nodes, one node permanently lost at a random time, {rounds} rounds: \
             accepted reports lost",
            load.report_count()
        ),
        "0",
        format!("{lost} of {accepted} ({retries} retries on another node)"),
        lost == 0,
    );
    report.add_row(
        "same run: rounds whose rows differ from the baseline",
        "0",
        format!("{differing_rounds} of {rounds}; {} s in total", start.elapsed().as_secs()),
        differing_rounds == 0,
    );
    Ok(())
}

/// Sends all reports to a new cluster. Returns the stored rows, the senders' statistics and the number of
/// accepted reports that were not recorded.
async fn run_round(
    program: &Path,
    load: Workload,
    fault: Option<(u64, u32)>,
) -> Result<(Dump, SendStats, usize)> {
    let dev = DevCluster::up(program, 3, false)?;
    let pool = dev.database().await?;
    let env = dev.env()?;
    let servers: Vec<SocketAddr> = (1..=3)
        .map(|node| {
            Ok(env
                .get(&format!("ELPIS_TENTACLE_{node}"))
                .context("`elpis dev env` reports no Tentacle address")?
                .parse()?)
        })
        .collect::<Result<_>>()?;
    let progress = Arc::new(AtomicU32::new(0));
    let shared_progress = Arc::clone(&progress);
    let sending = tokio::task::spawn_blocking(move || send_all(load, &servers, &shared_progress));
    if let Some((node, after)) = fault {
        while progress.load(Ordering::Relaxed) < after && !sending.is_finished() {
            sleep(Duration::from_millis(5)).await;
        }
        let name = format!("n{node}");
        dev.run(&["dev", "kill", &name])?;
        let node_dir = dev.dir().join(&name);
        // The loss is permanent, so the node's spool on disk is lost as well.
        std::fs::remove_dir_all(node_dir.join("spool"))
            .context("cannot remove the spool of the killed node")?;
    }
    let sent = sending.await??;
    ensure!(
        sent.accepted == load.report_count(),
        "only {} of {} reports were accepted",
        sent.accepted,
        load.report_count()
    );
    let missing = wait_until_processed(&pool, load.report_count()).await?;
    let rows = dump(&pool).await?;
    pool.close().await;
    Ok((rows, sent, missing))
}

/// Waits until every report is recorded, and returns how many are still missing when the wait ends.
pub(crate) async fn wait_until_processed(pool: &MySqlPool, files: u32) -> Result<usize> {
    let start = Instant::now();
    let (mut last, mut since) = (0, Instant::now());
    loop {
        const COUNT_RECORDED: &str =
            "SELECT COUNT(*) FROM treport_done WHERE LEFT(report_key, 8)<>'built-in'";
        let (count,): (i64,) = sqlx::query_as(COUNT_RECORDED).fetch_one(pool).await?;
        if count >= i64::from(files) {
            // A surplus would mean that a report was recorded under two keys.
            ensure!(count == i64::from(files), "{count} reports were recorded, but only {files} were sent");
            return Ok(0);
        }
        if count != last {
            (last, since) = (count, Instant::now());
        }
        if since.elapsed() > Duration::from_secs(30) || start.elapsed() > PROCESSING_TIMEOUT {
            return Ok(usize::try_from(i64::from(files) - count)?);
        }
        if count < 0 {
            bail!("COUNT(*) is negative");
        }
        sleep(POLL_INTERVAL * 4).await;
    }
}
