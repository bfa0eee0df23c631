//! Measures the cost of spool replication. Reports go to one of two nodes and are acknowledged once both have
//! them. These runs alternate with runs against a single node.

use crate::fake::{ME, NodeAgent, OTHER};
use crate::load::{Load, SENDERS, Way};
use crate::report::{Report, percentile};
use crate::tentacle::{SIZE, Server, TURNS, plain_file};
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use std::path::Path;
use std::time::{Duration, Instant};

/// Timeout for the nodes to connect to each other.
const PATIENCE: Duration = Duration::from_secs(20);
/// Number of reports sent to detect that replication has started. They amount to more bytes than a node
/// writes on its own at startup.
const FIRST: u32 = 200;

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let db = TestDb::fresh().await.map_err(|e| anyhow!(e))?;
    let time = Duration::from_secs(seconds) / TURNS;
    let (mut alone, mut copied) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        // Start new servers in each round, so that reports left in the spools do not cause work in the next
        // round.
        let one = Server::start(program, &db, &[]).await?;
        alone.push(load(&one).run(time, 0).await?.per_s);
        drop(one);
        copied.push(with_copies(program, &db, time).await?);
        println!(
            "{:.0} files/s with replication, {:.0} without",
            copied[copied.len() - 1],
            alone[alone.len() - 1]
        );
    }
    let [copied, alone] = [copied, alone].map(|rates| percentile(&rates, 50.0));
    report.rates.push(("files/s over Tentacle with replication", copied));
    report.row(
        format!(
            "Tentacle server, {SENDERS} concurrent senders, acknowledged after replication to a second node"
        ),
        "60 % of the rate without replication",
        format!("{copied:.0} of {alone:.0} per second, {:.0} %", 100.0 * copied / alone),
        copied >= 0.6 * alone,
    );
    Ok(())
}

fn load(server: &Server) -> Load {
    Load { address: server.address, way: Way::Plain, report: plain_file }
}

/// Returns the rate in reports per second, after verifying that the second node has written all of them.
async fn with_copies(program: &Path, db: &TestDb, time: Duration) -> Result<f64> {
    let one = Server::start(program, db, &[]).await?;
    let two = Server::of(program, NodeAgent::serve_on(OTHER, db.endpoint()), &[]).await?;
    let places = [(ME, &one), (OTHER, &two)];
    let places = places.map(|(id, server)| Ok((id, server.spool_address.to_string(), server.pin()?)));
    let places = places.into_iter().collect::<Result<Vec<_>>>()?;
    for server in [&one, &two] {
        server.node.change(|map, _| {
            for (id, address, pin) in &places {
                let node = map.nodes.get_mut(id).expect("both nodes are in the map");
                (node.spool_address, node.spki) = (address.clone(), pin.clone());
            }
        });
    }
    let (load, begin, mut first) = (load(&one), Instant::now(), 0);
    loop {
        let before = two.written();
        load.each(first..first + FIRST).await?;
        first += FIRST;
        if two.written() - before >= bytes(FIRST) {
            break;
        }
        ensure!(begin.elapsed() < PATIENCE, "the second node is not receiving replicated files");
    }
    let before = two.written();
    let cpu_s = [&one, &two].map(Server::cpu_s);
    let sent = load.run(time, first).await?;
    let cpu_us = |server: &Server, before: f64| (server.cpu_s() - before) * 1e6 / f64::from(sent.reports);
    println!(
        "{:.0} us of CPU per file on the receiving node, {:.0} on the replica",
        cpu_us(&one, cpu_s[0]),
        cpu_us(&two, cpu_s[1])
    );
    let written = two.written() - before;
    ensure!(
        written >= bytes(sent.reports),
        "the second node wrote only {written} bytes for {} files",
        sent.reports
    );
    Ok(sent.per_s)
}

fn bytes(files: u32) -> u64 {
    u64::from(files) * SIZE as u64
}
