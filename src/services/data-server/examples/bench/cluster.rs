//! A development cluster whose nodes run the database.

use anyhow::{Context, Result, ensure};
use elpis_node_api::Method;
use elpis_store::testdb::TestDb;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Timeout for all replicas to join the ack set.
const ACK_SET_TIMEOUT: Duration = Duration::from_secs(120);

/// A running cluster. It is shut down on drop.
pub(crate) struct Cluster<'a> {
    program: &'a Path,
    dir: tempfile::TempDir,
}

impl Cluster<'_> {
    pub(crate) async fn up(program: &Path, nodes: u32) -> Result<Cluster<'_>> {
        let dir = tempfile::Builder::new().prefix("elpis-cost").tempdir()?;
        let cluster = Cluster { program, dir };
        cluster.start(nodes).await?;
        Ok(cluster)
    }

    /// Starts the nodes, and waits until all have the database.
    pub(crate) async fn start(&self, nodes: u32) -> Result<()> {
        self.run(&["dev", "up", "--detach", "--within", "300", "--nodes", &nodes.to_string()])?;
        let started = Instant::now();
        let is_fully_replicated = |status: &Value| {
            let acks = status["database"]["ack_set"].as_array().map_or(0, Vec::len);
            acks + 1 == nodes as usize
        };
        while !is_fully_replicated(&self.status().await?) {
            ensure!(
                started.elapsed() < ACK_SET_TIMEOUT,
                "not all replicas are in the ack set after {} s",
                ACK_SET_TIMEOUT.as_secs()
            );
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    /// Returns the main database, reached without the database proxy.
    pub(crate) async fn database(&self) -> Result<TestDb> {
        Ok(self.database_on(&self.primary().await?))
    }

    /// Returns a node's copy of the main database.
    pub(crate) fn database_on(&self, node: &str) -> TestDb {
        let user = std::env::var("USER").unwrap_or_else(|_| "root".to_owned());
        TestDb::existing("elpis", self.node_dir(node).join("database/gate/s"), &user)
    }

    /// Returns a variable of `elpis dev env`.
    pub(crate) fn variable(&self, name: &str) -> Result<String> {
        let lines = self.run(&["dev", "env"])?;
        let value = lines.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Ok(value.with_context(|| format!("the cluster has no {name}"))?.trim_matches('\'').to_owned())
    }

    pub(crate) async fn primary(&self) -> Result<String> {
        let status = self.status().await?;
        Ok(status["database"]["primary"].as_str().context("the cluster has no primary")?.to_owned())
    }

    async fn status(&self) -> Result<Value> {
        let socket = self.node_dir("n1").join("run/node.sock");
        Ok(elpis_node_api::request(&socket, Method::GET, "/v1/status", None::<&()>).await?)
    }

    pub(crate) fn node_dir(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a command on the cluster, and returns its output.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(self.program);
        command.args(arguments).arg("--dir").arg(self.dir.path()).stdin(Stdio::null());
        let output = command.output().with_context(|| format!("cannot start {}", self.program.display()))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "elpis {} failed: {stderr}", arguments.join(" "));
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.run(&["dev", "down"]) {
            eprintln!("{error:#}");
        }
    }
}
