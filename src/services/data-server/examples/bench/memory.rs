//! Measures the memory usage of a node's servers with 100,000 modules.

use crate::fake::query_number;
use crate::network::{COUNT_MODULES_WITH_RESULT, Fixture, ICMP, Servers, TARGETS};
use crate::report::Report;
use crate::tentacle::Server;
use anyhow::{Result, ensure};
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

const MODULES_PER_TARGET: u32 = 391;
const INTERVAL_S: u32 = 60;
const TARGET_MIB: f64 = 150.0;
/// Target for the combined peak memory of the data server and the network server while they load, in MiB.
/// Shared pages are counted twice.
const TARGET_PEAK_MIB: f64 = 200.0;

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let label = format!(
        "memory of the Tentacle, data and network servers after running {} modules",
        MODULES_PER_TARGET * TARGETS
    );
    let result = |(current, peak): (f64, f64)| {
        format!("{current:.0} MiB; data and network server peak at {peak:.0}, counting shared pages twice")
    };
    let (current, peak) = measure(create_fixture(program).await?, program).await?;
    report.add_row(
        label,
        "150 MiB; peak 200",
        result((current, peak)),
        current <= TARGET_MIB && peak <= TARGET_PEAK_MIB,
    );
    let distinct_settings =
        measure(Fixture::new(program, ICMP.spread(MODULES_PER_TARGET), INTERVAL_S).await?, program).await?;
    report.add_row("memory when no two modules have the same settings", "-", result(distinct_settings), true);
    Ok(())
}

/// Returns the final and the peak memory usage, in MiB.
async fn measure(fixture: Fixture, program: &Path) -> Result<(f64, f64)> {
    let tentacle = Server::start_on(program, fixture.node.clone(), &[]).await?;
    let servers = run_all_modules(&fixture, program).await?;
    println!("{}", servers.format_memory());
    Ok((servers.pss_mib() + tentacle.process.pss_mib(), servers.mib("VmHWM")))
}

pub(crate) async fn create_fixture(program: &Path) -> Result<Fixture> {
    Fixture::icmp(program, MODULES_PER_TARGET, INTERVAL_S).await
}

/// Starts the servers and waits until every module has run at least once. Some will have run twice.
pub(crate) async fn run_all_modules(fixture: &Fixture, program: &Path) -> Result<Servers> {
    let servers = fixture.start(program, &[])?;
    sleep(Duration::from_secs(90)).await;
    let ran = query_number(&fixture.db, COUNT_MODULES_WITH_RESULT).await;
    ensure!(ran == i64::from(MODULES_PER_TARGET * TARGETS), "only {ran} modules ran");
    Ok(servers)
}
