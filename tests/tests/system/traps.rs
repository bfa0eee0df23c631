//! Traps on a cluster of real processes: from `snmptrap` to a problem, and through the loss of a node.

use crate::support::dev::DevCluster;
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

fn send(dev: &DevCluster, program: &str, options: &str, server: &str, oid: &str) -> bool {
    let arguments = format!("-v2c -c public {options} {server} 42 {oid} 1.3.6.1.2.1.2.2.1.1.3 i 3");
    net_snmp(program, &arguments, dev.dir()).output().unwrap().status.success()
}

/// A device whose link is down, and which can retransmit its inform, as it would after a move of the virtual IP.
pub(crate) struct Device<'a> {
    dev: &'a DevCluster,
    socket: UdpSocket,
    inform: Vec<u8>,
}

impl Device<'_> {
    /// Adds a trap rule, and raises its problem through the trap server of `node`.
    pub(crate) fn raise_problem<'a>(dev: &'a DevCluster, node: &str) -> Device<'a> {
        dev.run(&["trap", "rule", "set", "Link", "--oid", "linkDown", "--clear-oid", "linkUp"]);
        let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 1000]);
        assert!(!send(dev, "snmpinform", "-r0 -t0.1", &socket.local_addr().unwrap().to_string(), LINK_DOWN));
        socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        let length = socket.recv(&mut buffer).unwrap();
        let device = Device { dev, socket, inform: buffer[..length].to_vec() };
        device.deliver_inform(node);
        assert_eq!(dev.json(&TRAPS)[0]["source"], "127.0.0.1");
        dev.wait_for_json("the trap raises a problem", TIMEOUT, &PROBLEMS, has_trap_problem);
        device
    }

    fn deliver_inform(&self, node: &str) {
        let server = self.dev.address("TRAP", node);
        self.dev.wait_until("the inform is acknowledged", TIMEOUT, || {
            self.socket.send_to(&self.inform, &server).unwrap();
            self.socket.recv_from(&mut [0; 1000]).is_ok_and(|(_, from)| from.to_string() == server)
        });
    }

    /// Asserts that a retransmission to one node is not stored again, and that a trap to another resolves the problem.
    pub(crate) fn assert_continues_on(&self, [first, second]: [&str; 2]) {
        self.deliver_inform(first);
        assert!(send(self.dev, "snmptrap", "", &self.dev.address("TRAP", second), LINK_UP));
        self.dev.wait_for_json("the next trap resolves it", TIMEOUT, &PROBLEMS, |problems| {
            !has_trap_problem(problems)
        });
        let traps = self.dev.json(&TRAPS);
        let oids: Vec<&Value> = traps.as_array().unwrap().iter().map(|trap| &trap["oid"]).collect();
        assert_eq!(oids, [LINK_UP, LINK_DOWN], "{traps}");
    }
}
