//! What the servers of a node need for 100,000 modules.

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
/// Of data and network server while they load, with what both share counted twice.
const PEAK_MIB: f64 = 200.0;

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let what = format!("Tentacle, data and network server with {} modules, each run: memory", EACH * TARGETS);
    let result = |(now, peak): (f64, f64)| {
        format!("{now:.0} MiB; data and network server {peak:.0} at most, where what both share counts twice")
    };
    let (now, peak) = measure(world().await?, program).await?;
    report.row(what, "150 MiB; 200 at most", result((now, peak)), now <= BAR_MIB && peak <= PEAK_MIB);
    let unlike = measure(World::new(ICMP.spread(EACH), INTERVAL_S).await?, program).await?;
    report.row("the same where no two modules have the same settings", "-", result(unlike), true);
    Ok(())
}

/// MiB at the end, and at most.
async fn measure(world: World, program: &Path) -> Result<(f64, f64)> {
    let tentacle = Server::of(program, world.node.clone(), &[]).await?;
    let servers = run_each(&world, program).await?;
    println!("{}", servers.each());
    Ok((servers.both_mib() + tentacle.process.share_mib(), servers.mib("VmHWM")))
}

pub(crate) async fn world() -> Result<World> {
    World::pings(EACH, INTERVAL_S).await
}

/// Servers that have run every module once, some twice.
pub(crate) async fn run_each(world: &World, program: &Path) -> Result<Servers> {
    let servers = world.start(program, &[])?;
    sleep(Duration::from_secs(90)).await;
    let ran = number(&world.db, RAN).await;
    ensure!(ran == i64::from(EACH * TARGETS), "only {ran} modules ran");
    Ok(servers)
}
