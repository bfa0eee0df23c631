//! Detects a working primary that no other node's database can reach. Pure.

use super::Report;
use crate::database::group::{Group, Mode};
use elpis_node_api::NodeId;
use std::collections::BTreeMap;

/// Returns whether the ack set has at least two members, all healthy and responsive, and none of them can
/// reach the open primary. In that case the primary is the one that is cut off, even though the cluster can
/// reach its node. With a single replica, there is no way to tell which side is cut off.
pub(super) fn is(group: &Group, head: Option<&Report>, current: &BTreeMap<NodeId, &Report>) -> bool {
    let leads = head.is_some_and(|head| head.local.up && head.memory.leading == Some(group.epoch));
    let away = |node: &NodeId| {
        current.get(node).is_some_and(|report| {
            let local = &report.local;
            local.answers && local.sql && !local.broken && !local.connected
        })
    };
    // Only `Sync` mode proves that one of the replicas was connected in this epoch.
    leads && group.mode == Mode::Sync && group.ack_set.len() >= 2 && group.ack_set.iter().all(away)
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::Room::Enough;
    use crate::database::plan::test_cluster::World;

    #[test]
    fn a_primary_that_none_of_two_gets_to_is_replaced() {
        let mut world = World::new([Enough; 3]);
        world.run(20_000, [9, 9, 9]);
        assert_eq!(world.moves, [], "the group is healthy");
        world.connected = [4].into();
        world.run(4_000, [9, 9, 9]);
        assert_eq!(world.moves, [], "one connected replica is enough");
        world.connected.clear();
        let begin = world.now_ms;
        world.run(2_000, [9, 9, 9]);
        assert_eq!(world.moves, [], "the replicas may still reconnect");
        world.run(10_000, [9, 9, 9]);
        // Hung replicas cannot reach the primary either, but that is not the primary's fault.
        let mut hung = World::new([Enough; 3]);
        (hung.connected, hung.answering) = ([].into(), [].into());
        hung.run(9_000, [9, 9, 9]);
        assert_eq!(hung.moves, []);
        let (at, to, why) = world.moves[0];
        assert_eq!((to, why), (3, "no other node can reach its database"));
        assert!((3_000..4_000).contains(&(at - begin)), "{at} after {begin}");
    }
}
