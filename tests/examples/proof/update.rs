//! Performs a rolling update from an older version while agents send reports and checks run.

use crate::dev::{Dev, all_owned, database_well, is_up, line};
use crate::files::worked_off;
use crate::kills::{Checks, HEALED, ledger};
use crate::report::Report;
use crate::sender::{Load, Sent, send_all};
use crate::tail::unix_ms;
use anyhow::{Context, Result};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

const AGENTS: u32 = 200;
const EACH: u32 = 4;
/// Age of the first report in seconds, chosen so that no report has a future timestamp, however many are
/// sent.
const AGE_S: i64 = 2 * 86_400;

pub(crate) async fn run(old: &Path, new: &Path, checks: u32, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let program = folder.path().join("elpis");
    std::fs::copy(old, &program).with_context(|| format!("cannot copy {}", old.display()))?;
    let dev = Dev::up(&program, 3, true)?;
    let checks = Checks::add(&dev, checks, 0).await?;
    let env = dev.env()?;
    let servers: Vec<SocketAddr> = (1..=3)
        .map(|node| {
            Ok(env
                .get(&format!("ELPIS_TENTACLE_{node}"))
                .context("`elpis dev env` reports no Tentacle address")?
                .parse()?)
        })
        .collect::<Result<_>>()?;
    let enough = Arc::new(AtomicBool::new(false));
    let sending = tokio::task::spawn_blocking({
        let enough = Arc::clone(&enough);
        move || send_until(&enough, &servers)
    });
    let mut slowest = Duration::ZERO;
    for node in dev.nodes()? {
        let begin = Instant::now();
        dev.run(&["dev", "stop", &node])?;
        // Wait until the node is reported as down, or the recovery check would pass immediately.
        let gone = |status: &_| line(status, &node).is_some_and(|line| line["state"] == "down");
        dev.until("the node is reported as down", &node, begin, HEALED, gone).await?;
        // Replace the binary by renaming. New processes use the new version, and running ones keep the old
        // file.
        let next = folder.path().join("next");
        std::fs::copy(new, &next)?;
        std::fs::rename(&next, &program)?;
        dev.run(&["dev", "start", &node])?;
        let well = |status: &_| all_owned(status) && is_up(status, &node) && database_well(status);
        let took = dev.until("the node has rejoined", "", begin, HEALED, well).await?;
        println!("{node} updated; the cluster was healthy after {:.1} s", took.as_secs_f32());
        slowest = slowest.max(took);
    }
    enough.store(true, Ordering::Relaxed);
    let sent = sending.await??;
    let pool = dev.database().await?;
    let missing = worked_off(&pool, sent.accepted).await?;
    // Each report's value differs from the previous one, so every report stores a sample.
    const VALUES: &str = "SELECT COUNT(*) FROM tagent_data JOIN tagent_module m USING (id_agent_module) \
        JOIN tagent a ON a.id_agent = m.id_agent WHERE a.name LIKE 'proof-%' AND m.name = 'load'";
    let (values,): (i64,) = sqlx::query_as(VALUES).fetch_one(&pool).await?;
    report.row(
        "rolling update of three nodes from an older version: accepted reports lost",
        "0, and every report's value is stored",
        format!(
            "{missing} of {}, {values} values; {} retries, slowest report {:.1} s, slowest node {:.1} s",
            sent.accepted,
            sent.again,
            sent.longest.as_secs_f32(),
            slowest.as_secs_f32()
        ),
        missing == 0 && values == i64::from(sent.accepted),
    );
    ledger(&dev, checks.from, 1, report).await
}

/// Sends consecutive workloads, each continuing from the previous one, until `stop` is set.
fn send_until(enough: &AtomicBool, servers: &[SocketAddr]) -> Result<Sent> {
    let mut all = Sent::default();
    let mut from = unix_ms() / 1000 / 60 * 60 - AGE_S;
    while !enough.load(Ordering::Relaxed) {
        let load = Load { agents: AGENTS, each: EACH, from };
        all.add(send_all(load, servers, &AtomicU32::new(0))?);
        from = load.end();
        std::thread::sleep(Duration::from_millis(500));
    }
    Ok(all)
}
