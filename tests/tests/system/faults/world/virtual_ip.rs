//! Virtual IPs, as seen by the nodes' kernels and by another machine on the network.

use super::{NODES, World, space};
use elpis_node_api::Method;
use serde_json::json;
use std::process::Command;

impl World {
    pub(crate) fn set_address(&self, address: &str, keep: bool) -> Result<(), String> {
        let order = json!({ "address": address, "keep": keep });
        self.ask(1, Method::POST, "/v1/cluster/address", Some(&order)).map(drop)
    }

    /// Returns the nodes whose kernel has the address.
    pub(crate) fn holders(&self, address: &str) -> Vec<u8> {
        let has = |node: &u8| {
            let mut ip = Command::new("ip");
            let shown = ip.args(["-n", &space(*node), "-o", "addr", "show", "to", address]).output().unwrap();
            !shown.stdout.is_empty()
        };
        (1..=NODES).filter(has).collect()
    }

    /// Returns whether a Tentacle server accepts connections at the address from another machine on the
    /// network.
    pub(crate) fn answers(&self, address: &str) -> bool {
        let connect = format!("exec 3<>/dev/tcp/{address}/7003");
        let mut asked = Command::new("ip");
        asked.args(["netns", "exec", &space(0), "timeout", "0.3", "bash", "-c", &connect]);
        asked.output().unwrap().status.success()
    }

    /// Drains or undrains a node.
    pub(crate) fn drain(&self, node: u8, drain: bool) {
        let order = if drain { "/v1/node/drain" } else { "/v1/node/undrain" };
        self.ask(node, Method::POST, order, Some(&json!({ "node": super::name(node) }))).unwrap();
    }
}
