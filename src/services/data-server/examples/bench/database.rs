//! Measures the cost of database redundancy in values per second. The same spool is drained into a single
//! database and into three with semi-synchronous replication, with and without the database proxy. All nodes
//! share this machine's CPUs and disk.

use crate::cluster::Cluster;
use crate::data::Bench;
use crate::report::Report;
use crate::reports::MODULES;
use crate::setup::Setup;
use anyhow::{Context, Result};
use elpis_store::{Endpoint, Secret};

/// Number of rounds per route. Routes alternate because the machine's speed drifts.
const ROUNDS: usize = 3;

pub(crate) async fn run(setup: Setup<'_>, files: u32, report: &mut Report) -> Result<()> {
    let one = Cluster::up(setup.program, 1).await?;
    let single_node_rates = measure(&one, setup, files, &["n1"]).await?;
    drop(one);
    let three = Cluster::up(setup.program, 3).await?;
    let primary = three.primary().await?;
    let other = ["n1", "n2", "n3"]
        .into_iter()
        .find(|node| **node != primary)
        .context("the cluster has no node other than the primary")?;
    let [direct, local, remote] = measure(&three, setup, files, &[&primary, other]).await?[..] else {
        anyhow::bail!("expected measurements for three routes")
    };
    let [single, proxy] = single_node_rates[..] else {
        anyhow::bail!("expected measurements for two routes")
    };
    let percent_lost = |rate: f64, baseline: f64| 100.0 * (1.0 - rate / baseline);
    let mut row = |label: &str, target: &str, rate: f64, baseline: f64, max_cost: f64| {
        let cost = percent_lost(rate, baseline);
        report.add_row(
            label,
            target,
            format!("{rate:.0} of {baseline:.0} values/s: {cost:.1} % less"),
            cost <= max_cost,
        );
    };
    row("one node, through its database proxy vs. direct", "5 % less", proxy, single, 5.0);
    row("three nodes, through the primary node's database proxy vs. direct", "5 % less", local, direct, 5.0);
    row(
        "three nodes, through another node's database proxy (TLS) vs. direct",
        "10 % less",
        remote,
        direct,
        10.0,
    );
    row(
        "three nodes with semi-synchronous replication vs. one node, both direct",
        "reported",
        direct,
        single,
        100.0,
    );
    Ok(())
}

/// Returns the median rates in values per second: first directly to the primary, then through the
/// database proxy of each given node.
async fn measure(
    cluster: &Cluster<'_>,
    setup: Setup<'_>,
    files: u32,
    proxy_nodes: &[&str],
) -> Result<Vec<f64>> {
    let db = cluster.database().await?;
    let password = std::fs::read_to_string(cluster.variable("ELPIS_DATABASE_PASSWORD_FILE")?)?;
    let mut routes = vec![("direct".to_owned(), db.endpoint())];
    for proxy in proxy_nodes {
        let socket = cluster.node_dir(proxy).join("run/gate/db.sock");
        let url = format!("mysql://localhost/elpis?socket={}", socket.display());
        let endpoint = Endpoint {
            epoch: 1,
            url,
            user: "elpis-admin".into(),
            password: Secret::new(password.trim_end()),
        };
        routes.push((format!("database proxy of {proxy}"), endpoint));
    }
    let mut bench = Bench::open(setup, db, routes[0].1.clone())?;
    bench.prepare().await?;
    let mut rates = vec![Vec::new(); routes.len()];
    for _ in 0..ROUNDS {
        for ((name, endpoint), rates) in routes.iter().zip(&mut rates) {
            bench.set_endpoint(endpoint.clone());
            rates.push(bench.drain(files, MODULES, name).await?);
        }
    }
    for rates in &mut rates {
        rates.sort_by(f64::total_cmp);
    }
    Ok(rates.iter().map(|rates| rates[ROUNDS / 2]).collect())
}
