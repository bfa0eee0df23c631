//! `elpis-agent` reporting to a real cluster. The scenarios share one cluster, because starting it takes longer
//! than they do.

use crate::support::dev::{DevCluster, program};
use serde_json::Value;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The agents are 17 hours behind the cluster. The opposite would hide a misread time, because the server replaces
/// times in the future with its own. These POSIX zones need no time zone database.
const CLUSTER_ZONE: &str = "JST-9";
const AGENT_ZONE: &str = "PST8";

/// The example module of Pandora FMS 1.2. Do not reformat it: the blank lines are part of the test.
const PANDORA_MODULE: &str = "\
module_begin

module_name disk_root_free

module_type generic_data

module_interval 2

module_exec df -kh / | tail -1 | awk '{ print 100-$5 }'

module_max 100

module_min 0

module_description Free disk Percentage of root partition

module_end
";

#[test]
fn agent_reports_to_a_cluster() {
    let dev = DevCluster::empty();
    let up = Command::new(program())
        .args(["dev", "up", "--detach", "--one-database", "--nodes", "1", "--agent", "--dir"])
        .arg(dev.dir())
        .envs(elpis_test_devices::dev_cluster_ports())
        .env("TZ", CLUSTER_ZONE)
        .output()
        .unwrap();
    assert!(up.status.success(), "{up:?}");
    let server = dev.env("ELPIS_TENTACLE_1");

    dev_cluster_agent_reports_default_modules(&dev);
    pandora_module_arrives_from_another_time_zone(&dev, &server);
    fails_over_when_first_server_is_down(&dev, &server);
    buffered_reports_keep_their_times(&dev, &server);
    dev_cluster_agent_stops_with_the_cluster(&dev);
}

#[test]
fn dev_up_reports_a_missing_agent_program() {
    // A hard link must be on the same file system. A symbolic link would lead back to the real directory.
    let programs = tempfile::tempdir_in(program().parent().unwrap()).unwrap();
    let elpis = programs.path().join("elpis");
    fs::hard_link(program(), &elpis).unwrap();
    let dev = DevCluster::empty();
    let up = Command::new(elpis)
        .args(["dev", "up", "--detach", "--agent", "--dir"])
        .arg(dev.dir())
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&up.stderr);
    assert!(!up.status.success() && error.contains("elpis-agent does not exist"), "{up:?}");
    assert_eq!(fs::read_dir(dev.dir()).unwrap().count(), 0, "nothing may be started");
}

fn dev_cluster_agent_reports_default_modules(dev: &DevCluster) {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let list = ["module", "list", "--agent", host.trim()];
    dev.wait_for_json("the default modules have values", TIMEOUT, &list, |modules| {
        ["cpu", "memory", "disk", "load", "uptime", "i/o wait"].iter().all(|word| {
            modules.as_array().unwrap().iter().any(|module| {
                module["name"].as_str().unwrap().to_lowercase().contains(word) && number(module).is_some()
            })
        })
    });
    assert!(dev.json(&list).to_string().contains("Top processes by memory"));
    for module in dev.json(&list).as_array().unwrap() {
        assert_eq!(module["remark"], "", "{module}");
    }
}

fn pandora_module_arrives_from_another_time_zone(dev: &DevCluster, server: &str) {
    let agent = Agent::new(dev, "pandora-example", &format!("server_ip {server}\n{PANDORA_MODULE}"));
    let started = now();
    agent.run_once();
    let finished = now();
    let module = agent.wait_for_module(dev, "disk_root_free");

    let df = Command::new("df").args(["--output=pcent", "/"]).output().unwrap().stdout;
    let used: f64 =
        String::from_utf8(df).unwrap().trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap();
    // Other processes may write to the disk between the two measurements.
    assert!((number(&module).unwrap() - (100.0 - used)).abs() <= 5.0, "{used} % used, but {module}");
    let samples = history(dev, &module);
    assert!(
        matches!(samples[..], [(time, _)] if (started..=finished).contains(&time)),
        "{started}: {samples:?}"
    );
}

fn fails_over_when_first_server_is_down(dev: &DevCluster, server: &str) {
    // A socket that is bound but not listening refuses connections, and keeps others from taking its port.
    let down = tokio::net::TcpSocket::new_v4().unwrap();
    down.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let servers = format!("server_ip {},{server}\n", down.local_addr().unwrap());
    let agent = Agent::new(dev, "failover", &(servers + &exec_module("answer", "echo 42")));
    agent.run_once();
    assert_eq!(number(&agent.wait_for_module(dev, "answer")), Some(42.0));
}

fn buffered_reports_keep_their_times(dev: &DevCluster, server: &str) {
    // Each run reports the current time as its value, and also records it in a file.
    let module = exec_module("clock", &format!("date +%s | tee -a '{}'", dev.dir().join("runs").display()));
    let runs = || dev.read("runs").lines().map(|line| line.parse().unwrap()).collect::<Vec<u64>>();
    let agent = Agent::new(dev, "outage", &format!("server_ip {server}\ninterval 2\n{module}"));

    dev.run(&["dev", "stop", "n1"]);
    let started = now();
    let _running = agent.start(&[]);
    dev.wait_until("the agent runs five times during the outage", TIMEOUT, || runs().len() >= 5);
    let during_outage = runs();
    dev.run(&["dev", "start", "n1"]);

    let module = agent.wait_for_module(dev, "clock");
    let arguments = ["module", "history", &module["id"].to_string(), "--limit", "1000"];
    dev.wait_for_json("all buffered values arrive", TIMEOUT, &arguments, |stored| {
        during_outage.iter().all(|run| samples(stored).iter().any(|(_, value)| value == run))
    });
    let stored = history(dev, &module);
    let values: Vec<u64> = stored.iter().map(|(_, value)| *value).collect();
    assert!(values.starts_with(&during_outage), "ran at {during_outage:?}, stored {stored:?}");
    // However slow the machine is, a report is created between the previous run and the next one.
    let bounds = [&[started], &during_outage[..]].concat();
    for ((time, _), neighbors) in stored.iter().zip(bounds.windows(3)) {
        assert!((neighbors[0]..=neighbors[2]).contains(time), "ran at {during_outage:?}, stored {stored:?}");
    }
}

fn dev_cluster_agent_stops_with_the_cluster(dev: &DevCluster) {
    assert_eq!(dev.json(&["dev", "status"])["agent"], "up");
    let pid: u32 = dev.read("agent.pid").parse().unwrap();
    dev.run(&["dev", "down"]);
    assert!(!Path::new(&format!("/proc/{pid}")).exists(), "{}", dev.read("agent.log"));
}

/// An agent with its own configuration, state and log.
struct Agent {
    name: &'static str,
    dir: PathBuf,
}

/// A running agent. It is killed when the test ends, even after a panic.
struct RunningAgent {
    child: Child,
    log: PathBuf,
}

impl Agent {
    fn new(dev: &DevCluster, name: &'static str, configuration: &str) -> Agent {
        let dir = dev.dir().join(name);
        fs::create_dir_all(dir.join("state")).unwrap();
        let mut file =
            File::options().write(true).create_new(true).mode(0o600).open(dir.join("agent.conf")).unwrap();
        write!(file, "agent_name {name}\n{configuration}").unwrap();
        Agent { name, dir }
    }

    fn start(&self, options: &[&str]) -> RunningAgent {
        let log = self.dir.join("agent.log");
        let child = Command::new(program().with_file_name("elpis-agent"))
            .args(["run", "--config"])
            .arg(self.dir.join("agent.conf"))
            .arg("--state-dir")
            .arg(self.dir.join("state"))
            .args(options)
            .env("TZ", AGENT_ZONE)
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        RunningAgent { child, log }
    }

    fn run_once(&self) {
        let mut running = self.start(&["--once"]);
        let status = running.child.wait().unwrap();
        assert!(status.success(), "agent {}: {status}", self.name);
    }

    /// Waits until the API shows a value for the module, and returns the module.
    fn wait_for_module(&self, dev: &DevCluster, name: &str) -> Value {
        let list = ["module", "list", "--agent", self.name];
        let find = |modules: &Value| {
            modules
                .as_array()?
                .iter()
                .find(|module| module["name"] == name && number(module).is_some())
                .cloned()
        };
        dev.wait_for_json(&format!("{name} has a value"), TIMEOUT, &list, |modules| find(modules).is_some());
        find(&dev.json(&list)).unwrap()
    }
}

impl Drop for RunningAgent {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        // The test runner shows this only if the test fails.
        eprintln!("{}:\n{}", self.log.display(), fs::read_to_string(&self.log).unwrap_or_default());
    }
}

fn exec_module(name: &str, command: &str) -> String {
    format!("module_begin\nmodule_name {name}\nmodule_type generic_data\nmodule_exec {command}\nmodule_end\n")
}

fn number(module: &Value) -> Option<f64> {
    module["value"].as_str()?.parse().ok()
}

/// Returns the time and value of a module's stored samples, oldest first.
fn history(dev: &DevCluster, module: &Value) -> Vec<(u64, u64)> {
    samples(&dev.json(&["module", "history", &module["id"].to_string(), "--limit", "1000"]))
}

fn samples(history: &Value) -> Vec<(u64, u64)> {
    let sample = |row: &Value| (row["timestamp"].as_u64().unwrap(), row["value"].as_f64().unwrap() as u64);
    history.as_array().unwrap().iter().rev().map(sample).collect()
}

#[allow(clippy::disallowed_methods)] // the agent uses this machine's clock, not cluster time
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}
