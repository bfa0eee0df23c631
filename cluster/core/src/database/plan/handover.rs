//! Planned switchover: before the replicas freeze, the successor receives the primary's remaining
//! transactions. Performs no I/O.

use super::MemberReport;
use crate::database::group::Group;
use elpis_node_api::NodeId;
use std::collections::BTreeMap;

/// Returns whether a planned switchover is still waiting for the preferred candidate to receive all of the
/// primary's transactions.
pub(super) fn is_in_progress(group: &Group, current: &BTreeMap<NodeId, &MemberReport>) -> bool {
    let Some(candidate) = group.prefer.filter(|candidate| group.failover_candidates().contains(candidate))
    else {
        return false;
    };
    match (current.get(&group.primary), current.get(&candidate)) {
        (Some(primary), Some(candidate)) => {
            let may_write = !primary.local.read_only || primary.memory.leading.is_some();
            let is_behind = candidate.local.received() < primary.local.binlog_seq;
            primary.local.up && candidate.local.connected && (may_write || is_behind)
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::DiskLevel::Enough;
    use crate::database::group::Entry;
    use crate::database::plan::test_cluster::TestCluster;
    use crate::database::plan::{Planner, SupervisorCommand};

    /// A report of the freeze may still be in flight, so commits acknowledged after resuming would be lost.
    #[test]
    fn possibly_frozen_replica_never_resumes_following() {
        let mut world = TestCluster::new([Enough; 3]);
        world.run(1_000, [9, 9, 9]);
        let epoch = world.group.epoch + 1;
        world.group.apply(&Entry::FailoverStart { epoch, prefer: Some(3) }).unwrap();
        let plan_once = |planner: &mut Planner, connected| {
            let reports = [(2, 9), (3, 8), (4, 9)].map(|(node, seq)| {
                let mut report = world.report(node, seq);
                (report.local.up, report.local.connected) = (true, connected);
                (node, report)
            });
            let live = [2, 3, 4].into();
            planner.plan(&world.group, &live, &reports.into(), 2, |_| false, world.now_ms).commands.remove(&3)
        };
        let follow = SupervisorCommand::Follow { primary: 2, acks: true, catch_up: None, verify: false };
        let freeze = SupervisorCommand::Freeze { epoch };
        let mut original_planner = world.planner.clone();
        assert_eq!(plan_once(&mut original_planner, true), Some(follow));
        assert_eq!(
            plan_once(&mut original_planner, false),
            Some(freeze.clone()),
            "the replica is no longer receiving"
        );
        assert_eq!(
            plan_once(&mut original_planner, true),
            Some(freeze.clone()),
            "a freeze must not be undone"
        );
        assert_eq!(
            plan_once(&mut Planner::default(), true),
            Some(freeze),
            "a new leader cannot know whether there was a freeze"
        );
    }
}
