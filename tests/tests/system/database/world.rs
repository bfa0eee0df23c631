//! Test harness: a cluster whose nodes run the database, continuous writers, and the checks that follow each
//! fault.

use super::writers::{self, Writers, is_database_healthy};
use anyhow::{Context, Result, bail, ensure};
use elpis_node_api::Method;
use serde_json::Value;
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

pub(crate) const WRITER_COUNT: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct DatabaseCluster {
    program: PathBuf,
    dir: PathBuf,
    /// Environment variables inherited by all of the cluster's processes.
    env: Vec<(String, String)>,
    /// Temporary directory that is removed on drop. `None` if the caller supplied a directory.
    _scratch: Option<tempfile::TempDir>,
    pub(crate) writers: Writers,
}

impl DatabaseCluster {
    /// Starts a cluster with this many nodes, without writers.
    pub(crate) fn up(program: &Path, nodes: usize, folder: Option<PathBuf>) -> Result<DatabaseCluster> {
        DatabaseCluster::up_with_env(program, nodes, folder, &[])
    }

    /// Starts a cluster with extra environment variables for all its processes.
    pub(crate) fn up_with_env(
        program: &Path,
        nodes: usize,
        folder: Option<PathBuf>,
        env: &[(&str, &str)],
    ) -> Result<DatabaseCluster> {
        let scratch = match folder {
            None => Some(tempfile::Builder::new().prefix("elpis-db").tempdir()?),
            Some(_) => None,
        };
        let dir = folder.or_else(|| Some(scratch.as_ref()?.path().to_owned())).context("no directory")?;
        let cluster = DatabaseCluster {
            program: program.to_owned(),
            dir,
            env: env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            _scratch: scratch,
            writers: Writers::default(),
        };
        cluster.run(&["dev", "up", "--detach", "--nodes", &nodes.to_string()])?;
        Ok(cluster)
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Runs an `elpis` command and returns its standard output.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.program);
        command.args(arguments).arg("--dir").arg(self.dir()).stdin(Stdio::null());
        if arguments.starts_with(&["dev", "up"]) {
            command.envs(elpis_test_devices::dev_cluster_ports());
        }
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        let output = command.output().with_context(|| format!("cannot start {}", self.program.display()))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            output.status.success(),
            "elpis {} failed: {text}{stderr}{}",
            arguments.join(" "),
            self.logs()
        );
        Ok(text)
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&[arguments, &["--json"]].concat())?)?)
    }

    /// Returns the last lines of the nodes' logs.
    pub(crate) fn logs(&self) -> String {
        let script = "tail -n 12 n*/log/node.log n*/log/mariadbd.log 2>/dev/null";
        let output = Command::new("sh").args(["-c", script]).current_dir(self.dir()).output();
        output.map(|output| format!("\n{}", String::from_utf8_lossy(&output.stdout))).unwrap_or_default()
    }

    /// Starts the writers, spread over the database proxies of all nodes.
    pub(crate) async fn start_writers(&mut self, nodes: usize) -> Result<()> {
        Writers::prepare(&self.proxy_options(1).await?).await?;
        for writer in 0..WRITER_COUNT {
            let node = writer % nodes + 1;
            let options = self.proxy_options(node).await?;
            self.writers.start(node, options);
        }
        Ok(())
    }

    /// Adds TCP checks of the sink with a one-second interval, to put load on the services.
    pub(crate) async fn add_checks(&self, count: u32) -> Result<()> {
        let env = self.run(&["dev", "env"])?;
        let sink =
            env.lines().find_map(|line| line.strip_prefix("ELPIS_SINK=127.0.0.1:")).context("no sink")?;
        let check = |number: u32| {
            let target = format!("127.{}.{}.{}", 1 + number / 60_000, number / 250 % 250, number % 250 + 1);
            serde_json::json!({ "check": format!("tcp {target}:{sink}"), "name": "sink", "interval_s": 1 })
        };
        let body = serde_json::json!({ "checks": (0..count).map(check).collect::<Vec<_>>() });
        let socket = self.dir().join("n1/run/api.sock");
        let started = Instant::now();
        loop {
            // A console that is still registering with the fence asks the client to retry.
            let path = "/api/v1/checks/bulk";
            match elpis_node_api::request::<Value>(&socket, Method::POST, path, Some(&body)).await {
                Err(elpis_node_api::NodeApiError::Refused { status: 503, .. })
                    if started.elapsed() < RECOVERY_TIMEOUT =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                result => return Ok(result.map(drop)?),
            }
        }
    }

    async fn proxy_options(&self, node: usize) -> Result<MySqlConnectOptions> {
        let password = std::fs::read_to_string(self.dir().join("db.password"))?;
        let socket = self.dir().join(format!("n{node}/run/gate/db.sock"));
        let options = MySqlConnectOptions::new().socket(socket).username("elpis-admin").database("elpis");
        Ok(options.password(password.trim_end()).disable_statement_logging())
    }

    /// Returns the socket of a node's database server.
    fn server_socket(&self, node: &str) -> PathBuf {
        self.dir().join(node).join("database/gate/s")
    }

    /// Connects directly to a node's database server, as its supervisor does.
    pub(crate) async fn connect_to_server(&self, node: &str) -> Result<MySqlConnection> {
        writers::connect_directly(&self.server_socket(node)).await
    }

    pub(crate) async fn status(&self) -> Result<Value> {
        for node in self.nodes()? {
            let socket = self.dir().join(&node).join("run/node.sock");
            let request = elpis_node_api::request::<Value>(&socket, Method::GET, "/v1/status", None::<&()>);
            if let Ok(Ok(status)) = timeout(Duration::from_millis(800), request).await
                && !status["master"].is_null()
            {
                return Ok(status);
            }
        }
        bail!("no node knows a master")
    }

    pub(crate) fn nodes(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(self.dir())? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name.strip_prefix('n').is_some_and(|rest| rest.parse::<u32>().is_ok()) {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Polls the cluster status until it meets the condition.
    pub(crate) async fn wait_for_status(
        &self,
        what: &str,
        time_limit: Duration,
        condition: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let started = Instant::now();
        let mut last = Value::Null;
        while started.elapsed() < time_limit {
            if let Ok(status) = self.status().await {
                if condition(&status) {
                    return Ok(status);
                }
                last = status;
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!(
            "timed out after {} s waiting for: {what}; last status: {}{}",
            time_limit.as_secs(),
            summarize(&last),
            self.logs()
        )
    }

    pub(crate) async fn primary(&self) -> Result<String> {
        let status = self
            .wait_for_status("a primary", RECOVERY_TIMEOUT, |status| {
                status["database"]["primary"].is_string()
            })
            .await?;
        Ok(status["database"]["primary"].as_str().unwrap_or_default().to_owned())
    }

    /// Returns the nodes in the ack set.
    pub(crate) async fn ack_set(&self) -> Result<Vec<String>> {
        let status = self.status().await?;
        let set = status["database"]["ack_set"].as_array().context("no ack set")?;
        Ok(set.iter().filter_map(|name| Some(name.as_str()?.to_owned())).collect())
    }

    pub(crate) fn pid(&self, node: &str, process: &str) -> Result<i32> {
        let file = self.dir().join(node).join("run").join(format!("{process}.pid"));
        let text =
            std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok(text.trim().parse()?)
    }

    pub(crate) fn signal(&self, node: &str, process: &str, signal: nix::sys::signal::Signal) -> Result<()> {
        let pid = nix::unistd::Pid::from_raw(self.pid(node, process)?);
        Ok(nix::sys::signal::kill(pid, signal)?)
    }

    /// Waits for the first acknowledgement of a write that started after `since`, and returns the time from
    /// `since` to it.
    pub(crate) async fn wait_for_write(&self, since: Instant, time_limit: Duration) -> Result<Duration> {
        while since.elapsed() < time_limit {
            if let Some(after) = self.writers.time_to_first_write(since) {
                return Ok(after);
            }
            sleep(Duration::from_millis(5)).await;
        }
        bail!("no row was acknowledged within {} s{}", time_limit.as_secs(), self.logs())
    }

    /// Waits until there is a healthy primary with two semi-synchronous replicas.
    pub(crate) async fn wait_until_healthy(&self) -> Result<Duration> {
        let started = Instant::now();
        self.wait_for_status("the database is healthy", RECOVERY_TIMEOUT, is_database_healthy).await?;
        Ok(started.elapsed())
    }

    /// Checks that every acknowledged row is on the primary, and that all tables are identical on all
    /// replicas.
    pub(crate) async fn verify(&self) -> Result<()> {
        let primary = self.primary().await?;
        let others = self.nodes()?.into_iter().filter(|node| *node != primary);
        let others: Vec<PathBuf> = others.map(|node| self.server_socket(&node)).collect();
        let others: Vec<&Path> = others.iter().map(PathBuf::as_path).collect();
        self.writers.verify(&self.server_socket(&primary), &others).await
    }
}

impl Drop for DatabaseCluster {
    fn drop(&mut self) {
        self.writers.stop();
        if let Err(error) = self.run(&["dev", "down"]) {
            eprintln!("cannot stop the cluster in {}: {error:#}", self.dir().display());
        }
    }
}

fn summarize(status: &Value) -> String {
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    let nodes: Vec<String> =
        nodes.iter().map(|node| format!("{} {} {}", node["name"], node["state"], node["database"])).collect();
    format!("{} {}", status["database"], nodes.join("; "))
}
