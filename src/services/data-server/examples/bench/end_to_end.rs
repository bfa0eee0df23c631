//! Measures end-to-end throughput, from the sender's connection until the values can be queried. The method
//! is the same for every server.

use crate::data::{count_stored_reports, truncate_samples};
use crate::load::{Load, Protocol};
use crate::process::{Process, cpu_s, database_pid};
use crate::progress::wait_for_count;
use crate::report::Report;
use crate::reports::{self, AGENTS, MODULES};
use crate::tentacle::Server;
use anyhow::{Result, anyhow};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::time::{Duration, Instant};

/// Number of reports sent before the measurement starts. Two per agent create the modules, settle their
/// states and warm the caches.
const WARM_UP_REPORTS: u32 = 2 * AGENTS;

/// Runs the benchmark with one report of 20 values per connection, with all values changing.
pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let values = measure_rate(program, Duration::from_secs(seconds)).await?;
    report.rates.push(("values/s, end to end", values));
    let label =
        format!("end to end from agent connections to database rows, {MODULES} values per connection");
    report.add_row(label, "reported", format!("{values:.0} values/s"), true);
    Ok(())
}

/// Returns Elpis's rate in values per second, starting from an empty database.
pub(crate) async fn measure_rate(program: &Path, duration: Duration) -> Result<f64> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let server = Server::start(program, &db, &[]).await?;
    let data = Process::data_server(program, &server.node.socket, server.dir.path())?;
    let load = Load { address: server.address, protocol: Protocol::Plain, report: agent_report };
    let servers = [("Tentacle server", &server.process), ("data server", &data)];
    let rate =
        measure(&load, MODULES, duration, async || count_stored_reports(&db).await, &db, &servers).await?;
    truncate_samples(&db).await?;
    Ok(rate)
}

/// Returns the rate in values per second, from the first connection until the last value can be queried.
/// `values` is the number of values per connection. `count_stored` counts one for every [`MODULES`] values
/// stored for an agent.
pub(crate) async fn measure(
    load: &Load,
    values: u32,
    duration: Duration,
    count_stored: impl AsyncFn() -> i64,
    db: &TestDb,
    servers: &[(&str, &Process)],
) -> Result<f64> {
    let others = [("database", database_pid(db)?), ("senders", std::process::id())];
    let cpu_times = || -> Vec<(&str, f64)> {
        let servers = servers.iter().map(|(name, process)| (*name, process.cpu_s()));
        servers.chain(others.map(|(name, id)| (name, cpu_s(id)))).collect()
    };
    let first = WARM_UP_REPORTS * MODULES / values;
    load.send_sequentially(0..first).await?;
    wait_for_count(&count_stored, WARM_UP_REPORTS.into()).await?;
    let (before_s, started) = (cpu_times(), Instant::now());
    let sent = load.run(duration, first).await?;
    let total = sent.reports * values;
    let end = wait_for_count(&count_stored, (WARM_UP_REPORTS + total / MODULES).into()).await?;
    let per_s = f64::from(total) / (end - started).as_secs_f64();
    let format_cpu = |((name, now_s), (_, before_s)): ((&str, f64), (&str, f64))| {
        format!("{name} {:.1}", (now_s - before_s) * 1e6 / f64::from(total))
    };
    println!(
        "{per_s:.0} values/s stored, {:.0} accepted, p99 {:.1} ms; us of CPU per value: {}",
        sent.per_s * f64::from(values),
        sent.p99_ms,
        cpu_times().into_iter().zip(before_s).map(format_cpu).collect::<Vec<_>>().join(", ")
    );
    Ok(per_s)
}

fn agent_report(number: u32) -> (String, Vec<u8>) {
    let (name, round) = (format!("bench-{:04}", number % AGENTS), number / AGENTS);
    let timestamp = jiff::Timestamp::now().as_second() - 80_000 + i64::from(round) * 60;
    (format!("{name}.{number}.data"), reports::report_xml(&name, timestamp, round, MODULES).into_bytes())
}
