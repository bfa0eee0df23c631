//! Traps on a cluster of real processes: from `snmptrap` to a problem, and through the loss of a node.

use crate::support::dev::{DevCluster, all_shards_owned};
use crate::support::snmptrap::net_snmp;
use serde_json::Value;
use std::net::UdpSocket;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(40);
const TRAPS: [&str; 2] = ["trap", "list"];
const PROBLEMS: [&str; 2] = ["problem", "list"];
const LINK_DOWN: &str = "1.3.6.1.6.3.1.1.5.3";
const LINK_UP: &str = "1.3.6.1.6.3.1.1.5.4";

fn has_trap_problem(problems: &Value) -> bool {
    problems.to_string().contains("Trap: Link")
}

#[test]
fn traps_raise_and_clear_a_problem_and_are_stored_once_when_a_node_is_killed() {
    let dev = DevCluster::up(&[]);
    dev.wait_for_json("all shards have owners", TIMEOUT, &["cluster", "status"], all_shards_owned);
    dev.run(&["trap", "rule", "set", "Link", "--oid", "linkDown", "--clear-oid", "linkUp"]);
    let servers = [1, 2, 3].map(|number| dev.env(&format!("ELPIS_TRAP_{number}")));
    let send = |program: &str, options: &str, server: &str, oid: &str| {
        let arguments = format!("-v2c -c public {options} {server} 42 {oid} 1.3.6.1.2.1.2.2.1.1.3 i 3");
        net_snmp(program, &arguments, dev.dir()).output().unwrap().status.success()
    };

    // Record an inform, to retransmit it later as a device would after a move of the virtual IP.
    let (device, mut buffer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 1000]);
    assert!(!send("snmpinform", "-r0 -t0.1", &device.local_addr().unwrap().to_string(), LINK_DOWN));
    device.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    let length = device.recv(&mut buffer).unwrap();
    let deliver_inform = |server: &str| {
        dev.wait_until("the inform is acknowledged", TIMEOUT, || {
            device.send_to(&buffer[..length], server).unwrap();
            device.recv_from(&mut [0; 1000]).is_ok_and(|(_, from)| from.to_string() == server)
        });
    };
    deliver_inform(&servers[0]);
    assert_eq!(dev.json(&TRAPS)[0]["source"], "127.0.0.1");
    dev.wait_for_json("the trap raises a problem", TIMEOUT, &PROBLEMS, has_trap_problem);

    dev.run(&["dev", "kill", "n1"]);
    deliver_inform(&servers[1]);
    assert!(send("snmptrap", "", &servers[2], LINK_UP));
    dev.wait_for_json("the next trap resolves it", TIMEOUT, &PROBLEMS, |problems| {
        !has_trap_problem(problems)
    });
    let traps = dev.json(&TRAPS);
    let oids: Vec<&Value> = traps.as_array().unwrap().iter().map(|trap| &trap["oid"]).collect();
    assert_eq!(oids, [LINK_UP, LINK_DOWN], "{traps}");
}
