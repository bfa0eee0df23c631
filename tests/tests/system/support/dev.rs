//! A development cluster of real processes in a temporary directory, controlled through the CLI.
#![allow(dead_code)] // each test uses only some of the helpers

use serde_json::Value;
use std::cell::Cell;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const SETTLE_TIME: Duration = Duration::from_secs(1);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

/// Returns the `elpis` binary of the test build, or from the directory `ELPIS_TEST_BINARIES`.
pub(crate) fn program() -> PathBuf {
    let in_repository = |path| std::fs::canonicalize("..").unwrap().join(path);
    let program = std::env::var_os("ELPIS_TEST_BINARIES")
        .map_or_else(elpis_test_devices::binaries_dir, in_repository)
        .join("elpis");
    assert!(program.is_file(), "{} has not been built; run the test with scripts/nextest", program.display());
    program
}

/// Long waits poll less often, because each command takes processor time from the cluster.
fn poll_interval(waited: Duration) -> Duration {
    (waited / 10).clamp(Duration::from_millis(50), Duration::from_millis(400))
}

/// A development cluster. It is stopped when the test ends, even after a panic.
pub(crate) struct DevCluster {
    dir: tempfile::TempDir,
    /// Released after the cluster has stopped.
    ports_lock: Option<File>,
}

impl DevCluster {
    /// Starts a cluster with one external database, which is faster. `options` are passed to `elpis dev up`.
    pub(crate) fn up(options: &[&str]) -> DevCluster {
        DevCluster::managed(&[&["--one-database"], options].concat())
    }

    /// Starts a cluster whose nodes run the database.
    pub(crate) fn managed(options: &[&str]) -> DevCluster {
        DevCluster::empty().start(options)
    }

    /// Starts a cluster on a server with the account of [`super::mysql::MysqlServer::create_admin`].
    pub(crate) fn external(url: &str, options: &[&str]) -> DevCluster {
        DevCluster::empty().start_external(url, options)
    }

    /// Like [`DevCluster::external`], in this directory.
    pub(crate) fn start_external(self, url: &str, options: &[&str]) -> DevCluster {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, super::mysql::ADMIN_PASSWORD).unwrap();
        self.start(
            &[&["--database-url", url, "--password-file", file.path().to_str().unwrap()], options].concat(),
        )
    }

    pub(crate) fn start(self, options: &[&str]) -> DevCluster {
        // The test runner's arguments name the test. The slow suites run one test at a time.
        let runs_alone = std::env::args().any(|word| word.contains("multi_node::") || word == "--ignored");
        assert!(
            runs_alone || options.windows(2).any(|pair| pair == ["--nodes", "1"]),
            "this test runs beside others; add `--nodes 1`, or move it to the module `multi_node`"
        );
        self.run(&[&["dev", "up", "--detach"], options].concat());
        self.wait_until_settled();
        self
    }

    /// Starts the nodes that were stopped or killed, and waits until they share the work again.
    pub(crate) fn with_all_nodes(self) -> DevCluster {
        for node in self.json(&["dev", "status"])["nodes"].as_array().unwrap() {
            if node["down"] == true {
                self.run(&["dev", "start", node["name"].as_str().unwrap()]);
            }
        }
        self.wait_until_settled();
        self
    }

    /// Waits until, for a whole second, every node is healthy and owns shards, and no shard moves. On a slow machine,
    /// starting the services can make a node unhealthy for a moment, which moves its shards and its leadership.
    fn wait_until_settled(&self) {
        let settled_since = Cell::new(None);
        self.wait_for_json("the cluster has settled", SETTLE_TIMEOUT, &["cluster", "status"], |status| {
            let is_working = |node: &Value| {
                node["state"] == "up"
                    && node["unfit"] == ""
                    && node["services"].as_object().into_iter().flatten().all(|(_, state)| state == "up")
                    && (node["shards"].as_u64() > Some(0) || node["witness"] == true)
            };
            let is_settled = all_shards_owned(status)
                && status["moves"] == 0
                && status["nodes"].as_array().unwrap().iter().all(is_working);
            settled_since.set(is_settled.then(|| settled_since.get().unwrap_or_else(Instant::now)));
            settled_since.get().is_some_and(|since| since.elapsed() >= SETTLE_TIME)
        });
    }

    /// Creates the directory without starting anything.
    pub(crate) fn empty() -> DevCluster {
        DevCluster { dir: tempfile::tempdir().unwrap(), ports_lock: None }
    }

    /// Waits until no other test uses the ports that are stored in this directory, and reserves them.
    pub(crate) fn lock_ports(&mut self) {
        let ports: Value = serde_json::from_str(&self.read("ports.json")).unwrap();
        let name = format!("elpis-port-{}.lock", ports["nodes"][0]["cluster"]);
        let file = File::create(std::env::temp_dir().join(name)).unwrap();
        file.lock().unwrap();
        self.ports_lock = Some(file);
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn try_run(&self, arguments: &[&str]) -> (bool, String) {
        let mut command = Command::new(program());
        if arguments.starts_with(&["dev", "up"]) {
            command.envs(elpis_test_devices::dev_cluster_ports());
        }
        let output = command.args(arguments).arg("--dir").arg(self.dir.path()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.success(), text + &String::from_utf8_lossy(&output.stderr))
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> String {
        let (success, text) = self.try_run(arguments);
        assert!(success, "elpis {}: {text}{}", arguments.join(" "), self.logs());
        text
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let all = [arguments, &["--json"]].concat();
        serde_json::from_str(&self.run(&all)).unwrap()
    }

    /// Repeats a command until its JSON output meets the condition. Returns the elapsed time.
    pub(crate) fn wait_for_json(
        &self,
        what: &str,
        timeout: Duration,
        arguments: &[&str],
        condition: impl Fn(&Value) -> bool,
    ) -> Duration {
        let started = Instant::now();
        let all = [arguments, &["--json"]].concat();
        let mut last = String::new();
        while started.elapsed() < timeout {
            let (success, text) = self.try_run(&all);
            if success && serde_json::from_str(&text).is_ok_and(|value| condition(&value)) {
                return started.elapsed();
            }
            last = text;
            std::thread::sleep(poll_interval(started.elapsed()));
        }
        panic!("timed out after {timeout:?} waiting for: {what}; last output: {last}{}", self.logs());
    }

    /// Waits until the condition is true.
    pub(crate) fn wait_until(&self, what: &str, timeout: Duration, condition: impl Fn() -> bool) {
        let started = Instant::now();
        while !condition() {
            assert!(
                started.elapsed() < timeout,
                "timed out after {timeout:?} waiting for: {what}{}",
                self.logs()
            );
            std::thread::sleep(poll_interval(started.elapsed()));
        }
    }

    /// Reads a file in the cluster's directory. Returns an empty string if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        let bytes = std::fs::read(self.dir.path().join(name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns a variable printed by `elpis dev env`.
    pub(crate) fn env(&self, name: &str) -> String {
        let text = self.run(&["dev", "env"]);
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        line.unwrap_or_else(|| panic!("no {name} in {text}")).trim_matches('\'').to_owned()
    }

    /// Runs SQL as the administrator of the cluster's own database, and returns the rows, with tabs between columns.
    pub(crate) fn sql(&self, sql: &str) -> Vec<String> {
        let mut client = Command::new("mariadb");
        client.args(["--no-defaults", "-N", "-B", "-e", sql, "-S"]);
        if self.dir().join("mariadb").exists() {
            client.arg(self.dir().join("mariadb/s"));
        } else {
            client.args([&self.env("ELPIS_DATABASE_SOCKET"), "-u", "elpis-admin", "elpis"]);
            client.env("MYSQL_PWD", self.read("db.password").trim());
        }
        let output = client.output().unwrap();
        assert!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
    }

    /// Returns the single number that a query of [`DevCluster::sql`] yields.
    pub(crate) fn count(&self, sql: &str) -> i64 {
        self.sql(&format!("USE elpis; {sql}"))[0].parse().unwrap()
    }

    /// Returns the address of a node's `CONSOLE`, `TENTACLE` or `TRAP` port.
    pub(crate) fn address(&self, port: &str, node: &str) -> String {
        self.env(&format!("ELPIS_{port}_{}", node.trim_start_matches('n')))
    }

    /// Returns the last lines of all logs.
    fn logs(&self) -> String {
        let script = "tail -n 5 n*/log/*.log supervisor.log mariadb/log 2>/dev/null";
        let output = Command::new("sh").args(["-c", script]).current_dir(self.dir.path()).output().unwrap();
        format!("\n{}", String::from_utf8_lossy(&output.stdout))
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        self.try_run(&["dev", "down"]);
    }
}

/// Returns whether every shard is owned by a node with a valid lease.
pub(crate) fn all_shards_owned(status: &Value) -> bool {
    !status["master"].is_null() && status["shards"]["owned"].as_u64() == status["shards"]["total"].as_u64()
}

/// Returns a node's entry in the cluster status.
pub(crate) fn node<'a>(status: &'a Value, name: &str) -> &'a Value {
    status["nodes"].as_array().unwrap().iter().find(|n| n["name"] == name).unwrap()
}
