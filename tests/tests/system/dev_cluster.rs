//! End-to-end test on a cluster of real processes. Three nodes start and run checks. The master is killed,
//! its shards are reassigned and results continue. It returns, and then the whole cluster is restarted. No
//! run is recorded twice, and nothing is left behind.

use crate::support::dev;
use dev::{Dev, all_owned, node};
use elpis_monitor::self_monitoring::AGENT_NAME;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const CHECKS: u64 = 30;

/// Returns the command lines of the processes that mention the directory.
fn processes_of(folder: &Path) -> Vec<String> {
    let folder = folder.to_string_lossy().into_owned();
    let lines = std::fs::read_dir("/proc").unwrap().filter_map(|entry| {
        let line = std::fs::read(entry.ok()?.path().join("cmdline")).ok()?;
        Some(String::from_utf8_lossy(&line).replace('\0', " "))
    });
    lines.filter(|line| line.contains(&folder)).collect()
}

fn recorded(ledger: &Value) -> u64 {
    ledger["recorded"].as_u64().unwrap_or(0)
}

/// Removes the database role from the primary's node, which hands over and stops its server, and then
/// restores the role.
fn a_node_does_without_a_copy(dev: &Dev) {
    let limit = Duration::from_secs(60);
    let copy = |status: &Value, name: &str| node(status, name)["database"]["main"].clone();
    let whole = |status: &Value| {
        let whole = |name: &&str| ["primary", "replica"].iter().any(|word| copy(status, name) == *word);
        ["n1", "n2", "n3"].iter().all(whole)
    };
    dev.until("every node is a primary or a replica", limit, &["cluster", "status"], whole);
    let status = dev.json(&["cluster", "status"]);
    let led = status["database"]["primary"].as_str().unwrap().to_owned();
    dev.run(&["cluster", "roles", &led, "no-database"]);
    dev.until(
        "another node is the primary and the old server has stopped",
        limit,
        &["cluster", "status"],
        |status| {
            let folder = format!("/{led}/");
            let server = |line: &String| line.contains("mariadbd") && line.contains(&folder);
            status["database"]["primary"] != led.as_str()
                && copy(status, &led) == "none"
                && !processes_of(dev.dir()).iter().any(server)
        },
    );
    let other = ["n1", "n2", "n3"].into_iter().find(|name| *name != led).unwrap();
    let (done, said) = dev.command(&["cluster", "roles", other, "no-database"]);
    assert!(!done && said.contains("fewer than two other nodes"), "{said}");
    dev.run(&["cluster", "roles", &led, "all"]);
    dev.until("the node is a replica again", limit, &["cluster", "status"], whole);
}

#[test]
fn the_master_dies_and_the_checks_go_on() {
    let dev = Dev::managed(&[]);
    let status = dev.json(&["cluster", "status"]);
    assert!(all_owned(&status), "{status}");
    assert_eq!(status["nodes"].as_array().unwrap().len(), 3, "{status}");

    let elsewhere = [
        "cluster",
        "database",
        "--on",
        "n1",
        "--database-url",
        "mysql://nowhere/x",
        "--password-file",
        "/dev/null",
    ];
    let (named, said) = dev.command(&elsewhere);
    assert!(!named && said.contains("run the database themselves"), "{said}");
    for (node, why) in [("n9", "there is no node n9"), ("n1", "is the primary already")] {
        let (moved, said) = dev.command(&["database", "switchover", node]);
        assert!(!moved && said.contains(why), "{said}");
    }

    let env = dev.run(&["dev", "env"]);
    let port = env.lines().find_map(|line| line.strip_prefix("ELPIS_SINK=127.0.0.1:")).unwrap().to_owned();
    for number in 0..CHECKS {
        let target = format!("127.1.0.{}", number + 1);
        let added = dev.json(&["check", "add", &format!("tcp {target}:{port}"), "--interval", "2"]);
        assert_eq!(added["agent"], target.as_str(), "{added}");
    }
    let agents = dev.json(&["agent", "list"]);
    let agents = agents.as_array().unwrap().iter().filter(|agent| agent["name"] != AGENT_NAME);
    assert_eq!(agents.count() as u64, CHECKS);
    // Without `--to`, the run history omits the last 30 s.
    let ledger = ["ledger", "check", "--to", "0s"];
    dev.until("every check has run", Duration::from_secs(30), &ledger, |l| recorded(l) >= CHECKS);

    let master = dev.json(&["cluster", "status"])["master"].as_str().unwrap().to_owned();
    dev.run(&["dev", "kill", &master]);
    let took =
        dev.until("every shard has an owner", Duration::from_secs(10), &["cluster", "status"], |status| {
            all_owned(status) && status["master"] != master.as_str() && node(status, &master)["shards"] == 0
        });
    println!("{master} (master) killed: every shard owned after {took:?}");
    let down = format!("{master} is down: others do its work");
    let events = ["event", "list", "--kind", "cluster"];
    let took = dev.until("an event reports the failure", Duration::from_secs(15), &events, |events| {
        events.as_array().unwrap().iter().any(|event| event["event"] == down.as_str())
    });
    println!("failure event after another {took:?}");
    let before = recorded(&dev.json(&ledger));
    dev.until("results continue", Duration::from_secs(20), &ledger, |l| recorded(l) >= before + 2 * CHECKS);

    dev.run(&["dev", "start", &master]);
    dev.until("the node is back", Duration::from_secs(20), &["cluster", "status"], |status| {
        all_owned(status) && node(status, &master)["lease_ms_left"].as_i64().is_some_and(|left| left > 0)
    });
    let report = dev.json(&ledger);
    assert_eq!(report["recorded_twice"], 0, "{report}");

    a_node_does_without_a_copy(&dev);
    let before = recorded(&dev.json(&ledger));
    dev.until("results continue", Duration::from_secs(20), &ledger, |l| recorded(l) >= before + CHECKS);

    dev.run(&["dev", "down"]);
    assert_eq!(processes_of(dev.dir()), Vec::<String>::new());
    dev.run(&["dev", "up", "--detach"]);
    let status = dev.json(&["cluster", "status"]);
    assert!(all_owned(&status), "{status}");
    dev.run(&["dev", "remove"]);
    assert_eq!(processes_of(dev.dir()), Vec::<String>::new());
    assert!(!dev.dir().exists());
}
