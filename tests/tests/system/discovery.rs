//! From a network range to monitored hosts and a service, in a cluster whose services have their own database accounts.

use crate::support::dev::DevCluster;
use crate::support::root;
use elpis_test_devices::{Recording, SnmpAgent};
use serde_json::{Value, json};
use std::net::{TcpListener, UdpSocket};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(90);
const SERVER: &str = "127.0.77.1";
const SWITCH: &str = "127.0.77.2";
const RESULTS: [&str; 3] = ["discovery", "results", "office"];
/// Its checks run every second, so that the service's member changes quickly.
const TEMPLATE: &str = "name: Shop\nvariables: [{name: port, type: number}]\n\
    checks: [{name: Shop port, check: 'tcp {{address}}:{{port}}', interval: 1s}]\n";

fn rows(list: &Value) -> &[Value] {
    list.as_array().unwrap()
}

fn write_file(dev: &DevCluster, name: &str, content: &str) -> String {
    let file = dev.dir().join(name);
    std::fs::write(&file, content).unwrap();
    file.display().to_string()
}

fn start_switch() -> SnmpAgent {
    let path = root().join("src/integrations/discovery/tests/recordings/switch-cisco-c3750.snmprec");
    let recording = std::fs::read_to_string(path).unwrap() + "\n1.3.6.1.2.1.1.5.0|4|core-1";
    SnmpAgent::serve(UdpSocket::bind((SWITCH, 0)).unwrap(), "office-ro", Recording::parse(&recording))
}

/// Waits until a module whose name ends with `suffix` has this status, and returns the elapsed time.
fn wait_for_status(dev: &DevCluster, agent: &str, suffix: &str, status: &str) -> Duration {
    dev.wait_for_json(&format!("{agent}/{suffix} is {status}"), TIMEOUT, &["module", "list"], |modules| {
        rows(modules).iter().any(|module| {
            module["agent"] == agent
                && module["name"].as_str().unwrap().ends_with(suffix)
                && module["status"] == status
        })
    })
}

#[test]
fn discovered_hosts_are_monitored_and_a_service_follows_them() {
    let dev = DevCluster::managed(&["--nodes", "1"]);
    let (listener, switch) = (TcpListener::bind((SERVER, 0)).unwrap(), start_switch());
    let port = listener.local_addr().unwrap().port();
    let community = write_file(&dev, "community", "office-ro");
    dev.run(&["credential", "add", "office", "--targets", SWITCH, "--secret-file", &community]);
    let add = format!(
        "discovery add office --network {SERVER},{SWITCH} --ports {port} --snmp-credentials office --snmp-port {}",
        switch.address.port()
    );
    dev.run(&add.split(' ').collect::<Vec<_>>());
    dev.run(&["discovery", "run", "office", "--wait"]);
    let summary =
        |field: &str| Value::from_iter(rows(&dev.json(&RESULTS)).iter().map(|row| row[field].clone()));
    assert_eq!(summary("address"), json!([SERVER, SWITCH]));
    assert_eq!(summary("ports"), json!([[port], []]));

    dev.run(&["discovery", "accept", "office", "--all"]);
    wait_for_status(&dev, SERVER, "Ping", "normal");
    wait_for_status(&dev, SERVER, &format!("Port {port}"), "normal");
    wait_for_status(&dev, "core-1", "Uptime", "normal");
    wait_for_status(&dev, "core-1", " status", "normal");
    dev.run(&["discovery", "run", "office", "--wait"]);
    assert_eq!(summary("state"), json!(["accepted", "accepted"]));

    // Adding a discovered host again creates neither an agent nor a policy.
    let count = || ["agent", "policy"].map(|noun| rows(&dev.json(&[noun, "list"])).len());
    let (before, target) = (count(), switch.address.to_string());
    let found = dev.run(&["discovery", "probe", &target, "--community-file", &community]);
    assert!(found.contains("core-1") && found.contains("Uptime"), "{found}");
    dev.run(&["discovery", "monitor", &target, "--snmp-credential", "office"]);
    dev.run(&["discovery", "monitor", SERVER, "--ports", &port.to_string()]);
    assert_eq!(count(), before);
    dev.run(&["template", "from-agent", SERVER, "Ports", "--modules", "Port *"]);
    dev.run(&["template", "apply", "Ports", SERVER]);
    assert_eq!(dev.json(&["policy", "show", "Ports"])["agents"][0]["name"], SERVER);

    dev.run(&["template", "add", &write_file(&dev, "shop.yaml", TEMPLATE)]);
    dev.run(&[
        "policy",
        "add",
        "Shops",
        "--template",
        "Shop",
        "--agent",
        SERVER,
        "--var",
        &format!("port={port}"),
    ]);
    wait_for_status(&dev, SERVER, "Shop port", "normal");
    let member = format!("{SERVER}/Shop port");
    dev.run(&["service", "add", "Checkout", "--agent", "core-1", "--member", &member]);
    wait_for_status(&dev, "core-1", "Checkout", "normal");

    drop(listener);
    wait_for_status(&dev, SERVER, "Shop port", "critical");
    let delay = wait_for_status(&dev, "core-1", "Checkout", "critical");
    println!("the service followed its member after {delay:?}");
    let details = dev.run(&["service", "show", "Checkout"]);
    assert!(details.contains("Shop port"), "{details}");
}
