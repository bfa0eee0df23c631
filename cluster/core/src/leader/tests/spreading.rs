//! The spreading of shards, jobs and leadership over time.

use super::super::spreading::JOB_SPREAD_DELAY_MS;
use super::super::succession::PREFERENCE_DELAY_MS;
use super::*;
use crate::database::{Group, ReplicationMode};
use crate::profile::ProfileChange;
use crate::state::testing::admit;

const ALL: [NodeId; 3] = [2, 3, 4];

/// Returns a cluster with a database, which nodes 3 and 4 have just joined.
fn working_cluster() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    cluster.run(300, &[2]);
    cluster.run(1_000, &ALL);
    let (url, user, mode) = ("mysql://db".into(), "u".into(), "endpoint".into());
    let set = Command::SetDatabase { url, user, password: Default::default(), mode, ready: true };
    cluster.state.apply(900, &set).unwrap();
    cluster
}

fn shards_of(cluster: &TestCluster, node: NodeId) -> impl Iterator<Item = u16> {
    cluster.state.map().owned(node).into_iter().map(|(shard, _)| shard)
}

/// Reports checks per second by shard, and runs until the next report would be due.
fn report_checks(cluster: &mut TestCluster, loads: &[(u16, f32)]) -> Vec<Command> {
    for id in ALL {
        cluster.renew(id, Renewal { loads: loads.to_vec(), ..Renewal::default() });
    }
    cluster.run(8_000, &ALL)
}

fn counts(cluster: &TestCluster, loads: &[(u16, f32)]) -> [usize; 3] {
    ALL.map(|id| loads.iter().filter(|(shard, _)| cluster.state.prober(*shard) == id).count())
}

fn due_transfer(cluster: &TestCluster) -> Option<(NodeId, bool)> {
    let now = LeaderContext {
        boot_ms: cluster.now,
        unix_ms: cluster.now,
        view: &cluster.view,
        state: &cluster.state,
    };
    cluster.leader.due_transfer(&now).map(|transfer| (transfer.to, transfer.is_optional))
}

fn set_primary(cluster: &mut TestCluster, primary: NodeId) {
    cluster.state.group = Some(Group { mode: ReplicationMode::Sync, ..Group::new(primary) });
}

#[test]
fn checks_are_shared_at_any_scale_and_after_restarts() {
    // Daily checks, checks every second, and 30,000 checks every minute.
    for (shards, per_s, share) in
        [(30, 1.0 / 86_400.0, 10..=10), (30, 1.0, 10..=10), (3_000, 10.0 / 60.0, 970..=1030)]
    {
        let mut cluster = working_cluster();
        let by_node = ALL.into_iter().flat_map(|id| shards_of(&cluster, id));
        let loads: Vec<(u16, f32)> = by_node.take(shards).map(|shard| (shard, per_s)).collect();
        for alive in [&ALL[..], &[2, 4], &[2, 3]] {
            cluster.run(3_000, alive);
            for _ in 0..5 {
                report_checks(&mut cluster, &loads);
            }
            let counts = counts(&cluster, &loads);
            assert!(counts.iter().all(|count| share.contains(count)), "{per_s}, {alive:?}: {counts:?}");
        }
    }
}

#[test]
fn noise_and_brief_peaks_move_nothing() {
    let mut cluster = working_cluster();
    let shards: Vec<u16> = ALL.into_iter().flat_map(|id| shards_of(&cluster, id).take(10)).collect();
    for round in 0..12u16 {
        let noisy = |(n, shard): (u16, &u16)| (*shard, 0.7 + f32::from((n + round) % 7) / 10.0);
        let mut loads: Vec<(u16, f32)> = (0..).zip(&shards).map(noisy).collect();
        loads[0].1 += f32::from(round % 3 * 20);
        assert_eq!(report_checks(&mut cluster, &loads), [], "round {round}");
    }
}

#[test]
fn returning_node_gets_shards_only_when_its_services_work() {
    let mut cluster = working_cluster();
    cluster.run(3_000, &[2, 3]);
    run_unhealthy(&mut cluster, 4, 2_000, &[2, 3]);
    assert!(cluster.state.is_live(4) && cluster.state.owned_count(4) == 0);
    cluster.run(2_000, &ALL);
    assert!(cluster.state.owned_count(4) > 1_300);
}

#[test]
fn only_idle_jobs_are_spread_and_each_moves_once() {
    let mut cluster = working_cluster();
    let idle_jobs: BTreeSet<String> =
        JOBS.iter().filter(|job| **job != "backup").map(ToString::to_string).collect();
    let run = |cluster: &mut TestCluster, ms: i64| {
        for _ in 0..ms / 200 {
            for id in ALL {
                cluster.renew(id, Renewal { idle_jobs: idle_jobs.clone(), ..Renewal::default() });
            }
            cluster.run(200, &[]);
        }
        ALL.map(|id| cluster.state.jobs.values().filter(|job| job.node == id).count())
    };
    assert_eq!(run(&mut cluster, JOB_SPREAD_DELAY_MS - 2_000), [7, 0, 0]);
    assert_eq!(run(&mut cluster, 10_000), [3, 2, 2]);
    for (name, job) in &cluster.state.jobs {
        let stays = ["alerts", "backup", "events"].contains(&name.as_str());
        assert_eq!(job.epoch, if stays { 1 } else { 2 }, "{name}");
    }
}

#[test]
fn notifying_jobs_leave_a_node_that_is_cut_off_unless_all_are() {
    let mut cluster = working_cluster();
    let mut jobs_elsewhere = |cut_off: &[NodeId]| {
        let names = cut_off.iter().map(|id| cluster.state.nodes[id].name.clone()).collect();
        cluster.leader.record_cut_off(3, names);
        cluster.run(1_000, &ALL);
        let moved = cluster.state.jobs.iter().filter(|(_, job)| job.node != 2);
        moved.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(jobs_elsewhere(&ALL), "");
    assert_eq!(jobs_elsewhere(&[2]), "alerts heartbeat");
    assert_eq!(jobs_elsewhere(&[]), "alerts heartbeat");
}

#[test]
fn leadership_leaves_the_primary_in_a_stable_cluster() {
    let mut cluster = working_cluster();
    set_primary(&mut cluster, 2);
    cluster.run(PREFERENCE_DELAY_MS - 2_000, &ALL);
    assert_eq!(due_transfer(&cluster), None);
    cluster.run(2_000, &ALL);
    assert_eq!(due_transfer(&cluster), Some((3, true)));

    let set_job = |name: &str, node| Command::SetJob { name: name.into(), node };
    let (state, leader) = (cluster.state.clone(), cluster.leader.clone());
    for obstacle in [
        begin_update(),
        Command::Drain { node: 4 },
        Command::Profile(ProfileChange::Requested(Profile::Metro)),
        Command::LeaseOver { node: 4, session: 1, at_ms: 0, reason: String::new() },
        admit(5),
        Command::Batch(vec![set_job("backup", 3), set_job("purge", 4)]),
    ] {
        cluster.state.apply(1_000, &obstacle).unwrap();
        cluster.run(50, &ALL);
        assert_eq!(due_transfer(&cluster), None, "{obstacle}");
        (cluster.state, cluster.leader) = (state.clone(), leader.clone());
    }
    set_primary(&mut cluster, 3);
    assert_eq!(due_transfer(&cluster), None, "they already differ");
    set_primary(&mut cluster, 2);
    assert_eq!(due_transfer(&cluster), Some((3, true)));
    cluster.leader.postpone_spreading();
    assert_eq!(due_transfer(&cluster), None);
}

#[test]
fn successor_is_healthy_and_if_possible_not_the_primary() {
    let mut cluster = working_cluster();
    cluster.state.apply(1_000, &Command::Drain { node: 2 }).unwrap();
    assert_eq!(due_transfer(&cluster), None, "the shards leave first");
    cluster.run(3_000, &ALL);
    for (primary, successor) in [(3, 4), (4, 3)] {
        set_primary(&mut cluster, primary);
        assert_eq!(due_transfer(&cluster), Some((successor, false)));
    }
    cluster.renew(3, Renewal { unhealthy_reason: "the disk is full".into(), ..Renewal::default() });
    assert_eq!(due_transfer(&cluster), Some((4, false)));
}

#[test]
fn witness_resigns_to_the_primary_at_once_and_is_never_preferred() {
    let mut cluster = working_cluster();
    let make_witness =
        |cluster: &mut TestCluster, id| cluster.state.roles.off = [(id, [Role::Worker].into())].into();
    make_witness(&mut cluster, 2);
    cluster.state.group = Some(Group { failing_over: true, ..Group::new(4) });
    assert_eq!(due_transfer(&cluster), None);
    cluster.state.group = Some(Group::new(4));
    assert_eq!(due_transfer(&cluster), Some((4, false)));

    make_witness(&mut cluster, 3);
    set_primary(&mut cluster, 2);
    cluster.run(PREFERENCE_DELAY_MS, &ALL);
    assert_eq!(due_transfer(&cluster), Some((4, true)));
}

#[test]
fn an_older_node_does_not_erase_the_values_of_its_shards() {
    let mut cluster = working_cluster();
    let shard = shards_of(&cluster, 2).next().unwrap();
    for value_loads in [vec![5.0], Vec::new()] {
        cluster.renew(2, Renewal { loads: vec![(shard, 0.0)], value_loads, ..Renewal::default() });
        assert!(cluster.leader.loads[usize::from(shard)].values_per_s > 4.0);
    }
}

#[test]
fn a_returning_node_gets_shards_only_once_its_data_server_is_connected() {
    let mut cluster = working_cluster();
    cluster.run(3_000, &[2, 3]);
    for _ in 0..400 {
        cluster.renew(4, Renewal { is_data_server_connecting: true, ..Renewal::default() });
        cluster.run(100, &[2, 3]);
    }
    assert!(cluster.state.is_live(4));
    assert_eq!(cluster.state.owned_count(4), 0);
    cluster.run(10_000, &ALL);
    assert!(cluster.state.owned_count(4) > 1_000);
}
