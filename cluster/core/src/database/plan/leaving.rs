//! Chooses a successor for a primary whose node should no longer hold a copy of the database. Pure.

use super::{Report, disk};
use crate::database::disk_space::Room;
use crate::database::group::Group;
use elpis_node_api::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the candidate that should take over. It must be one that keeps its copy.
pub(super) fn heir(
    group: &Group,
    current: &BTreeMap<NodeId, &Report>,
    leaving: &BTreeSet<NodeId>,
    near: impl Fn(u64) -> bool,
) -> Option<NodeId> {
    let heirs = group.heirs();
    let stays = current.iter().filter(|(node, report)| {
        heirs.contains(node) && !leaving.contains(node) && report.local.room < Room::Critical
    });
    disk::ready(stays.map(|(node, report)| (*node, *report)), near)
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::Room::Enough;
    use crate::database::plan::Order;
    use crate::database::plan::test_cluster::World;

    #[test]
    fn a_copy_leaves_the_ack_set_first_and_a_primary_hands_over() {
        let mut world = World::new([Enough; 3]);
        world.leaving = [3].into();
        world.run(2_000, [9, 9, 9]);
        assert_eq!((world.group.members.contains_key(&3), &world.group.ack_set), (false, &[4].into()));
        assert_eq!((world.moves.len(), world.orders.get(&3)), (0, Some(&Order::Kill)));
        // The node gets a copy again, which is verified before the node joins the ack set.
        world.leaving.clear();
        world.run(2_000, [9, 9, 9]);
        assert_eq!(world.group.ack_set, [3, 4].into());

        world.leaving = [2].into();
        world.run(9_000, [9, 9, 9]);
        assert_eq!(world.moves, [], "no back-to-back switchovers");
        world.run(4_000, [9, 9, 9]);
        let (_, to, why) = world.moves[0];
        assert_eq!((world.moves.len(), to, why), (1, 3, "its node is set to hold no database copy"));
        assert!(!world.group.members.contains_key(&2));
    }
}
