//! Drains nodes while checks run. Measures how late the moved checks run, and verifies that no run is missed
//! or duplicated.

use crate::dev::{DevCluster, all_shards_owned, node_status};
use crate::kills::{Checks, INTERVAL_S};
use crate::report::{Report, format_percentiles, percentile};
use crate::run_history_tail::unix_ms;
use anyhow::Result;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn run(dev: &DevCluster, checks: &Checks, drains: u32, report: &mut Report) -> Result<()> {
    let settle = Duration::from_secs(u64::from(INTERVAL_S) + 2);
    let run_start = Instant::now();
    let offset = checks.tail.len();
    sleep(settle).await;
    let baseline: Vec<f64> =
        checks.tail.runs(offset)?.iter().map(|run| delay_s(run.seen_unix_ms, run.slot)).collect();
    let from = unix_ms() / 1000;
    let (mut delays, mut drain_times) = (Vec::new(), Vec::new());
    for (_, node) in (0..drains).zip(dev.nodes()?.into_iter().cycle()) {
        let before = checks.tail.last()?;
        let offset = checks.tail.len();
        let start = Instant::now();
        dev.run(&["node", "drain", &node])?;
        let is_drained = |status: &serde_json::Value| {
            all_shards_owned(status) && node_status(status, &node).is_some_and(|entry| entry["shards"] == 0)
        };
        drain_times.push(
            dev.wait_until("the node owns no shards", "", start, TIMEOUT, is_drained).await?.as_secs_f64(),
        );
        sleep(settle).await;
        // For each moved module, take the first slot that another node stored. A slot that was due during the
        // handover would be late.
        let mut first = std::collections::BTreeMap::new();
        for run in checks.tail.runs(offset)? {
            let was_here = before.get(&run.module).is_some_and(|before| *before.node == *node);
            if was_here && *run.node != *node {
                first.entry(run.module).or_insert(delay_s(run.seen_unix_ms, run.slot));
            }
        }
        println!(
            "drain of {node}: {:.2} s, {} checks moved",
            drain_times[drain_times.len() - 1],
            first.len()
        );
        delays.extend(first.into_values());
        dev.run(&["node", "undrain", &node])?;
        let start = Instant::now();
        dev.wait_until("the node has shards again", "", start, TIMEOUT, |status| {
            all_shards_owned(status)
                && status["moves"] == 0
                && node_status(status, &node).is_some_and(|entry| entry["shards"].as_u64() > Some(300))
        })
        .await?;
    }
    sleep(settle).await;
    let to = unix_ms() / 1000 - i64::from(INTERVAL_S);
    let run_history = dev.json(&["ledger", "check", "--from", &from.to_string(), "--to", &to.to_string()])?;
    let (missed, twice) = (&run_history["missed"], &run_history["recorded_twice"]);
    let p99 = percentile(&delays, 99.0);
    report.add_row(
        format!(
            "{drains} planned drains, per moved check: delay from the due time to the new owner's first \
             stored result"
        ),
        "p99 0.5 s",
        format!(
            "{} (baseline p99 {:.2} s); drain time {}; {} s in total",
            format_percentiles(&delays),
            percentile(&baseline, 99.0),
            format_percentiles(&drain_times),
            run_start.elapsed().as_secs()
        ),
        p99 <= 0.5 && !delays.is_empty(),
    );
    report.add_row(
        "same run: slots missed, slots recorded twice",
        "0, 0",
        format!("{missed}, {twice} of {}", run_history["due"]),
        *missed == 0 && *twice == 0,
    );
    Ok(())
}

fn delay_s(seen_unix_ms: i64, slot: i64) -> f64 {
    (seen_unix_ms - slot * 1000) as f64 / 1000.0
}
