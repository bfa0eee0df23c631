//! Nodes with different roles: one processes agent reports, one runs checks, and a third can take over from
//! either.

use crate::support::dev;
use dev::{DevCluster, all_shards_owned, node};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_COUNT: u64 = 20;
const STATUS: [&str; 2] = ["cluster", "status"];
const SHARD_COUNT: u64 = 4_096;

/// Returns, for each node, the number of shards that it owns and the number whose checks it runs.
fn shard_counts(status: &Value) -> [(u64, u64); 3] {
    ["n1", "n2", "n3"].map(|name| {
        let line = node(status, name);
        (line["shards"].as_u64().unwrap(), line["probes"].as_u64().unwrap())
    })
}

/// Returns the number of check runs per node, from the run history.
fn runs(dev: &DevCluster) -> BTreeMap<String, u64> {
    let output = dev.json(&["ledger", "check", "--to", "0s"]);
    assert_eq!(output["recorded_twice"], 0, "{output}");
    serde_json::from_value(output["by_node"].clone()).unwrap()
}

/// Asserts that from now on only this node runs checks.
fn assert_sole_prober(dev: &DevCluster, name: &str) {
    let wait_for_more_runs = || {
        let before = runs(dev);
        let enough = before.get(name).unwrap_or(&0) + CHECK_COUNT;
        dev.wait_until("the node runs checks", TIMEOUT, || runs(dev).get(name) >= Some(&enough));
        before
    };
    // After this wait, results that other nodes had in flight are stored.
    wait_for_more_runs();
    let others = |runs: BTreeMap<String, u64>| -> BTreeMap<String, u64> {
        runs.into_iter().filter(|(node, _)| node != name).collect()
    };
    assert_eq!(others(wait_for_more_runs()), others(runs(dev)));
}

/// Sends a report to this node, and returns the name of the node that evaluated it.
fn send_report(dev: &DevCluster, number: u8, agent: &str) -> String {
    let file = dev.dir().join(format!("{agent}.1.data"));
    let module = "<module><name>load</name><type>generic_data</type><data>7</data></module>";
    std::fs::write(&file, format!("<agent_data agent_name='{agent}'>{module}</agent_data>")).unwrap();
    let server = dev.env(&format!("ELPIS_TENTACLE_{number}"));
    dev.run(&["tentacle-client", "send", "--server", &server, &file.display().to_string()]);
    let list = ["module", "list", "--agent", agent];
    dev.wait_for_json("the sample is evaluated", TIMEOUT, &list, |output| output[0]["value"] == "7.00000");
    dev.json(&list)[0]["running_by"].as_str().unwrap().to_owned()
}

#[test]
fn roles_split_the_work_and_fail_over() {
    let dev = DevCluster::up(&[]);
    let port = dev.env("ELPIS_SINK").rsplit_once(':').unwrap().1.to_owned();
    for number in 1..=CHECK_COUNT {
        dev.run(&["check", "add", &format!("tcp 127.1.0.{number}:{port}"), "--interval", "2"]);
    }
    for (name, roles) in [("n1", "data-server,console"), ("n2", "network-server"), ("n3", "console")] {
        dev.run(&["cluster", "roles", name, roles]);
    }
    let (success, output) = dev.try_run(&["cluster", "roles", "n1", "console"]);
    assert!(!success && output.contains("agent reports would not be processed"), "{output}");
    dev.wait_for_json("the work is split", TIMEOUT, &STATUS, |status| {
        shard_counts(status) == [(SHARD_COUNT, 0), (0, SHARD_COUNT), (0, 0)]
    });
    assert_sole_prober(&dev, "n2");
    assert_eq!(send_report(&dev, 2, "web-1"), "n1");

    // The third node gets both roles, and takes over completely when one of the others dies.
    dev.run(&["cluster", "roles", "n3", "all"]);
    dev.wait_for_json("the third node shares the work", TIMEOUT, &STATUS, |status| {
        let [one, two, three] = shard_counts(status);
        one.1 == 0 && two.0 == 0 && three.0 > 0 && three.1 >= three.0 && all_shards_owned(status)
    });
    dev.run(&["dev", "kill", "n2"]);
    dev.wait_for_json("the third node runs all checks", TIMEOUT, &STATUS, |status| {
        shard_counts(status)[2].1 == SHARD_COUNT
    });
    assert_sole_prober(&dev, "n3");
    dev.run(&["dev", "start", "n2"]);
    dev.wait_for_json("n2 runs checks again", TIMEOUT, &STATUS, |status| shard_counts(status)[1].1 > 0);
    dev.run(&["dev", "kill", "n1"]);
    dev.wait_for_json("the third node owns all shards", TIMEOUT, &STATUS, |status| {
        shard_counts(status)[2].0 == SHARD_COUNT
    });
    assert_eq!(send_report(&dev, 2, "web-2"), "n3");
    runs(&dev);
}
