//! Queries the nodes' status and waits for conditions on it.

use super::{LOOK, NODES, World, all_owned, name};
use elpis_node_api::Method;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

const QUESTION: Duration = Duration::from_millis(800);

impl World {
    pub(crate) fn ledger(&self, from: i64, to: i64) -> Value {
        let path = format!("/api/v1/ledger?from={from}&to={to}");
        (1..=NODES).find_map(|node| self.api(node, &path).ok()).expect("no node returned the run history")
    }

    /// Sends a GET request to a node's API.
    pub(crate) fn api(&self, node: u8, path: &str) -> Result<Value, String> {
        self.request(&self.socket(node, "api.sock"), Method::GET, path, None)
    }

    pub(super) fn request(
        &self,
        socket: &Path,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, String> {
        let limit = if method == Method::GET { QUESTION } else { Duration::from_secs(30) };
        self.runtime.block_on(async {
            let asked = elpis_node_api::request::<Value>(socket, method, path, body);
            match tokio::time::timeout(limit, asked).await {
                Ok(answer) => answer.map_err(|error| error.to_string()),
                Err(_) => Err("request timed out".to_owned()),
            }
        })
    }

    pub(super) fn ask(
        &self,
        node: u8,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, String> {
        self.request(&self.socket(node, "node.sock"), method, path, body)
    }

    pub(crate) fn status(&self, node: u8) -> Option<Value> {
        self.ask(node, Method::GET, "/v1/status", None).ok()
    }

    /// Returns the status from any node that knows a master.
    pub(crate) fn any_status(&self) -> Option<Value> {
        (1..=NODES).filter_map(|node| self.status(node)).find(|status| !status["master"].is_null())
    }

    /// Returns the master's node number.
    pub(crate) fn master(&self) -> u8 {
        let begin = Instant::now();
        loop {
            let found = self
                .any_status()
                .and_then(|status| (1..=NODES).find(|node| status["master"] == name(*node).as_str()));
            if let Some(node) = found {
                return node;
            }
            assert!(begin.elapsed() < Duration::from_secs(10), "no master{}", self.logs());
            std::thread::sleep(LOOK);
        }
    }

    /// Returns the node with the most shards, other than `excluded`.
    pub(crate) fn busiest_but(&self, not: Option<u8>) -> u8 {
        let status = self.any_status().unwrap();
        let node = (1..=NODES)
            .filter(|node| Some(*node) != not)
            .max_by_key(|node| self.shards(&status, *node))
            .unwrap();
        assert!(self.shards(&status, node) > 0, "{status}");
        node
    }

    /// Returns the number of the node with this cluster id.
    pub(crate) fn numbered(&self, id: u64) -> u8 {
        let status = self.any_status().unwrap();
        let lines = status["nodes"].as_array().unwrap();
        let line = lines.iter().find(|line| line["id"] == id).unwrap();
        (1..=NODES).find(|node| line["name"] == name(*node).as_str()).unwrap()
    }

    pub(crate) fn shards(&self, status: &Value, node: u8) -> u64 {
        let nodes = status["nodes"].as_array().unwrap();
        nodes.iter().find(|line| line["name"] == name(node).as_str()).unwrap()["shards"].as_u64().unwrap()
    }

    /// Returns the number of failovers that moved this node's shards.
    pub(crate) fn reassignments(&self, node: u8) -> usize {
        let status = self.any_status().unwrap();
        let failovers = status["failovers"].as_array().unwrap();
        let of_it = |line: &&Value| line["node"] == name(node).as_str() && line["moved"].as_u64() > Some(0);
        failovers.iter().filter(of_it).count()
    }

    /// Waits until the condition is true, and returns the elapsed time.
    pub(crate) fn until(
        &self,
        what: &str,
        limit: Duration,
        mut good: impl FnMut(&World) -> bool,
    ) -> Duration {
        let begin = Instant::now();
        while !good(self) {
            assert!(
                begin.elapsed() < limit,
                "timed out after {limit:?} waiting for: {what}; status: {:?}{}",
                self.any_status(),
                self.logs()
            );
            std::thread::sleep(LOOK);
        }
        begin.elapsed()
    }

    /// Waits until the other nodes own all shards.
    pub(crate) fn until_lost(&self, node: u8, limit: Duration) -> Duration {
        self.until("the other nodes own every shard", limit, |world| {
            let others = (1..=NODES).filter(|other| *other != node);
            others
                .filter_map(|other| world.status(other))
                .any(|s| all_owned(&s) && world.shards(&s, node) == 0)
        })
    }

    /// Waits until a node is up, is healthy and holds a lease, and every shard has an owner.
    pub(crate) fn until_back(&self, node: u8) {
        self.until("the node is back", Duration::from_secs(40), |world| {
            world.any_status().is_some_and(|status| {
                let lines = status["nodes"].as_array().unwrap();
                let line = lines.iter().find(|line| line["name"] == name(node).as_str());
                all_owned(&status)
                    && line.is_some_and(|line| {
                        let services = line["services"].as_object();
                        line["state"] == "up"
                            && line["lease_ms_left"].as_i64() > Some(0)
                            && services
                                .is_some_and(|all| !all.is_empty() && all.values().all(|one| one == "up"))
                    })
            })
        });
    }
}
