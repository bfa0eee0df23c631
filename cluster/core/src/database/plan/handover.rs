//! Planned switchover: before the replicas freeze, the successor receives the primary's remaining
//! transactions. Pure.

use super::Report;
use crate::database::group::Group;
use elpis_node_api::NodeId;
use std::collections::BTreeMap;

/// Returns whether a planned switchover is still waiting for the preferred candidate to receive all of the
/// primary's transactions.
pub(super) fn is_on(group: &Group, current: &BTreeMap<NodeId, &Report>) -> bool {
    let Some(heir) = group.prefer.filter(|heir| group.heirs().contains(heir)) else { return false };
    match (current.get(&group.primary), current.get(&heir)) {
        (Some(head), Some(heir)) => {
            let writes = !head.local.read_only || head.memory.leading.is_some();
            let lacks = heir.local.received() < head.local.binlog_seq;
            head.local.up && heir.local.connected && (writes || lacks)
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::Room::Enough;
    use crate::database::group::Entry;
    use crate::database::plan::test_cluster::World;
    use crate::database::plan::{Order, Planner};

    /// A report of the freeze may still be in flight, so commits acknowledged after resuming would be lost.
    #[test]
    fn nobody_who_may_have_frozen_is_told_to_follow_again() {
        let mut world = World::new([Enough; 3]);
        world.run(1_000, [9, 9, 9]);
        let epoch = world.group.epoch + 1;
        world.group.apply(&Entry::FailoverStart { epoch, prefer: Some(3) }).unwrap();
        let look = |planner: &mut Planner, connected| {
            let reports = [(2, 9), (3, 8), (4, 9)].map(|(node, seq)| {
                let mut report = world.report(node, seq);
                (report.local.up, report.local.connected) = (true, connected);
                (node, report)
            });
            let live = [2, 3, 4].into();
            planner.plan(&world.group, &live, &reports.into(), 2, |_| false, world.now_ms).orders.remove(&3)
        };
        let follow = Order::Follow { primary: 2, acks: true, reach: None, verify: false };
        let freeze = Order::Freeze { epoch };
        let mut began_it = world.planner.clone();
        assert_eq!(look(&mut began_it, true), Some(follow));
        assert_eq!(look(&mut began_it, false), Some(freeze.clone()), "the replica is no longer receiving");
        assert_eq!(look(&mut began_it, true), Some(freeze.clone()), "a freeze must not be undone");
        assert_eq!(
            look(&mut Planner::default(), true),
            Some(freeze),
            "a new leader cannot know whether there was a freeze"
        );
    }
}
