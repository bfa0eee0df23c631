//! Measures end-to-end throughput, from the sender's connection until the values can be queried. The method
//! is the same for every server.

use crate::data::{LEASE_MS, count_stored_reports};
use crate::jobs::rate_with_compaction;
use crate::load::{Load, Protocol};
use crate::process::{Process, cpu_s, database_pid};
use crate::progress::wait_for_count;
use crate::report::Report;
use crate::reports::{self, AGENTS, FIRST_REPORT_AGE_S, MODULES};
use crate::setup::Setup;
use crate::tentacle::Server;
use anyhow::Result;
use elpis_node_api::boottime_ms;
use elpis_store::testdb::TestDb;
use std::time::{Duration, Instant};

/// Number of reports sent before the measurement starts. Two per agent create the modules, settle their
/// states and warm the caches.
const WARM_UP_REPORTS: u32 = 2 * AGENTS;

/// Runs the benchmark with one report of 20 values per connection, with all values changing.
pub(crate) async fn run(setup: Setup<'_>, seconds: u64, report: &mut Report) -> Result<()> {
    let values = measure_rate(setup, Duration::from_secs(seconds)).await?;
    report.rates.push(("values/s, end to end", values));
    let label =
        format!("end to end from socket to commit, {MODULES} values per connection, {}", setup.label());
    report.add_row(label, "reported", format!("{values:.0} values/s"), true);
    Ok(())
}

/// Returns Elpis's rate in values per second, including compaction.
pub(crate) async fn measure_rate(setup: Setup<'_>, duration: Duration) -> Result<f64> {
    let db = setup.database().await?;
    let server = Server::start(setup.program, &db, &[]).await?;
    server.node.change(|_, lease| lease.until_boot_ms = boottime_ms() + LEASE_MS);
    let data = Process::data_server(setup.program, &server.node.socket, server.dir.path())?;
    let load = Load { address: server.address, protocol: Protocol::Plain, report: agent_report };
    let servers = [("Tentacle server", &server.process), ("data server", &data)];
    let first_s = jiff::Timestamp::now().as_second() - FIRST_REPORT_AGE_S;
    let count_stored = async || count_stored_reports(&db).await;
    warm_up(&load, MODULES, count_stored).await?;
    setup.age(&db, first_s).await?;
    let (values, rate) = measure(&load, MODULES, duration, count_stored, &db, &servers).await?;
    rate_with_compaction(setup.program, &db, values, rate).await
}

/// Sends the reports that must precede [`measure`], and waits until they are stored.
pub(crate) async fn warm_up(load: &Load, values: u32, count_stored: impl AsyncFn() -> i64) -> Result<()> {
    load.send_sequentially(0..WARM_UP_REPORTS * MODULES / values).await?;
    wait_for_count(count_stored, WARM_UP_REPORTS.into()).await.map(drop)
}

/// Returns the number of values and their rate, from the first connection until the last value can be queried.
/// `values` is the number of values per connection. `count_stored` counts one for every [`MODULES`] values
/// stored for an agent.
pub(crate) async fn measure(
    load: &Load,
    values: u32,
    duration: Duration,
    count_stored: impl AsyncFn() -> i64,
    db: &TestDb,
    servers: &[(&str, &Process)],
) -> Result<(u32, f64)> {
    let others = [("database", database_pid(db)?), ("senders", std::process::id())];
    let cpu_times = || -> Vec<(&str, f64)> {
        let servers = servers.iter().map(|(name, process)| (*name, process.cpu_s()));
        servers.chain(others.map(|(name, id)| (name, cpu_s(id)))).collect()
    };
    let first = WARM_UP_REPORTS * MODULES / values;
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
    Ok((total, per_s))
}

fn agent_report(number: u32) -> (String, Vec<u8>) {
    let (name, round) = (format!("bench-{:04}", number % AGENTS), number / AGENTS);
    let timestamp = jiff::Timestamp::now().as_second() - FIRST_REPORT_AGE_S + i64::from(round) * 60;
    (format!("{name}.{number}.data"), reports::report_xml(&name, timestamp, round, MODULES).into_bytes())
}
