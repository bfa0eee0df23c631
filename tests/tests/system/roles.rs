//! Nodes with different roles: one processes agent reports, one runs checks, and a third can take over from
//! either.

use crate::support::dev;
use dev::{Dev, all_owned, node};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);
const CHECKS: u64 = 20;
const STATUS: [&str; 2] = ["cluster", "status"];
const ALL: u64 = 4_096;

/// Returns, for each node, the number of shards that it owns and the number whose checks it runs.
fn work(status: &Value) -> [(u64, u64); 3] {
    ["n1", "n2", "n3"].map(|name| {
        let line = node(status, name);
        (line["shards"].as_u64().unwrap(), line["probes"].as_u64().unwrap())
    })
}

/// Returns the number of check runs per node, from the run history.
fn runs(dev: &Dev) -> BTreeMap<String, u64> {
    let said = dev.json(&["ledger", "check", "--to", "0s"]);
    assert_eq!(said["recorded_twice"], 0, "{said}");
    serde_json::from_value(said["by_node"].clone()).unwrap()
}

/// Asserts that from now on only this node runs checks.
fn only(dev: &Dev, name: &str) {
    let more = || {
        let before = runs(dev);
        let enough = before.get(name).unwrap_or(&0) + CHECKS;
        dev.wait("the node runs checks", SOON, || runs(dev).get(name) >= Some(&enough));
        before
    };
    // After this wait, results that other nodes had in flight are stored.
    more();
    let others = |runs: BTreeMap<String, u64>| -> BTreeMap<String, u64> {
        runs.into_iter().filter(|(node, _)| node != name).collect()
    };
    assert_eq!(others(more()), others(runs(dev)));
}

/// Sends a report to this node, and returns the name of the node that evaluated it.
fn send(dev: &Dev, number: u8, agent: &str) -> String {
    let file = dev.dir().join(format!("{agent}.1.data"));
    let module = "<module><name>load</name><type>generic_data</type><data>7</data></module>";
    std::fs::write(&file, format!("<agent_data agent_name='{agent}'>{module}</agent_data>")).unwrap();
    let server = dev.env(&format!("ELPIS_TENTACLE_{number}"));
    dev.run(&["tentacle-client", "send", "--server", &server, &file.display().to_string()]);
    let list = ["module", "list", "--agent", agent];
    dev.until("the sample is evaluated", SOON, &list, |said| said[0]["value"] == "7.00000");
    dev.json(&list)[0]["running_by"].as_str().unwrap().to_owned()
}

#[test]
fn one_node_takes_files_another_runs_checks_and_a_third_stands_in() {
    let dev = Dev::up(&[]);
    let port = dev.env("ELPIS_SINK").rsplit_once(':').unwrap().1.to_owned();
    for number in 1..=CHECKS {
        dev.run(&["check", "add", &format!("tcp 127.1.0.{number}:{port}"), "--interval", "2"]);
    }
    for (name, roles) in [("n1", "data-server,console"), ("n2", "network-server"), ("n3", "console")] {
        dev.run(&["cluster", "roles", name, roles]);
    }
    let (done, said) = dev.command(&["cluster", "roles", "n1", "console"]);
    assert!(!done && said.contains("nobody would take agents' files"), "{said}");
    dev.until("the work is split", SOON, &STATUS, |status| work(status) == [(ALL, 0), (0, ALL), (0, 0)]);
    only(&dev, "n2");
    assert_eq!(send(&dev, 2, "web-1"), "n1");

    // The third node gets both roles, and takes over completely when one of the others dies.
    dev.run(&["cluster", "roles", "n3", "all"]);
    dev.until("the third node shares the work", SOON, &STATUS, |status| {
        let [one, two, three] = work(status);
        one.1 == 0 && two.0 == 0 && three.0 > 0 && three.1 >= three.0 && all_owned(status)
    });
    dev.run(&["dev", "kill", "n2"]);
    dev.until("the third node runs all checks", SOON, &STATUS, |status| work(status)[2].1 == ALL);
    only(&dev, "n3");
    dev.run(&["dev", "start", "n2"]);
    dev.until("n2 runs checks again", SOON, &STATUS, |status| work(status)[1].1 > 0);
    dev.run(&["dev", "kill", "n1"]);
    dev.until("the third node owns all shards", SOON, &STATUS, |status| work(status)[2].0 == ALL);
    assert_eq!(send(&dev, 2, "web-2"), "n3");
    runs(&dev);
}
