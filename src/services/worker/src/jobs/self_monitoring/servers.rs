//! The rows of `tserver`: each node's data server and network server. Performs no I/O.

use super::status::{ClusterStatus, Node};
use elpis_node_api::Role;
use elpis_store::{ServerKind, ServerRow};

pub(super) fn rows(status: &ClusterStatus, now: i64) -> Vec<ServerRow> {
    let of_node = |node| [ServerKind::Data, ServerKind::Network].map(|kind| row(status, node, kind, now));
    status.nodes.iter().flat_map(of_node).collect()
}

fn row(status: &ClusterStatus, node: &Node, kind: ServerKind, now: i64) -> ServerRow {
    // The data server's queue is the spool, which the Tentacle server measures.
    let (role, queue) = match kind {
        ServerKind::Data => (Role::DataServer, Role::TentacleServer),
        ServerKind::Network => (Role::NetworkServer, Role::NetworkServer),
    };
    let health = |role| node.health(role).filter(|_| node.is_online());
    let is_up = health(role).is_some_and(|health| health.error.is_empty())
        && node.services.get(role.as_str()).is_some_and(|state| state == "up");
    let is_stopped = node.drained || (node.is_online() && !node.runs(role));
    let queue = health(queue).map(|health| health.metrics).unwrap_or_default();
    let saturate = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
    let host = node.address.rsplit_once(':').map_or(node.address.as_str(), |(host, _)| host);
    ServerRow {
        name: node.name.clone(),
        kind,
        address: host.trim_matches(['[', ']']).to_owned(),
        status: match () {
            () if is_stopped => 0,
            () if is_up => 1,
            () => -1,
        },
        started: health(role).map_or(0, |health| now - health.uptime_s),
        keepalive: if is_up { now } else { 0 },
        version: node.version.clone(),
        threads: health(role).and_then(|health| health.metrics.threads).unwrap_or(0),
        queued: saturate(queue.queued.unwrap_or(0)),
        lag_s: saturate(queue.lag_ms.unwrap_or(0) / 1000),
        is_master: status.master.as_ref() == Some(&node.name),
    }
}
