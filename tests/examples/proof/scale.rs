//! Compares a three-node cluster of 1,000,000 modules and 50 million samples with one of a tenth of that size: start,
//! pages, graphs, housekeeping, memory and takeover. Agents report throughout, at the rate of a 5-minute interval.

mod memory;
mod pages;
mod reports;
mod seed;

use crate::dev::{DevCluster, all_shards_owned};
use crate::report::Report;
use anyhow::{Context, Result, ensure};
use memory::MemoryUse;
use reports::Agents;
use std::path::Path;
use std::time::{Duration, Instant};

const SMALL_MODULES: u32 = 100_000;
const LARGE_MODULES: u32 = 1_000_000;
/// Maximum ratio between the costs of the two sizes.
const LINEAR_RATIO: f64 = (LARGE_MODULES / SMALL_MODULES) as f64;
/// Timeout for each phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(600);

/// The costs of one size.
struct Costs {
    start: Duration,
    takeover: Duration,
    memory: MemoryUse,
}

/// Measures both sizes. Their clusters are created in `dir`, or reused if they already exist there.
pub(crate) async fn run(program: &Path, dir: Option<&Path>, report: &mut Report) -> Result<()> {
    // The default temporary directory may be in memory.
    let temp_dir = tempfile::Builder::new().prefix("elpis-scale").tempdir_in("/var/tmp")?;
    let dir = std::path::absolute(dir.unwrap_or(temp_dir.path()))?;
    let small = measure(program, &dir, SMALL_MODULES, report).await?;
    let large = measure(program, &dir, LARGE_MODULES, report).await?;
    let mut compare = |label: &str, unit: &str, small: f64, large: f64| {
        let ratio = large / small;
        report.add_row(
            format!("{label}, {SMALL_MODULES} and {LARGE_MODULES} modules"),
            &format!("at most {LINEAR_RATIO} times"),
            format!("{small:.1} and {large:.1} {unit} ({ratio:.1} times)"),
            ratio <= LINEAR_RATIO,
        );
    };
    compare(
        "start until all probed agents are stored",
        "s",
        small.start.as_secs_f64(),
        large.start.as_secs_f64(),
    );
    compare(
        "takeover until all probed agents are stored",
        "s",
        small.takeover.as_secs_f64(),
        large.takeover.as_secs_f64(),
    );
    for (service, small_mib) in &small.memory.by_service {
        let large_mib =
            large.memory.by_service.get(service).with_context(|| format!("no {service} is running"))?;
        compare(&format!("peak memory of the largest {service}"), "MiB", *small_mib, *large_mib);
    }
    compare(
        "peak memory of all services of three nodes",
        "MiB",
        small.memory.total_mib,
        large.memory.total_mib,
    );
    Ok(())
}

async fn measure(program: &Path, parent: &Path, modules: u32, report: &mut Report) -> Result<Costs> {
    let dir = parent.join(modules.to_string());
    seed::ensure_seeded(program, &dir, modules)?;
    // `dev up` would not start the nodes that were killed for seeding or in an earlier run.
    for marker in
        ["n1", "n2", "n3"].map(|node| dir.join(node).join("down")).iter().filter(|path| path.exists())
    {
        std::fs::remove_file(marker)?;
    }
    let dev = DevCluster::open(program, &dir);
    let started = Instant::now();
    std::thread::scope(|scope| {
        let sizing = scope.spawn(|| seed::size_buffer_pool(&dir, modules));
        dev.run(&["dev", "up", "--detach", "--within", &PHASE_TIMEOUT.as_secs().to_string()])?;
        sizing.join().ok().context("sizing the buffer pool panicked")?
    })?;
    let agents = Agents::read(&dev, modules).await?;
    agents.probe(&agents.servers).await?;
    let start = started.elapsed();

    seed::wait_for_conversion(&dev).await?;
    let load = agents.start_load();
    pages::measure(&dev, modules, report).await?;
    let started = Instant::now();
    let result = dev.run(&["housekeeping", "run", "--force", "--no-compaction"]);
    let is_done = result.is_ok();
    let result = result
        .map_or_else(|error| format!("{error:#}"), |_| format!("{:.1} s", started.elapsed().as_secs_f64()));
    report.add_row(format!("{modules} modules: hourly housekeeping"), "succeeds", result, is_done);
    let rate = load.stop()?;
    report.add_row(
        format!("{modules} modules: values sent meanwhile"),
        "reported",
        format!("{rate:.0} per second"),
        true,
    );
    let memory = memory::measure(&dev)?;

    let killed = Instant::now();
    dev.run(&["dev", "kill", "n3"])?;
    agents.probe(&agents.servers[..2]).await?;
    let takeover = killed.elapsed();
    ensure!(all_shards_owned(&dev.status("n3").await?), "shards have no owner after the takeover");
    Ok(Costs { start, takeover, memory })
}
