//! Chooses a successor for a primary whose node should no longer hold a copy of the database. Performs no
//! I/O.

use super::{MemberReport, disk};
use crate::database::disk_space::DiskLevel;
use crate::database::group::Group;
use elpis_node_api::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the candidate that should take over. It must be one that keeps its copy.
pub(super) fn successor(
    group: &Group,
    current: &BTreeMap<NodeId, &MemberReport>,
    leaving: &BTreeSet<NodeId>,
    is_caught_up: impl Fn(u64) -> bool,
) -> Option<NodeId> {
    let candidates = group.failover_candidates();
    let staying = current.iter().filter(|(node, report)| {
        candidates.contains(node) && !leaving.contains(node) && report.local.disk_level < DiskLevel::Critical
    });
    disk::best_ready(staying.map(|(node, report)| (*node, *report)), is_caught_up)
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::DiskLevel::Enough;
    use crate::database::plan::SupervisorCommand;
    use crate::database::plan::test_cluster::TestCluster;

    #[test]
    fn leaving_replica_exits_ack_set_and_leaving_primary_hands_over() {
        let mut world = TestCluster::new([Enough; 3]);
        world.leaving = [3].into();
        world.run(2_000, [9, 9, 9]);
        assert_eq!((world.group.members.contains_key(&3), &world.group.ack_set), (false, &[4].into()));
        assert_eq!((world.failovers.len(), world.commands.get(&3)), (0, Some(&SupervisorCommand::Kill)));
        // The node gets a copy again, which is verified before the node joins the ack set.
        world.leaving.clear();
        world.run(2_000, [9, 9, 9]);
        assert_eq!(world.group.ack_set, [3, 4].into());

        world.leaving = [2].into();
        world.run(9_000, [9, 9, 9]);
        assert_eq!(world.failovers, [], "no back-to-back switchovers");
        world.run(4_000, [9, 9, 9]);
        let (_, to, reason) = world.failovers[0];
        assert_eq!((world.failovers.len(), to, reason), (1, 3, "its node is set to hold no database copy"));
        assert!(!world.group.members.contains_key(&2));
    }
}
