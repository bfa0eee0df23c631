//! Measures the cost of spool replication. Reports go to one of two nodes and are acknowledged once both have
//! them. These runs alternate with runs against a single node.

use crate::fake::{FakeNodeDaemon, ME, OTHER};
use crate::load::{Load, Protocol, SENDERS};
use crate::report::{Report, percentile};
use crate::tentacle::{FILE_BYTES, ROUNDS, Server, dummy_file};
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::time::{Duration, Instant};

/// Timeout for the nodes to connect to each other.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of reports sent to detect that replication has started. They amount to more bytes than a node
/// writes on its own at startup.
const WARM_UP_REPORTS: u32 = 200;

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let db = TestDb::fresh().await.map_err(|e| anyhow!(e))?;
    let duration = Duration::from_secs(seconds) / ROUNDS;
    let (mut unreplicated, mut replicated) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        // Start new servers in each round, so that reports left in the spools do not cause work in the next
        // round.
        let server = Server::start(program, &db, &[]).await?;
        unreplicated.push(load(&server).run(duration, 0).await?.per_s);
        drop(server);
        replicated.push(measure_replicated(program, &db, duration).await?);
        println!(
            "{:.0} files/s with replication, {:.0} without",
            replicated[replicated.len() - 1],
            unreplicated[unreplicated.len() - 1]
        );
    }
    let [replicated, unreplicated] = [replicated, unreplicated].map(|rates| percentile(&rates, 50.0));
    report.rates.push(("files/s over Tentacle with replication", replicated));
    report.add_row(
        format!(
            "Tentacle server, {SENDERS} concurrent senders, acknowledged after replication to a second node"
        ),
        "60 % of the rate without replication",
        format!(
            "{replicated:.0} of {unreplicated:.0} per second, {:.0} %",
            100.0 * replicated / unreplicated
        ),
        replicated >= 0.6 * unreplicated,
    );
    Ok(())
}

fn load(server: &Server) -> Load {
    Load { address: server.address, protocol: Protocol::Plain, report: dummy_file }
}

/// Returns the rate in reports per second, after verifying that the second node has written all of them.
async fn measure_replicated(program: &Path, db: &TestDb, duration: Duration) -> Result<f64> {
    let receiver = Server::start(program, db, &[]).await?;
    let replica = Server::start_on(program, FakeNodeDaemon::serve_on(OTHER, db.endpoint()), &[]).await?;
    let endpoints = [(ME, &receiver), (OTHER, &replica)];
    let endpoints = endpoints.map(|(id, server)| Ok((id, server.spool_address.to_string(), server.pin()?)));
    let endpoints = endpoints.into_iter().collect::<Result<Vec<_>>>()?;
    for server in [&receiver, &replica] {
        server.node.change(|map, _| {
            for (id, address, pin) in &endpoints {
                let node = map.nodes.get_mut(id).expect("both nodes are in the map");
                (node.spool_address, node.spki) = (address.clone(), pin.clone());
            }
        });
    }
    let (load, started, mut first) = (load(&receiver), Instant::now(), 0);
    loop {
        let before = replica.bytes_written();
        load.send_sequentially(first..first + WARM_UP_REPORTS).await?;
        first += WARM_UP_REPORTS;
        if replica.bytes_written() - before >= total_bytes(WARM_UP_REPORTS) {
            break;
        }
        ensure!(started.elapsed() < CONNECT_TIMEOUT, "the second node is not receiving replicated files");
    }
    let before = replica.bytes_written();
    let cpu_s = [&receiver, &replica].map(Server::cpu_s);
    let sent = load.run(duration, first).await?;
    let cpu_us = |server: &Server, before: f64| (server.cpu_s() - before) * 1e6 / f64::from(sent.reports);
    println!(
        "{:.0} us of CPU per file on the receiving node, {:.0} on the replica",
        cpu_us(&receiver, cpu_s[0]),
        cpu_us(&replica, cpu_s[1])
    );
    let written = replica.bytes_written() - before;
    ensure!(
        written >= total_bytes(sent.reports),
        "the second node wrote only {written} bytes for {} files",
        sent.reports
    );
    Ok(sent.per_s)
}

fn total_bytes(files: u32) -> u64 {
    u64::from(files) * FILE_BYTES as u64
}
