//! A real agent and real pollers update themselves to releases that `iso/packages/sign` has signed.

use super::network::{Link, Poller, Target};
use super::{AGENT_COUNT, TIMEOUT, add_site, wait_for_runners};
use crate::support::dev::{DevCluster, program};
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
const ONLY_STARTS: &str = "[ \"$1\" = --version ] || exit 0";
const WORKS: &str = "exec PROGRAM \"$@\"";
const CRASHES_AFTER_ITS_TRIAL: &str =
    "[ \"$1\" = --version ] || [ \"$ELPIS_UPDATE_STAGE\" = trial ] || exit 101\nexec PROGRAM \"$@\"";

fn packages(dev: &DevCluster) -> PathBuf {
    dev.dir().join("agent-packages")
}

fn run_script(dev: &DevCluster, script: &str, argument: PathBuf, key: &str, version: &str) {
    let mut command = Command::new(format!("../iso/packages/{script}"));
    command.arg(argument).env("ELPIS_SIGNING_KEY", dev.dir().join(key)).env("ELPIS_VERSION", version);
    assert!(command.status().unwrap().success());
}

/// Gives the cluster a release whose programs are this shell script.
fn publish(dev: &DevCluster, version: &str, key: &str, script: &str) {
    for (product, real) in [("agent", program().with_file_name("elpis-agent")), ("poller", program())] {
        let text = format!("#!/bin/sh\n{}\n", script.replace("PROGRAM", real.to_str().unwrap()));
        std::fs::write(packages(dev).join(format!("elpis-{product}-{ARCHITECTURE}.bin")), text).unwrap();
    }
    run_script(dev, "sign", packages(dev), key, version);
}

fn host(hosts: &Value, name: &str) -> Value {
    hosts.as_array().unwrap().iter().find(|host| host["name"] == name).cloned().unwrap_or_default()
}

fn wait_for_hosts(dev: &DevCluster, names: &[&str], (state, version): (&str, &str), problem: &str) {
    dev.wait_for_json(
        &format!("{names:?} are {state} with {problem:?}"),
        TIMEOUT,
        &["agent", "update", "list"],
        |hosts| {
            names.iter().map(|name| host(hosts, name)).all(|host| {
                host["state"] == state
                    && host["version"] == version
                    && host["problem"].as_str().unwrap().contains(problem)
            })
        },
    );
}

/// An enrolled agent, which reports the new lines of its `app.log`. It is killed when this is dropped.
struct Agent {
    command: Command,
    process: Child,
}

impl Agent {
    fn start(dev: &DevCluster, name: &str, group: &str, tokens: &str) -> Agent {
        let directory = dev.dir().join(name);
        std::fs::create_dir(&directory).unwrap();
        let log = directory.join("app.log");
        std::fs::write(&log, "").unwrap();
        let module = format!(
            "module_begin\nmodule_name Log\nmodule_type generic_data_string\nmodule_regexp {}\nmodule_pattern line\nmodule_end",
            log.display()
        );
        std::fs::write(
            directory.join("agent.conf"),
            format!("interval 2\ntemporal_min_size 0\n{tokens}\n{module}\n"),
        )
        .unwrap();
        let server = dev.address("CONSOLE", "n1");
        let token = dev.json(&["agent", "token", "create", "--server", &server, "--group", group]);
        std::fs::write(directory.join("token"), token["token"].as_str().unwrap()).unwrap();
        let agent = |arguments: &[&str]| {
            let mut command = Command::new(program().with_file_name("elpis-agent"));
            command
                .args(arguments)
                .args(["--config", "agent.conf", "--state-dir", "state"])
                .current_dir(&directory);
            command
        };
        let pin = token["pin"].as_str().unwrap();
        let mut enroll =
            agent(&["enroll", "--server", &server, "--pin", pin, "--token-file", "token", "--name", name]);
        assert!(enroll.status().unwrap().success());
        let mut command = agent(&["run"]);
        Agent { process: command.spawn().unwrap(), command }
    }

    fn clone_machine(&self, dev: &DevCluster) -> Agent {
        let directory = dev.dir().join("copy");
        std::fs::create_dir_all(directory.join("state")).unwrap();
        for file in ["agent.conf", "state/enrollment.json"] {
            std::fs::copy(self.command.get_current_dir().unwrap().join(file), directory.join(file)).unwrap();
        }
        let mut command = Command::new(self.command.get_program());
        command.args(self.command.get_args()).current_dir(directory);
        Agent { process: command.spawn().unwrap(), command }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
fn agents_and_pollers_update_themselves_and_roll_back_without_losing_data() {
    let (dev, installed) = (DevCluster::up(&["--nodes", "1"]), env!("CARGO_PKG_VERSION"));
    std::fs::create_dir(packages(&dev)).unwrap();
    dev.run(&["dev", "down"]);
    let dev = dev.start(&["--one-database", "--nodes", "1"]);
    let key = dev.dir().join("update.key");
    run_script(&dev, "signing-key", key.clone(), "release.pem", "");
    let (link, target) = (Link::start(), Target::start());
    let wait_for_warning = |is_open: bool| {
        dev.wait_for_json("the warning changes", TIMEOUT, &["problem", "list"], |problems| {
            problems.to_string().contains("Failed updates") == is_open
        })
    };
    let token = add_site(&dev, "branch");
    for agent in (1..=AGENT_COUNT).map(|number| format!("branch-{number}")) {
        dev.run(&[
            "check",
            "add",
            &target.check(),
            "--site",
            "branch",
            "--agent",
            &agent,
            "--name",
            "branch",
            "--interval",
            "10",
        ]);
    }
    let _pollers = ["first", "second"].map(|name| {
        let mut command = Poller::command(&dev, &link);
        command.arg("--update-key").arg(&key);
        Poller::spawn(&dev, command, &token, name)
    });
    for group in ["Canary", "Later"] {
        dev.run(&["group", "add", group]);
    }
    let allowed = format!("update_key {}", key.display());
    let mut canary = Agent::start(&dev, "canary", "Canary", &allowed);
    let [later, _unwilling] =
        [Agent::start(&dev, "later", "Later", &allowed), Agent::start(&dev, "unwilling", "Canary", "")];
    wait_for_runners(&dev, "branch", &["first", "second"]);
    let (succeeds, output) = dev.try_run(&["agent", "update", "start", "--all"]);
    assert!(!succeeds && output.contains("no signed packages"), "{output}");
    dev.wait_for_json("the agent has begun to follow its log", TIMEOUT, &["agent", "list"], |agents| {
        agents.to_string().contains("canary")
    });
    let (stop_logging, is_stopped) = mpsc::channel::<()>();
    let mut log = File::options().append(true).open(dev.dir().join("canary/app.log")).unwrap();
    let logger = std::thread::spawn(move || {
        let lines = (1..).map(|number| format!("line {number};"));
        let lines = lines.take_while(|_| {
            is_stopped.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout)
        });
        Vec::from_iter(lines.inspect(|line| log.write_all(format!("{line}\n").as_bytes()).unwrap()))
    });
    let began = dev.count("SELECT UNIX_TIMESTAMP()");
    let request = |verb| {
        [["--group", "Canary"], ["--site", "branch"]]
            .map(|[option, name]| dev.json(&["agent", "update", verb, option, name])["hosts"].clone())
    };
    let updated = ["canary", "first", "second"];

    publish(&dev, "90.0.0", "forged.pem", WORKS);
    wait_for_hosts(&dev, &["canary", "later", "first", "second"], ("outdated", installed), "");
    let started = dev.json(&["agent", "update", "start", "--group", "Canary"]);
    assert_eq!(started, json!({ "version": "90.0.0", "hosts": 1, "manual": 1 }));
    wait_for_hosts(&dev, &["canary"], ("failed", installed), "is not signed with the key");
    wait_for_warning(true);

    publish(&dev, "90.0.0", "release.pem", ONLY_STARTS);
    assert_eq!(request("start"), [1, 2]);
    wait_for_hosts(&dev, &updated, ("failed", installed), "rolled back version 90.0.0, which did not report");

    publish(&dev, "90.0.1", "release.pem", WORKS);
    assert_eq!(request("start"), [1, 2]);
    wait_for_hosts(&dev, &updated, ("current", "90.0.1"), "");
    wait_for_hosts(&dev, &["later"], ("outdated", installed), "");
    wait_for_hosts(&dev, &["unwilling"], ("manual", installed), "");
    wait_for_runners(&dev, "branch", &["first", "second"]);
    let runs = dev.json(&["run-history", "check", "--from", &began.to_string(), "--to", "0s"]);
    assert!(runs["missed"] == 0 && runs["recorded_twice"] == 0, "{runs}");

    // The test restarts the agent, as systemd would.
    publish(&dev, "90.0.2", "release.pem", CRASHES_AFTER_ITS_TRIAL);
    dev.run(&["agent", "update", "start", "--group", "Canary"]);
    for _ in 0..3 {
        let process = std::cell::RefCell::new(&mut canary.process);
        dev.wait_until("the update crashes", TIMEOUT, || process.borrow_mut().try_wait().unwrap().is_some());
        canary.process = canary.command.spawn().unwrap();
    }
    wait_for_hosts(
        &dev,
        &["canary"],
        ("failed", "90.0.1"),
        "rolled back version 90.0.2: it has crashed 3 times",
    );
    assert_eq!(request("cancel"), [1, 0]);
    wait_for_warning(false);

    drop(stop_logging);
    let lines = logger.join().unwrap();
    dev.wait_for_json(
        "every line is stored",
        TIMEOUT,
        &["module", "history", "canary/Log", "--limit", "1000"],
        |samples| {
            let stored = samples.to_string();
            lines.iter().all(|line| stored.contains(line))
        },
    );
    let _copy = later.clone_machine(&dev);
    dev.wait_for_json("the copy is reported", TIMEOUT, &["module", "list", "--agent", "later"], |modules| {
        modules.to_string().contains("another machine uses this agent's identity")
    });
    assert_eq!(
        dev.count("SELECT COUNT(*) FROM taudit WHERE operation LIKE 'agent update%' AND refused=0"),
        7
    );
}
