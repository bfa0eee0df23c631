//! Connections of the jobs that deliver readings to the data servers.

use elpis_monitor::Shard;
use elpis_node_api::{ClusterMap, NodeClient, NodeId};
use elpis_source_api::{DataServerClient, Route, data_server_socket_path, relay_socket_path};

/// Returns the node whose data server evaluates an agent.
pub(super) fn owner(map: &ClusterMap, agent: &str) -> NodeId {
    map.shards.get(usize::from(Shard::of_agent(agent).number())).map_or(0, |shard| shard.node)
}

/// Opens a connection to a node's data server. `source` identifies the job in its log.
pub(super) fn connect(link: &NodeClient, node: NodeId, source: &'static str) -> DataServerClient {
    let (me, socket) = (link.welcome(), link.socket());
    let route = match node == me.node {
        true => Route::Local(data_server_socket_path(socket)),
        false => Route::Relay(relay_socket_path(socket), node),
    };
    DataServerClient::open(route, source, &me.name)
}
