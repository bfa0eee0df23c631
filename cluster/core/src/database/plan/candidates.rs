//! Decides whether a failover could promote a replica, and whether the primary may give up its replicas instead.

use super::MemberReport;
use crate::database::disk_space::DiskLevel;
use crate::database::group::{Group, ReplicationMode};
use crate::mutants;
use elpis_node_api::NodeId;
use std::collections::BTreeMap;

/// Returns whether the replica will reach the end of what it has received.
pub(super) fn is_applying(report: &MemberReport) -> bool {
    report.local.up && (report.local.sql || report.local.applied_seq >= report.local.received())
}

/// Returns whether the replica still has what it has acknowledged. A restart loses the unapplied transactions.
pub(super) fn is_complete(report: &MemberReport) -> bool {
    report.memory.complete || mutants::on("restarted-acker-counts")
}

/// Returns whether a failover could promote a replica now, which takes every candidate. Otherwise it would promote the
/// primary again, which drops all connections and restarts the wait until the primary may continue alone.
pub(super) fn can_promote(group: &Group, current: &BTreeMap<NodeId, &MemberReport>) -> bool {
    let is_ready = |node: &NodeId| {
        current
            .get(node)
            .is_some_and(|report| report.local.responsive && is_applying(report) && is_complete(report))
    };
    let candidates = group.failover_candidates();
    !candidates.is_empty() && (candidates.iter().all(is_ready) || mutants::on("failover-without-successor"))
}

/// Returns whether the time without acknowledgements starts to count. A server that is still starting has not asked
/// for any.
pub(super) fn has_begun_to_wait(group: &Group, primary: &MemberReport) -> bool {
    group.mode != ReplicationMode::Sync || primary.local.semi_master
}

/// Returns whether the ack set may be emptied. That rules out a failover, so acknowledgements must be all that the
/// primary lacks. Its write probe does not run until its proxy is open.
pub(super) fn may_continue_alone(group: &Group, primary: &MemberReport) -> bool {
    let is_open = primary.memory.leading == Some(group.epoch);
    let can_write = primary.local.writable && (is_open || primary.local.disk_level != DiskLevel::Full);
    group.mode != ReplicationMode::Sync || can_write
}

#[cfg(test)]
mod tests {
    use crate::database::disk_space::DiskLevel::{Enough, Full};
    use crate::database::group::ReplicationMode::{Single, Sync};
    use crate::database::plan::test_cluster::TestCluster;

    /// Returns a healthy group whose replicas have then lost their connections.
    fn without_acknowledgements() -> TestCluster {
        let mut world = TestCluster::new([Enough; 3]);
        world.run(1_000, [9, 9, 9]);
        world.connected.clear();
        world
    }

    type Fault = fn(&mut TestCluster);

    #[test]
    fn primary_continues_alone_when_no_replica_can_take_over() {
        let faults: [(&str, Fault); 3] = [
            ("both hang", |world| world.responsive = [2].into()),
            ("one hangs", |world| world.responsive = [2, 3].into()),
            ("one was restarted", |world| world.restarted = [4].into()),
        ];
        for (fault, inject) in faults {
            for open in [true, false] {
                let mut world = without_acknowledgements();
                inject(&mut world);
                world.open = open;
                world.run(9_000, [9, 9, 9]);
                assert_eq!(world.group.mode, Sync, "{fault}, open: {open}");
                world.run(2_000, [9, 9, 9]);
                assert_eq!((world.group.mode, world.group.epoch), (Single, 1), "{fault}, open: {open}");
            }
        }
    }

    #[test]
    fn failed_primary_is_replaced_once_every_candidate_is_back() {
        let faults: [(&str, Fault); 3] = [
            ("its probe fails", |world| world.writable = false),
            ("it does not start", |world| {
                (world.open, world.writable, world.semi_master) = (false, false, false);
            }),
            ("its disk is full", |world| {
                world.open = false;
                world.disk_levels.insert(2, Full);
            }),
        ];
        for (fault, inject) in faults {
            let mut world = without_acknowledgements();
            world.responsive.remove(&4);
            inject(&mut world);
            world.run(60_000, [9, 9, 9]);
            assert_eq!((world.group.mode, world.group.epoch), (Sync, 1), "{fault}");
            world.responsive.insert(4);
            world.run(600, [9, 9, 9]);
            assert_eq!(world.group.primary, 3, "{fault}");
        }
    }

    /// The supervisor takes an asynchronous replica's new connection for a lost acknowledgement, and restarts the server.
    #[test]
    fn restarts_do_not_postpone_continuing_alone() {
        let mut world = without_acknowledgements();
        (world.responsive, world.open) = ([2].into(), false);
        for (is_running, ms) in [(true, 8_000), (false, 3_000), (true, 200)] {
            assert_eq!(world.group.mode, Sync);
            (world.writable, world.semi_master) = (is_running, is_running);
            world.run(ms, [9, 9, 9]);
        }
        assert_eq!(world.group.mode, Single);
    }

    #[test]
    fn replicas_have_time_to_reconnect_after_a_long_crash_recovery() {
        let mut world = without_acknowledgements();
        world.responsive.remove(&4);
        (world.open, world.writable, world.semi_master) = (false, false, false);
        world.run(60_000, [9, 9, 9]);
        (world.writable, world.semi_master) = (true, true);
        world.run(9_000, [9, 9, 9]);
        assert_eq!((world.group.mode, world.group.epoch), (Sync, 1));
    }
}
