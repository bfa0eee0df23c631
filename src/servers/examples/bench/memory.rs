//! What the servers of a node need for 100,000 modules.

use crate::fake::number;
use crate::network::{Servers, TARGETS, World};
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
    let world = world().await?;
    let tentacle = Server::of(program, world.node.clone(), &[]).await?;
    let servers = run_each(&world, program).await?;
    println!("{}", servers.each());
    let (now, peak) = (servers.both_mib() + tentacle.process.share_mib(), servers.mib("VmHWM"));
    report.row(
        format!("Tentacle, data and network server with {} modules, each run: memory", EACH * TARGETS),
        "150 MiB; 200 at most",
        format!(
            "{now:.0} MiB; data and network server {peak:.0} at most, where what both share counts twice"
        ),
        now <= BAR_MIB && peak <= PEAK_MIB,
    );
    Ok(())
}

pub(crate) async fn world() -> Result<World> {
    World::pings(EACH, INTERVAL_S).await
}

/// Servers that have run every module once, some twice.
pub(crate) async fn run_each(world: &World, program: &Path) -> Result<Servers> {
    let servers = world.start(program, &[])?;
    sleep(Duration::from_secs(90)).await;
    let ran = number(&world.db, "SELECT COUNT(*) FROM tmodule_state WHERE last_slot>0").await;
    ensure!(ran == i64::from(EACH * TARGETS), "only {ran} modules ran");
    Ok(servers)
}
