//! The shards for which a node may run checks, and the data servers that own them. Performs no I/O.

use elpis_node_api::{ClusterMap, NodeId, Role};
use std::collections::BTreeMap;

/// A node's part in running the checks of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardRoute {
    /// The node whose data server assigns the checks and evaluates their results.
    pub owner: NodeId,
    /// Whether this node is the shard's prober, which runs all checks that are not pinned.
    pub is_prober: bool,
    /// Whether this node offers to run the checks that are pinned to it.
    pub offers_pinned: bool,
}

/// The route of each shard for which checks may run on this node.
pub type Routes = BTreeMap<u16, ShardRoute>;

/// Returns the routes of `node`. Only the data servers know the pins, so it offers to run pinned checks of every shard.
pub fn routes_of(map: &ClusterMap, node: NodeId) -> Routes {
    let offers_pinned = map.has_role(node, Role::NetworkServer);
    let owned = (0u16..).zip(&map.shards).filter(|(_, owner)| offers_pinned && owner.node != 0);
    let offered = owned.map(|(shard, owner)| (shard, owner.node, false));
    let probed = map.probed(node).into_iter().map(|(shard, owner)| (shard, owner.node, true));
    // Of two routes for one shard, the last one is kept.
    offered
        .chain(probed)
        .map(|(shard, owner, is_prober)| (shard, ShardRoute { owner, is_prober, offers_pinned }))
        .collect()
}

/// Returns the routes of a poller, which offers to run its site's checks in every shard.
pub fn poller_routes(map: &ClusterMap) -> Routes {
    let owned = (0u16..).zip(&map.shards).filter(|(_, owner)| owner.node != 0);
    let route = |owner| ShardRoute { owner, is_prober: false, offers_pinned: true };
    owned.map(|(shard, owner)| (shard, route(owner.node))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::Owner;

    #[test]
    fn offers_pinned_checks_of_all_owned_shards_while_the_role_is_enabled() {
        let shards = [1, 2, 0].map(|node| Owner { node, epoch: 1 }).into();
        let mut map = ClusterMap { shards, ..ClusterMap::default() };
        let route = |owner, is_prober, offers_pinned| ShardRoute { owner, is_prober, offers_pinned };
        assert_eq!(routes_of(&map, 1), [(0, route(1, true, true)), (1, route(2, false, true))].into());
        map.off.insert(1, [Role::NetworkServer].into());
        assert_eq!(routes_of(&map, 1), [(0, route(1, true, false))].into());
    }
}
