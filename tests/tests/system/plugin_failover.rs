//! Uploaded plugins when their node, their run or the plugin server fails.

use crate::support::dev::{DevCluster, all_shards_owned};
use serde_json::Value;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const LIST: [&str; 4] = ["module", "list", "--agent", "mx"];

/// Returns the module with this name, or null.
fn module<'a>(modules: &'a Value, name: &str) -> &'a Value {
    modules.as_array().unwrap().iter().find(|one| one["name"] == name).unwrap_or(&Value::Null)
}

fn has_length(modules: &Value, length: f64) -> bool {
    module(modules, "queue: length")["value"].as_str().and_then(|value| value.parse().ok()) == Some(length)
}

/// A check that runs an uploaded plugin.
pub(crate) struct PluginCheck<'a> {
    dev: &'a DevCluster,
    file: String,
    agent: String,
}

impl PluginCheck<'_> {
    /// Uploads a plugin, and adds its check to new agents until `node` runs one of them.
    pub(crate) fn add<'a>(dev: &'a DevCluster, node: &str) -> PluginCheck<'a> {
        let file = dev.dir().join("check_queue.sh").display().to_string();
        std::fs::write(&file, "#!/bin/sh\r\necho \"WARNING - $1 is long | length=7\"\r\nexit 1\r\n").unwrap();
        dev.run(&["plugin", "add", "queue", "--file", &file, "--nagios"]);
        let agent = (1..=30).map(|number| format!("mx-{number}")).find(|agent| {
            // The interval is so long that the first run must already find the plugin.
            dev.run(&[
                "check",
                "add",
                "plugin queue mail",
                "--agent",
                agent,
                "--name",
                "queue",
                "--interval",
                "3600",
            ]);
            let list = ["module", "list", "--agent", agent];
            dev.wait_for_json("the result and its performance data", TIMEOUT, &list, |all| {
                module(all, "queue")["status"] == "warning" && has_length(all, 7.0)
            });
            module(&dev.json(&list), "queue")["running_by"] == node
        });
        let agent = agent.unwrap_or_else(|| panic!("{node} runs none of the checks"));
        dev.run(&["module", "set", "queue", "--agent", &agent, "--interval", "2"]);
        assert!(dev.run(&["plugin", "show", "queue"]).contains(&format!("queue on {agent}")));
        PluginCheck { dev, file, agent }
    }

    /// Asserts that another node runs the check, and then a new version of the plugin.
    pub(crate) fn assert_fails_over_from(&self, node: &str) {
        let list = ["module", "list", "--agent", &self.agent];
        self.dev.wait_for_json("another node runs the check", TIMEOUT, &list, |all| {
            let check = module(all, "queue");
            check["status"] == "warning" && check["running_by"].as_str().is_some_and(|runner| runner != node)
        });
        std::fs::write(&self.file, "#!/bin/sh\necho 'OK | length=2'\n").unwrap();
        self.dev.run(&["plugin", "set", "queue", "--file", &self.file]);
        self.dev.wait_for_json("the replacement runs", TIMEOUT, &list, |all| {
            module(all, "queue")["status"] == "normal" && has_length(all, 2.0)
        });
    }
}

#[test]
fn a_failed_run_is_unknown_at_once_and_a_failed_plugin_server_is_a_problem() {
    const OWN_MODULES: [&str; 4] = ["module", "list", "--agent", "elpis-self-monitoring"];
    const SERVER: &str = "Node n1: plugin server";
    let dev = DevCluster::up(&["--nodes", "1"]);
    let wait_for_status = |list: &[&str], name: &str, status: &str| {
        dev.wait_for_json(&format!("{name} is {status}"), TIMEOUT, list, |all| {
            module(all, name)["status"] == status
        });
    };
    dev.wait_for_json("all shards have owners", TIMEOUT, &["cluster", "status"], all_shards_owned);
    dev.wait_until("self-monitoring reports", TIMEOUT, || dev.try_run(&OWN_MODULES).1.contains("Node n1"));
    assert!(module(&dev.json(&OWN_MODULES), SERVER).is_null(), "no check needs the plugin server");

    let (file, code) = (dev.dir().join("check.sh").display().to_string(), dev.dir().join("code"));
    std::fs::write(&file, format!("#!/bin/sh\necho no route\nexit $(cat {})\n", code.display())).unwrap();
    std::fs::write(&code, "0").unwrap();
    dev.run(&["plugin", "add", "queue", "--file", &file, "--nagios"]);
    // Missing data alone would make the check unknown only after two hours.
    dev.run(&["check", "add", "plugin queue", "--agent", "mx", "--name", "queue", "--interval", "3600"]);
    wait_for_status(&LIST, "queue", "normal");
    wait_for_status(&OWN_MODULES, SERVER, "normal");
    std::fs::write(&code, "3").unwrap();
    dev.try_run(&["module", "run", &module(&dev.json(&LIST), "queue")["id"].to_string()]);
    wait_for_status(&LIST, "queue", "unknown");

    let (socket, moved) = (dev.dir().join("n1/run/plug.sock"), dev.dir().join("n1/run/moved.sock"));
    std::fs::rename(&socket, &moved).unwrap();
    wait_for_status(&OWN_MODULES, SERVER, "critical");
    std::fs::rename(&moved, &socket).unwrap();
    wait_for_status(&OWN_MODULES, SERVER, "normal");
}
