//! Measures the memory usage of a node's servers with 100,000 modules.

use crate::fake::number;
use crate::network::{ICMP, RAN, Servers, TARGETS, World};
use crate::report::Report;
use crate::tentacle::Server;
use anyhow::{Result, ensure};
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

const EACH: u32 = 391;
const INTERVAL_S: u32 = 60;
const BAR_MIB: f64 = 150.0;
/// Target for the combined peak memory of the data server and the network server while they load, in MiB.
/// Shared pages are counted twice.
const PEAK_MIB: f64 = 200.0;

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let what =
        format!("memory of the Tentacle, data and network servers after running {} modules", EACH * TARGETS);
    let result = |(now, peak): (f64, f64)| {
        format!("{now:.0} MiB; data and network server peak at {peak:.0}, counting shared pages twice")
    };
    let (now, peak) = measure(world().await?, program).await?;
    report.row(what, "150 MiB; peak 200", result((now, peak)), now <= BAR_MIB && peak <= PEAK_MIB);
    let unlike = measure(World::new(ICMP.spread(EACH), INTERVAL_S).await?, program).await?;
    report.row("memory when no two modules have the same settings", "-", result(unlike), true);
    Ok(())
}

/// Returns the final and the peak memory usage, in MiB.
async fn measure(world: World, program: &Path) -> Result<(f64, f64)> {
    let tentacle = Server::of(program, world.node.clone(), &[]).await?;
    let servers = run_each(&world, program).await?;
    println!("{}", servers.each());
    Ok((servers.both_mib() + tentacle.process.share_mib(), servers.mib("VmHWM")))
}

pub(crate) async fn world() -> Result<World> {
    World::pings(EACH, INTERVAL_S).await
}

/// Starts the servers and waits until every module has run at least once. Some will have run twice.
pub(crate) async fn run_each(world: &World, program: &Path) -> Result<Servers> {
    let servers = world.start(program, &[])?;
    sleep(Duration::from_secs(90)).await;
    let ran = number(&world.db, RAN).await;
    ensure!(ran == i64::from(EACH * TARGETS), "only {ran} modules ran");
    Ok(servers)
}
