//! Detects a working primary that no other node's database can reach. Performs no I/O.

use super::MemberReport;
use crate::database::group::{Group, ReplicationMode};
use elpis_node_api::NodeId;
use std::collections::BTreeMap;

/// Returns whether the ack set has at least two members, all healthy and responsive, and none of them can
/// reach the open primary. In that case the primary is the one that is cut off, even though the cluster can
/// reach its node. With a single replica, there is no way to tell which side is cut off.
pub(super) fn is_isolated(
    group: &Group,
    primary: Option<&MemberReport>,
    current: &BTreeMap<NodeId, &MemberReport>,
) -> bool {
    let is_leading =
        primary.is_some_and(|primary| primary.local.up && primary.memory.leading == Some(group.epoch));
    let is_disconnected = |node: &NodeId| {
        current.get(node).is_some_and(|report| {
            let local = &report.local;
            local.responsive && local.sql && !local.broken && !local.connected
        })
    };
    // Only `Sync` mode proves that one of the replicas was connected in this epoch.
    is_leading
        && group.mode == ReplicationMode::Sync
        && group.ack_set.len() >= 2
        && group.ack_set.iter().all(is_disconnected)
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::DiskLevel::Enough;
    use crate::database::plan::test_cluster::TestCluster;

    #[test]
    fn primary_unreachable_by_both_replicas_is_replaced() {
        let mut world = TestCluster::new([Enough; 3]);
        world.run(20_000, [9, 9, 9]);
        assert_eq!(world.failovers, [], "the group is healthy");
        world.connected = [4].into();
        world.run(4_000, [9, 9, 9]);
        assert_eq!(world.failovers, [], "one connected replica is enough");
        world.connected.clear();
        let begin = world.now_ms;
        world.run(2_000, [9, 9, 9]);
        assert_eq!(world.failovers, [], "the replicas may still reconnect");
        world.run(10_000, [9, 9, 9]);
        // Hung replicas cannot reach the primary either, but that is not the primary's fault.
        let mut hung = TestCluster::new([Enough; 3]);
        (hung.connected, hung.responsive) = ([].into(), [].into());
        hung.run(9_000, [9, 9, 9]);
        assert_eq!(hung.failovers, []);
        let (at, to, reason) = world.failovers[0];
        assert_eq!((to, reason), (3, "no other node can reach its database"));
        assert!((3_000..4_000).contains(&(at - begin)), "{at} after {begin}");
    }
}
