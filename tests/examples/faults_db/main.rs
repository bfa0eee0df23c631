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
use faults::{Fault, Seen};
use std::path::PathBuf;
use world::World;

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
    let mut world = World::up(&options.program, 3, options.dir)?;
    world.checks(options.checks).await?;
    world.write(3).await?;
    println!(
        "{:<14} {:>5} {:>28} {:>28}",
        "fault", "runs", "writable p50/p95/max ms", "recovered p50/p95/max ms"
    );
    let mut bad = 0;
    for fault in Fault::all() {
        if !options.only.is_empty() && !options.only.contains(&fault.name()) {
            continue;
        }
        let often = matches!(fault, Fault::Kill | Fault::Stop(_) | Fault::Host | Fault::Agent);
        let mut seen = Vec::new();
        for run in 0..if often { options.often } else { options.rarely } {
            let fault = match fault {
                Fault::Stop(_) if options.often > 1 => Fault::Stop(30),
                Fault::MasterToo(_) => Fault::MasterToo(run as u64 * 60),
                Fault::PowerCut(_) => Fault::PowerCut(run),
                other => other,
            };
            match faults::run(&world, fault).await {
                Ok(one) => seen.push(one),
                Err(error) => {
                    bad += 1;
                    println!("  {fault:?}: {error:#}");
                    world.healed().await.context("the cluster did not recover; aborting")?;
                }
            }
        }
        println!(
            "{:<14} {:>5} {:>28} {:>28}",
            fault.name(),
            seen.len(),
            spread(&seen, |one| one.written_ms),
            spread(&seen, |one| Some(one.healed_ms))
        );
    }
    world.judge().await?;
    let ledger = world.json(&["ledger", "check"])?;
    println!(
        "acknowledged rows {}; recorded twice {} of {}; failed runs {bad}",
        world.writers.count(),
        ledger["recorded_twice"],
        ledger["recorded"]
    );
    if bad > 0 || ledger["recorded_twice"] != 0 {
        std::process::exit(1);
    }
    Ok(())
}

fn spread(seen: &[Seen], of: impl Fn(&Seen) -> Option<u128>) -> String {
    let mut all: Vec<u128> = seen.iter().filter_map(of).collect();
    all.sort_unstable();
    if all.is_empty() {
        return "-".to_owned();
    }
    let at = |part: usize| all[(all.len() * part).div_ceil(100).saturating_sub(1).min(all.len() - 1)];
    format!("{} / {} / {}", at(50), at(95), at(100))
}
