//! Measures end-to-end throughput, from the sender's connection until the values can be queried. The method
//! is the same for every server.

use crate::data::{forget_samples, reports_stored};
use crate::load::{Load, Way};
use crate::process::{Process, cpu_s, database_id};
use crate::progress::reached;
use crate::report::Report;
use crate::reports::{self, AGENTS, MODULES};
use crate::tentacle::Server;
use anyhow::{Result, anyhow};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::time::{Duration, Instant};

/// Number of reports sent before the measurement starts. Two per agent create the modules, settle their
/// states and warm the caches.
const WARM_UP: u32 = 2 * AGENTS;

/// Runs the benchmark with one report of 20 values per connection, with all values changing.
pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let values = stored(program, Duration::from_secs(seconds)).await?;
    report.rates.push(("values/s, end to end", values));
    let what = format!("end to end from agent connections to database rows, {MODULES} values per connection");
    report.row(what, "reported", format!("{values:.0} values/s"), true);
    Ok(())
}

/// Returns Elpis's rate in values per second, starting from an empty database.
pub(crate) async fn stored(program: &Path, time: Duration) -> Result<f64> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let server = Server::start(program, &db, &[]).await?;
    let data = Process::data_server(program, &server.node.socket, server.folder.path())?;
    let load = Load { address: server.address, way: Way::Plain, report: agent_file };
    let servers = [("Tentacle server", &server.process), ("data server", &data)];
    let rate = measure(&load, MODULES, time, async || reports_stored(&db).await, &db, &servers).await?;
    forget_samples(&db).await?;
    Ok(rate)
}

/// Returns the rate in values per second, from the first connection until the last value can be queried.
/// `values` is the number of values per connection. `count_stored` counts one for every [`MODULES`] values
/// stored for an agent.
pub(crate) async fn measure(
    load: &Load,
    values: u32,
    time: Duration,
    stored: impl AsyncFn() -> i64,
    db: &TestDb,
    servers: &[(&str, &Process)],
) -> Result<f64> {
    let others = [("database", database_id(db)?), ("senders", std::process::id())];
    let used_s = || -> Vec<(&str, f64)> {
        let servers = servers.iter().map(|(name, process)| (*name, process.cpu_s()));
        servers.chain(others.map(|(name, id)| (name, cpu_s(id)))).collect()
    };
    let first = WARM_UP * MODULES / values;
    load.each(0..first).await?;
    reached(&stored, WARM_UP.into()).await?;
    let (before_s, begin) = (used_s(), Instant::now());
    let sent = load.run(time, first).await?;
    let all = sent.reports * values;
    let end = reached(&stored, (WARM_UP + all / MODULES).into()).await?;
    let per_s = f64::from(all) / (end - begin).as_secs_f64();
    let share = |((name, now_s), (_, before_s)): ((&str, f64), (&str, f64))| {
        format!("{name} {:.1}", (now_s - before_s) * 1e6 / f64::from(all))
    };
    println!(
        "{per_s:.0} values/s stored, {:.0} accepted, p99 {:.1} ms; us of CPU per value: {}",
        sent.per_s * f64::from(values),
        sent.p99_ms,
        used_s().into_iter().zip(before_s).map(share).collect::<Vec<_>>().join(", ")
    );
    Ok(per_s)
}

fn agent_file(number: u32) -> (String, Vec<u8>) {
    let (name, round) = (format!("bench-{:04}", number % AGENTS), number / AGENTS);
    let at = jiff::Timestamp::now().as_second() - 80_000 + i64::from(round) * 60;
    (format!("{name}.{number}.data"), reports::content(&name, at, round, MODULES).into_bytes())
}
