//! Measures the cost of database redundancy in values per second. The same spool is drained into a single
//! database and into three with semi-synchronous replication, with and without the database proxy. All nodes
//! share this machine's CPUs and disk.

use crate::data::Bench;
use crate::report::Report;
use crate::reports::MODULES;
use anyhow::{Context, Result, ensure};
use elpis_node_api::Method;
use elpis_store::testdb::TestDb;
use elpis_store::{Endpoint, Secret};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Number of rounds per route. Routes alternate because the machine's speed drifts.
const ROUNDS: usize = 3;
/// Timeout for all replicas to join the ack set.
const ACK_SET_TIMEOUT: Duration = Duration::from_secs(120);

/// A development cluster whose nodes run the database. It is shut down on drop.
struct Cluster<'a> {
    program: &'a Path,
    dir: tempfile::TempDir,
}

pub(crate) async fn run(program: &Path, files: u32, report: &mut Report) -> Result<()> {
    let one = Cluster::up(program, 1).await?;
    let single_node_rates = one.measure(files, &["n1"]).await?;
    drop(one);
    let three = Cluster::up(program, 3).await?;
    let primary = three.primary().await?;
    let other = ["n1", "n2", "n3"]
        .into_iter()
        .find(|node| **node != primary)
        .context("the cluster has no node other than the primary")?;
    let [direct, local, remote] = three.measure(files, &[&primary, other]).await?[..] else {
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

impl Cluster<'_> {
    async fn up(program: &Path, nodes: u32) -> Result<Cluster<'_>> {
        let dir = tempfile::Builder::new().prefix("elpis-cost").tempdir()?;
        let cluster = Cluster { program, dir };
        cluster.run_dev_command(&["up", "--detach", "--nodes", &nodes.to_string()])?;
        let started = Instant::now();
        let is_fully_replicated = |status: &Value| {
            let acks = status["database"]["ack_set"].as_array().map_or(0, Vec::len);
            acks + 1 == nodes as usize
        };
        while !is_fully_replicated(&cluster.status().await?) {
            ensure!(
                started.elapsed() < ACK_SET_TIMEOUT,
                "not all replicas are in the ack set after {} s",
                ACK_SET_TIMEOUT.as_secs()
            );
            sleep(Duration::from_millis(200)).await;
        }
        Ok(cluster)
    }

    /// Returns the median rates in values per second: first directly to the primary, then through the
    /// database proxy of each given node.
    async fn measure(&self, files: u32, proxy_nodes: &[&str]) -> Result<Vec<f64>> {
        let primary = self.primary().await?;
        let user = std::env::var("USER").unwrap_or_else(|_| "root".to_owned());
        let socket = self.node_dir(&primary).join("database/gate/s");
        let db = TestDb::existing("elpis", socket, &user);
        let password = std::fs::read_to_string(self.dir.path().join("db.password"))?;
        let mut routes = vec![("direct".to_owned(), db.endpoint())];
        for proxy in proxy_nodes {
            let socket = self.node_dir(proxy).join("run/gate/db.sock");
            let url = format!("mysql://localhost/elpis?socket={}", socket.display());
            let endpoint = Endpoint {
                epoch: 1,
                url,
                user: "elpis-admin".into(),
                password: Secret::new(password.trim_end()),
            };
            routes.push((format!("database proxy of {proxy}"), endpoint));
        }
        let mut bench = Bench::open(self.program, db, routes[0].1.clone())?;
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

    async fn primary(&self) -> Result<String> {
        let status = self.status().await?;
        Ok(status["database"]["primary"].as_str().context("the cluster has no primary")?.to_owned())
    }

    async fn status(&self) -> Result<Value> {
        let socket = self.node_dir("n1").join("run/node.sock");
        Ok(elpis_node_api::request(&socket, Method::GET, "/v1/status", None::<&()>).await?)
    }

    fn node_dir(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn run_dev_command(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(self.program);
        command.arg("dev").args(arguments).arg("--dir").arg(self.dir.path()).stdin(Stdio::null());
        let output = command.output().with_context(|| format!("cannot start {}", self.program.display()))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "elpis dev {} failed: {stderr}", arguments.join(" "));
        Ok(())
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.run_dev_command(&["down"]) {
            eprintln!("{error:#}");
        }
    }
}
