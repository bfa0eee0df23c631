//! Connections of the jobs that deliver readings to the data servers.

use elpis_monitor::Shard;
use elpis_node_api::{ClusterMap, NodeClient, NodeId};
use elpis_source_api::{DataServerClient, Route};

/// Returns the node whose data server evaluates an agent.
pub(super) fn owner(map: &ClusterMap, agent: &str) -> NodeId {
    map.shards.get(usize::from(Shard::of_agent(agent).number())).map_or(0, |shard| shard.node)
}

/// Opens a connection to a node's data server. `source` identifies the job in its log.
pub(super) fn connect(link: &NodeClient, node: NodeId, source: &'static str) -> DataServerClient {
    let me = link.welcome();
    DataServerClient::open(Route::between(me.node, node, link.socket()), source, &me.name)
}
