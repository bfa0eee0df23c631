use super::*;
use crate::database::plan::test_cluster::TestCluster;
use crate::database::{Entry, SupervisorCommand};
use std::collections::BTreeSet;

use DiskLevel::*;

#[test]
fn primary_on_critical_disk_hands_over_to_node_with_space() {
    // (disk levels of the primary and both replicas, primary after one minute, failover reason)
    let table: [([DiskLevel; 3], NodeId, &str); 8] = [
        ([Enough, Enough, Enough], 2, ""),
        ([Low, Enough, Enough], 2, ""),
        ([Critical, Enough, Enough], 3, "its disk is nearly full"),
        ([Critical, Low, Enough], 4, "its disk is nearly full"),
        ([Critical, Critical, Low], 4, "its disk is nearly full"),
        ([Critical, Critical, Full], 2, ""),
        ([Full, Full, Critical], 4, "its disk is nearly full"),
        ([Full, Full, Full], 2, ""),
    ];
    for (disk_levels, primary, reason) in table {
        let mut world = TestCluster::new(disk_levels);
        world.run(60_000, [9, 9, 9]);
        assert_eq!(world.group.primary, primary, "{disk_levels:?}: {:?}", world.failovers);
        let moved: Vec<(NodeId, &str)> =
            world.failovers.iter().map(|failover| (failover.1, failover.2)).collect();
        let expected = if reason.is_empty() { vec![] } else { vec![(primary, reason)] };
        assert_eq!(moved, expected, "{disk_levels:?}");
        assert!(world.failovers.iter().all(|failover| failover.0 >= 10_000), "{:?}", world.failovers);
    }
}

#[test]
fn stalled_primary_on_full_disk_is_replaced_if_another_node_has_space() {
    let table: [([DiskLevel; 3], NodeId, &str); 5] = [
        ([Full, Enough, Enough], 3, "its disk is full"),
        ([Full, Critical, Enough], 4, "its disk is full"),
        ([Full, Full, Critical], 4, "its disk is full"),
        ([Critical, Full, Full], 3, "it failed the write probe"),
        ([Enough, Critical, Critical], 3, "it failed the write probe"),
    ];
    for (disk_levels, primary, reason) in table {
        let mut world = TestCluster::new(disk_levels);
        world.writable = false;
        world.run(2_800, [9, 9, 9]);
        let moved: Vec<(NodeId, &str)> =
            world.failovers.iter().map(|failover| (failover.1, failover.2)).collect();
        assert_eq!(moved, [(primary, reason)], "{disk_levels:?}");
    }
    let mut world = TestCluster::new([Full, Full, Full]);
    world.writable = false;
    world.run(120_000, [9, 9, 9]);
    assert_eq!((world.group.epoch, world.failovers.len()), (1, 0), "another primary could not write either");
    // As soon as one node has space, it becomes the primary.
    world.disk_levels.insert(4, Low);
    world.run(1_000, [9, 9, 9]);
    assert_eq!((world.group.primary, world.failovers.len()), (4, 1));
}

#[test]
fn stalled_primary_without_candidate_is_not_replaced() {
    let mut world = TestCluster::new([Enough, Enough, Enough]);
    world.group.apply(&Entry::Single { epoch: 1 }).unwrap();
    (world.writable, world.connected) = (false, [2].into());
    world.run(120_000, [9, 9, 9]);
    assert_eq!(
        (world.group.epoch, world.failovers),
        (1, vec![]),
        "clients and replicas keep their connections"
    );
}

#[test]
fn received_rows_outrank_disk_space() {
    let mut world = TestCluster::new([Full, Enough, Critical]);
    world.writable = false;
    world.run(3_000, [9, 8, 9]);
    assert_eq!(world.group.primary, 4, "only node 4 has received everything");
    // Node 3 lags too far to take over.
    let mut world = TestCluster::new([Critical, Enough, Critical]);
    world.run(1_000, [9, 9, 9]);
    world.run(60_000, [20, 9, 20]);
    assert!(world.group.primary == 2 && world.failovers.is_empty(), "{:?}", world.failovers);
}

#[test]
fn replica_with_full_disk_only_joins_empty_ack_set() {
    let mut world = TestCluster::new([Enough, Enough, Full]);
    world.group.apply(&Entry::Shrink { epoch: 1, node: 4 }).unwrap();
    world.run(60_000, [9, 9, 9]);
    assert_eq!(world.group.ack_set, BTreeSet::from([3]));
    let SupervisorCommand::Lead { slow_ms, .. } = ({
        let live: BTreeSet<NodeId> = (2..5).collect();
        let reports = (2..).zip([99, 99, 9]).map(|(node, seq)| (node, world.report(node, seq))).collect();
        world.planner.plan(&world.group, &live, &reports, 2, |_| false, world.now_ms + 10_000).commands[&2]
            .clone()
    }) else {
        panic!("expected a Lead command for the primary")
    };
    assert_eq!(slow_ms, 0, "writes are not throttled for a replica with a full disk");
    world.disk_levels.insert(4, Critical);
    world.run(5_000, [9, 9, 9]);
    assert_eq!(world.group.ack_set, BTreeSet::from([3, 4]));
}
