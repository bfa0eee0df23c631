//! `make faults-db`: repeatedly injects faults into the cluster's built-in database under write load.
//!
//! Usage: `faults_db [--only Kill,Host] [--often 20] [--rarely 5] [--program PATH]`. `faults_db --join 5120`
//! instead measures a third node joining with 5120 MiB of data, and `faults_db --backup 5120` measures a
//! backup of that size.

mod backup;
#[path = "../../tests/system/database/faults.rs"]
mod faults;
mod join;
#[path = "../../tests/system/database/world.rs"]
mod world;
#[path = "../../tests/system/support/writers.rs"]
mod writers;

use anyhow::{Context, Result};
use clap::Parser;
use faults::{Fault, FaultOutcome};
use std::path::PathBuf;
use world::DatabaseCluster;

#[derive(Parser, Debug)]
#[command(
    about = "Inject faults into the built-in database while 16 writers and network checks run, and verify that \
        no acknowledged row is lost"
)]
struct Options {
    /// Run only the faults with these names
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Number of runs of the Kill, Stop, Host and Agent faults
    #[arg(long, default_value_t = 20)]
    often: usize,
    /// Number of runs of each other fault
    #[arg(long, default_value_t = 5)]
    rarely: usize,
    /// Path of the binary under test
    #[arg(long, default_value = "target/release/elpis")]
    program: PathBuf,
    /// Cluster directory, which is kept afterwards (default: a temporary directory)
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Instead of injecting faults, measure a third node joining with this many MiB of data (needs three
    /// times as much disk space)
    #[arg(long, value_name = "MIB")]
    join: Option<u64>,
    /// Instead of injecting faults, measure a backup of this many MiB of data and its restore into a new
    /// cluster (needs four times as much disk space)
    #[arg(long, value_name = "MIB", conflicts_with = "join")]
    backup: Option<u64>,
    /// Number of network checks to run alongside the writers
    #[arg(long, default_value_t = 300)]
    checks: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let options = Options::parse();
    if let Some(mib) = options.join {
        return join::run(&options.program, mib, options.dir).await;
    }
    if let Some(mib) = options.backup {
        return backup::run(&options.program, mib, options.dir).await;
    }
    let mut world = DatabaseCluster::up(&options.program, 3, options.dir)?;
    world.add_checks(options.checks).await?;
    world.start_writers(3).await?;
    println!(
        "{:<14} {:>5} {:>28} {:>28}",
        "fault", "runs", "writable p50/p95/max ms", "recovered p50/p95/max ms"
    );
    let mut failures = 0;
    for fault in Fault::all() {
        if !options.only.is_empty() && !options.only.contains(&fault.name()) {
            continue;
        }
        let is_frequent = matches!(fault, Fault::Kill | Fault::Stop(_) | Fault::Host | Fault::Agent);
        let mut outcomes = Vec::new();
        for run in 0..if is_frequent { options.often } else { options.rarely } {
            let fault = match fault {
                Fault::Stop(_) if options.often > 1 => Fault::Stop(30),
                Fault::MasterToo(_) => Fault::MasterToo(run as u64 * 60),
                Fault::PowerCut(_) => Fault::PowerCut(run),
                other => other,
            };
            match faults::run(&world, fault).await {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) => {
                    failures += 1;
                    println!("  {fault:?}: {error:#}");
                    world.wait_until_healthy().await.context("the cluster did not recover; aborting")?;
                }
            }
        }
        println!(
            "{:<14} {:>5} {:>28} {:>28}",
            fault.name(),
            outcomes.len(),
            format_percentiles(&outcomes, |outcome| outcome.written_ms),
            format_percentiles(&outcomes, |outcome| Some(outcome.healed_ms))
        );
    }
    world.verify().await?;
    let run_history = world.json(&["ledger", "check"])?;
    println!(
        "acknowledged rows {}; recorded twice {} of {}; failed runs {failures}",
        world.writers.count(),
        run_history["recorded_twice"],
        run_history["recorded"]
    );
    if failures > 0 || run_history["recorded_twice"] != 0 {
        std::process::exit(1);
    }
    Ok(())
}

fn format_percentiles(outcomes: &[FaultOutcome], metric: impl Fn(&FaultOutcome) -> Option<u128>) -> String {
    let mut values: Vec<u128> = outcomes.iter().filter_map(metric).collect();
    values.sort_unstable();
    if values.is_empty() {
        return "-".to_owned();
    }
    let at = |percent: usize| {
        values[(values.len() * percent).div_ceil(100).saturating_sub(1).min(values.len() - 1)]
    };
    format!("{} / {} / {}", at(50), at(95), at(100))
}
