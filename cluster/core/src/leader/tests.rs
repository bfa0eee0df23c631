mod spreading;

use super::moves::{MOVE_TIMEOUT_MS, UNHEALTHY_MOVE_TIMEOUT_MS};
use super::*;
use crate::update::{self, NodeUpdate, UpdateStep};

const LAN: Profile = Profile::Lan;

/// A cluster in which node 2 is the leader and the test plays the part of Raft.
struct TestCluster {
    state: ClusterState,
    view: RaftView,
    leader: Leader,
    now: i64,
    /// The capabilities that nodes report. A node without an entry runs an older version.
    capabilities: BTreeMap<NodeId, Capabilities>,
}

impl TestCluster {
    fn new(nodes: u64) -> TestCluster {
        let state = crate::state::testing::admitted_cluster(nodes);
        let view = RaftView {
            term: 1,
            leader: Some(2),
            is_leader: true,
            first_entry_applied: true,
            elected_at_boot_ms: Some(0),
            last_quorum_acked_boot_ms: Some(0),
            applied_index: 100,
            voters: (2..2 + nodes).collect(),
            ..RaftView::default()
        };
        let mut leader = Leader::new(2, LAN);
        leader.sync_from_leader(0, None);
        TestCluster { state, view, leader, now: 0, capabilities: BTreeMap::new() }
    }

    /// Advances time in steps of 50 ms. The nodes in `alive` renew their leases and acknowledge all requested
    /// releases.
    fn run(&mut self, ms: i64, alive: &[NodeId]) -> Vec<Command> {
        let mut commands = Vec::new();
        let end = self.now + ms;
        while self.now < end {
            self.now += 50;
            self.view.last_quorum_acked_boot_ms = Some(self.now);
            for id in alive {
                let released = self.state.map().releasing(*id);
                self.renew(*id, Renewal { released, ..Renewal::default() });
            }
            let state = self.leader.planning_state(self.state.clone().into());
            let now = LeaderContext { boot_ms: self.now, unix_ms: self.now, view: &self.view, state: &state };
            if let Some(command) = self.leader.tick(&now) {
                self.view.applied_index += 1;
                self.state.apply(self.view.applied_index, &command).unwrap();
                commands.push(command);
            }
        }
        commands
    }

    fn renew(&mut self, id: NodeId, renewal: Renewal) -> Grant {
        let now =
            LeaderContext { boot_ms: self.now, unix_ms: self.now, view: &self.view, state: &self.state };
        let session = self.state.nodes[&id].session;
        let capabilities = renewal.capabilities.clone().or_else(|| self.capabilities.get(&id).cloned());
        let renewal = Renewal {
            capabilities,
            session,
            applied_index: self.view.applied_index,
            unix_ms: self.now,
            ..renewal
        };
        self.leader.handle_renewal(id, &renewal, &now)
    }
}

#[test]
fn the_map_distinguishes_a_shutdown_from_a_failure() {
    let mut cluster = TestCluster::new(3);
    for stopping in [true, false] {
        cluster.capabilities.insert(4, Capabilities::default());
        cluster.run(3_000, &[2, 3, 4]);
        assert!(cluster.state.map().shut_down.is_empty());
        cluster.capabilities.insert(4, Capabilities { stopping, ..Capabilities::default() });
        cluster.run(500, &[2, 3, 4]);
        cluster.run(3_000, &[2, 3]);
        assert!(!cluster.state.is_live(4));
        assert_eq!(cluster.state.map().shut_down.contains(&4), stopping);
    }
}

#[test]
fn nodes_come_up_and_share_shards() {
    let mut cluster = TestCluster::new(3);
    cluster.run(300, &[2]);
    assert_eq!(cluster.state.owned_count(2), 4096, "the first node immediately owns all shards");
    cluster.run(2_000, &[2, 3, 4]);
    for id in 2..5 {
        let owned = cluster.state.owned_count(id);
        assert!((1300..=1435).contains(&owned), "{id} owns {owned}");
    }
    assert_eq!(cluster.state.moves().count(), 0);
    assert_eq!(cluster.state.jobs.len(), JOBS.len());
}

#[test]
fn unresponsive_node_loses_session_and_shards_in_one_entry() {
    let mut cluster = TestCluster::new(3);
    cluster.run(3_000, &[2, 3, 4]);
    let before = cluster.now;
    let early = cluster.run(1_400, &[2, 3]);
    assert!(early.is_empty(), "the lease may still be valid: {early:?}");
    let commands = cluster.run(400, &[2, 3]);
    assert_eq!(commands.len(), 1, "{commands:?}");
    assert!(cluster.now - before < 2_000);
    assert_eq!(cluster.state.owned_count(4), 0);
    assert_eq!(cluster.state.nodes[&4].session, 2);
    assert!(cluster.state.shards.iter().all(|shard| cluster.state.is_live(shard.owner)));
    let failover = cluster.state.failovers.last().unwrap();
    assert!((1_500..1_700).contains(&failover.detected_ms) && failover.moved > 1_000, "{failover:?}");
    // The node returns in its new session and gets its share again.
    cluster.state.database = None;
    cluster.run(3_000, &[2, 3, 4]);
    assert!(cluster.state.owned_count(4) > 1_200, "within 5% of an even share");
}

#[test]
fn nodes_have_time_to_renew_after_the_leader_was_interrupted() {
    for interruption_ms in [1_400, 3_000, 60_000] {
        let mut cluster = TestCluster::new(3);
        cluster.run(3_000, &[2, 3, 4]);
        cluster.now += interruption_ms;
        cluster.run(1_000, &[2]);
        cluster.run(500, &[2, 3]);
        assert_eq!(cluster.state.failovers, [], "after {interruption_ms} ms");
        cluster.run(200, &[2, 3]);
        let failed: Vec<NodeId> = cluster.state.failovers.iter().map(|failover| failover.node).collect();
        assert_eq!(failed, [4], "after {interruption_ms} ms");
    }
}

#[test]
fn repeated_interruptions_of_the_leader_do_not_hide_a_failure() {
    let mut cluster = TestCluster::new(3);
    cluster.run(3_000, &[2, 3, 4]);
    for _ in 0..3 {
        cluster.now += 1_000;
        cluster.run(50, &[2]);
        cluster.run(50, &[2, 3]);
    }
    let failed: Vec<NodeId> = cluster.state.failovers.iter().map(|failover| failover.node).collect();
    assert_eq!(failed, [4]);
}

#[test]
fn move_waits_for_owner_and_aborts_on_timeout() {
    let mut cluster = TestCluster::new(2);
    cluster.run(1_000, &[2, 3]);
    let owned_before = cluster.state.owned_count(2);
    cluster.state.apply(900, &Command::Drain { node: 2 }).unwrap();
    // The owner renews but acknowledges nothing.
    for _ in 0..(MOVE_TIMEOUT_MS - 500) / 200 {
        cluster.renew(2, Renewal::default());
        let commands = cluster.run(200, &[3]);
        assert!(!commands.iter().any(|command| format!("{command}").contains("abort")), "{commands:?}");
    }
    assert_eq!(cluster.state.owned_count(2), owned_before);
    assert!(cluster.state.moves().count() > 0);
    // An acknowledgement from another node, or for another epoch, is ignored.
    let (shard, epoch) = cluster.state.map().releasing(2)[0];
    cluster.renew(3, Renewal { released: vec![(shard, epoch)], ..Renewal::default() });
    cluster.renew(2, Renewal { released: vec![(shard, epoch - 1)], ..Renewal::default() });
    cluster.run(50, &[]);
    assert_eq!(cluster.state.shards[usize::from(shard)].owner, 2);
    for _ in 0..10 {
        cluster.renew(2, Renewal::default());
        cluster.run(200, &[3]);
    }
    assert!(cluster.state.shards[usize::from(shard)].epoch > epoch, "the move is aborted with a new epoch");
}

#[test]
fn new_node_gets_idle_shards_immediately_and_loaded_shards_gradually() {
    // (number of loaded shards, shards that the new node owns after three seconds, loaded shards among those)
    for (loads, all, busy) in [(10, 1_950..=2_048, 5..=5), (4_000, 128..=272, 128..=224)] {
        let mut cluster = TestCluster::new(2);
        cluster.run(300, &[2]);
        let (url, user, mode) = ("mysql://db".into(), "u".into(), "endpoint".into());
        let set = Command::SetDatabase { url, user, password: Default::default(), mode, ready: true };
        cluster.state.apply(900, &set).unwrap();
        let reported = (0..loads).map(|shard| (shard, 1.0)).collect();
        cluster.renew(2, Renewal { loads: reported, ..Renewal::default() });
        let commands = cluster.run(3_000, &[2, 3]);
        let count_owned =
            |shards: &[crate::state::Shard]| shards.iter().filter(|shard| shard.owner == 3).count();
        let counts = (
            count_owned(&cluster.state.shards[..]),
            count_owned(&cluster.state.shards[..usize::from(loads)]),
        );
        assert!(all.contains(&counts.0) && busy.contains(&counts.1), "{loads}: {counts:?}");
        // Each command produces a map that every service reads.
        assert!(commands.len() < 40, "{loads}: {} commands", commands.len());
    }
}

#[test]
fn no_decisions_without_quorum_or_during_leadership_transfer() {
    let mut cluster = TestCluster::new(3);
    cluster.run(1_000, &[2, 3, 4]);
    cluster.view.transferring = true;
    assert!(cluster.run(5_000, &[2]).is_empty());
    assert!(!cluster.renew(3, Renewal::default()).refused.is_empty());
}

#[test]
fn unhealthy_node_loses_shards_to_healthy_nodes() {
    let mut cluster = TestCluster::new(2);
    cluster.run(1_000, &[2, 3]);
    for _ in 0..60 {
        let released = cluster.state.map().releasing(3);
        cluster.renew(
            3,
            Renewal { unhealthy_reason: "the spool's disk is full".into(), released, ..Renewal::default() },
        );
        cluster.run(100, &[2]);
    }
    assert_eq!(cluster.state.owned_count(3), 0);
    assert_eq!(cluster.leader.unhealthy_reason(3), "the spool's disk is full");
    cluster.run(2_000, &[2, 3]);
    assert!(cluster.state.owned_count(3) > 1_900, "the node is healthy again");
}

#[test]
fn job_moves_when_worker_stays_down() {
    let mut cluster = TestCluster::new(2);
    cluster.run(1_000, &[2, 3]);
    let job = cluster.state.jobs["purge"];
    let other = 5 - job.node;
    let run_without_worker = |cluster: &mut TestCluster, ms: i64| {
        for _ in 0..ms / 100 {
            let released = cluster.state.map().releasing(job.node);
            cluster.renew(job.node, Renewal { lacks_worker: true, released, ..Renewal::default() });
            cluster.run(100, &[other]);
        }
    };
    run_without_worker(&mut cluster, UNHEALTHY_DELAY_MS / 2);
    assert_eq!(cluster.state.jobs["purge"], job, "a brief worker restart does not move the job");
    run_without_worker(&mut cluster, UNHEALTHY_DELAY_MS);
    assert_eq!(cluster.state.jobs["purge"].node, other);
    assert!(cluster.state.owned_count(job.node) > 1_900, "the node keeps its shards");
}

/// Advances time while node `id` reports that a service is down and acknowledges no releases.
fn run_unhealthy(cluster: &mut TestCluster, id: NodeId, ms: i64, others: &[NodeId]) -> Vec<Command> {
    let mut commands = Vec::new();
    for _ in 0..ms / 100 {
        cluster.renew(id, Renewal { unhealthy_reason: "data-server is down".into(), ..Renewal::default() });
        commands.extend(cluster.run(100, others));
    }
    commands
}

#[test]
fn unhealthy_node_that_does_not_release_loses_session() {
    let mut cluster = TestCluster::new(3);
    cluster.run(3_000, &[2, 3, 4]);
    let commands = run_unhealthy(
        &mut cluster,
        3,
        UNHEALTHY_DELAY_MS + UNHEALTHY_MOVE_TIMEOUT_MS + LeaseTimings::for_profile(LAN).lease_ms + 500,
        &[2, 4],
    );
    assert_eq!(cluster.state.owned_count(3), 0, "{commands:?}");
    assert_eq!(cluster.state.moves().count(), 0);
    assert!(
        commands.iter().any(|c| format!("{c:?}").contains("did not release its shards: data-server is down"))
    );
    let epochs: Vec<u64> = cluster.state.shards.iter().map(|shard| shard.epoch).collect();
    run_unhealthy(&mut cluster, 3, 20_000, &[2, 4]);
    let later: Vec<u64> = cluster.state.shards.iter().map(|shard| shard.epoch).collect();
    assert_eq!(epochs, later, "the node gets no shards once it is up again, and nothing else moves");
    assert!(cluster.state.nodes[&3].is_live());
}

/// Advances time while a service of node `id` is in this state after a crash. It releases no shards.
fn run_crashed(cluster: &mut TestCluster, id: NodeId, role: Role, crash: Crash, ms: i64) {
    let reason = |is_needed: bool| if is_needed { "it is down".to_owned() } else { String::new() };
    let renewal = Renewal {
        crashes: [(role.as_str().to_owned(), crash)].into(),
        capabilities: Some(Capabilities {
            cannot_evaluate: reason(role.duty().bears_shards),
            cannot_probe: reason(role.duty().probes),
            ..Capabilities::default()
        }),
        ..Renewal::default()
    };
    let others: Vec<NodeId> = (2..5).filter(|other| *other != id).collect();
    for _ in 0..ms / 50 {
        cluster.renew(id, renewal.clone());
        cluster.run(50, &others);
    }
}

#[test]
fn checks_and_jobs_of_a_crashed_service_move_at_once() {
    let mut cluster = TestCluster::new(3);
    cluster.capabilities = (2..5).map(|id| (id, Capabilities::default())).collect();
    cluster.run(3_000, &[2, 3, 4]);
    let node = cluster.state.jobs["purge"].node;
    let owned = cluster.state.owned_count(node);
    run_crashed(&mut cluster, node, Role::NetworkServer, Crash::Restarting, 50);
    assert!((0..4096).all(|shard| cluster.state.prober(shard) != node));
    run_crashed(&mut cluster, node, Role::Worker, Crash::Restarting, 50);
    assert_ne!(cluster.state.jobs["purge"].node, node);
    assert!(owned > 1_000 && cluster.state.owned_count(node) == owned);
}

#[test]
fn shards_of_a_crashed_data_server_wait_only_for_its_restart_and_its_lease() {
    let mut cluster = TestCluster::new(3);
    cluster.run(3_000, &[2, 3, 4]);
    let owned = cluster.state.owned_count(3);
    run_crashed(&mut cluster, 3, Role::DataServer, Crash::Restarting, 1_000);
    assert_eq!(cluster.state.moves().count(), 0);
    run_crashed(&mut cluster, 3, Role::DataServer, Crash::NotRestarted, 1_500);
    assert_eq!(cluster.state.owned_count(3), owned, "the lease is still valid");
    run_crashed(&mut cluster, 3, Role::DataServer, Crash::NotRestarted, 300);
    assert_eq!((cluster.state.owned_count(3), cluster.state.nodes[&3].session), (0, 2));
}

#[test]
fn fast_leader_waits_longer_only_for_a_node_that_it_restarts() {
    for (restarted, wait_ms) in [(3, 700), (4, 2_950)] {
        let mut cluster = TestCluster::new(3);
        cluster.leader = Leader::new(2, Profile::Fast);
        cluster.run(1_000, &[2, 3, 4]);
        cluster.leader.last_restart = Some((restarted, cluster.now));
        cluster.run(wait_ms, &[2, 3]);
        assert!(cluster.state.is_live(4));
        cluster.run(50, &[2, 3]);
        assert!(!cluster.state.is_live(4));
    }
}

#[test]
fn unhealthy_leader_that_does_not_release_yields() {
    let mut cluster = TestCluster::new(3);
    cluster.run(3_000, &[2, 3, 4]);
    run_unhealthy(&mut cluster, 2, UNHEALTHY_DELAY_MS, &[3, 4]);
    assert!(!cluster.leader.must_yield());
    run_unhealthy(&mut cluster, 2, UNHEALTHY_MOVE_TIMEOUT_MS + 500, &[3, 4]);
    assert!(cluster.leader.must_yield());
    assert!(cluster.state.owned_count(2) > 1_000, "the leader's session cannot end while it leads");
}

#[test]
fn one_wrong_clock_does_not_affect_cluster_time() {
    let mut cluster = TestCluster::new(3);
    cluster.run(1_000, &[2, 3, 4]);
    let year = 365 * 86_400_000;
    for _ in 0..50 {
        let now = LeaderContext {
            boot_ms: cluster.now,
            unix_ms: cluster.now,
            view: &cluster.view,
            state: &cluster.state,
        };
        let renewal = Renewal {
            session: 1,
            applied_index: cluster.view.applied_index,
            unix_ms: cluster.now + year,
            ..Renewal::default()
        };
        let grant = cluster.leader.handle_renewal(4, &renewal, &now);
        assert!((grant.cluster_now_ms - cluster.now).abs() <= 50, "{grant:?}");
        let _ = cluster.leader.tick(&now);
        cluster.now += 50;
        cluster.view.last_quorum_acked_boot_ms = Some(cluster.now);
        let _ = cluster.renew(3, Renewal::default());
    }
}

#[test]
fn previous_leader_failure_is_timed_from_its_last_grant() {
    let mut cluster = TestCluster::new(3);
    cluster.run(1_000, &[2, 3, 4]);
    // Node 3 was the previous leader. This node requested its last grant 900 ms before it was elected.
    cluster.leader.sync_from_leader(0, Some(cluster.now - 900));
    cluster.view.term = 2;
    cluster.view.predecessor = Some(3);
    cluster.view.elected_at_boot_ms = Some(cluster.now);
    cluster.run(900, &[2, 4]);
    let failover = cluster.state.failovers.last().unwrap();
    assert_eq!(failover.node, 3);
    assert!((1_550..1_700).contains(&failover.detected_ms), "{failover:?}");
}

fn cannot_probe(reason: &str) -> Capabilities {
    Capabilities { cannot_probe: reason.into(), ..Capabilities::default() }
}

fn writes_roles(commands: &[Command]) -> bool {
    commands.iter().any(|command| format!("{command:?}").contains("Roles("))
}

#[test]
fn missing_network_server_moves_only_checks() {
    let mut cluster = TestCluster::new(3);
    cluster.capabilities = (2..5).map(|id| (id, Capabilities::default())).collect();
    let commands = cluster.run(3_000, &[2, 3, 4]);
    assert!(!writes_roles(&commands), "nothing is written while all nodes can run checks: {commands:?}");
    let owned = cluster.state.owned_count(4);
    cluster.capabilities.insert(4, cannot_probe("network-server is down"));
    assert!(
        !writes_roles(&cluster.run(UNHEALTHY_DELAY_MS - 100, &[2, 3, 4])),
        "the network server may still recover"
    );
    let commands = cluster.run(REPLAN_INTERVAL_MS + 200, &[2, 3, 4]);
    assert_eq!(
        (commands.len(), cluster.state.owned_count(4), cluster.state.probed_count(4)),
        (1, owned, 0),
        "{commands:?}"
    );
    assert!(cluster.run(20_000, &[2, 3, 4]).is_empty(), "no further commands follow");
    // One of the substitute probers fails. The same entry reassigns all of its work.
    let commands = cluster.run(1_800, &[2, 4]);
    assert_eq!(
        (commands.len(), cluster.state.owned_count(3), cluster.state.probed_count(2)),
        (1, 0, 4096),
        "{commands:?}"
    );
    // A new leader has not received any renewals yet.
    cluster.view.term = 2;
    cluster.view.elected_at_boot_ms = Some(cluster.now);
    assert!(!writes_roles(&cluster.run(150, &[])));
    cluster.capabilities.insert(4, Capabilities::default());
    cluster.run(100, &[2, 4]);
    assert!(
        cluster.state.roles.probers.is_empty()
            && cluster.state.probed_count(4) == cluster.state.owned_count(4)
    );
}

fn begin_update() -> Command {
    let turn =
        NodeUpdate { node: 4, from: String::new(), drained: false, step: UpdateStep::Waiting, since_ms: 0 };
    Command::Update(update::RolloutEntry::Begin {
        image: update::Image::default(),
        holder: 2,
        turns: vec![turn],
        with_pause: false,
        watch_ms: 0,
        at_ms: 0,
    })
}

#[test]
fn shards_still_move_when_no_node_runs_checks() {
    let mut cluster = TestCluster::new(3);
    cluster.capabilities =
        (2..5).map(|id| (id, cannot_probe("network-server is not enabled on this node"))).collect();
    cluster.state.apply(50, &begin_update()).unwrap();
    cluster.run(5_000, &[2, 3, 4]);
    cluster.state.apply(5_000, &Command::Drain { node: 3 }).unwrap();
    cluster.run(2_000, &[2, 3, 4]);
    assert_eq!((cluster.state.owned_count(3), cluster.state.roles.step), (0, 0));
}

#[test]
fn no_roles_entry_while_a_member_runs_older_version() {
    let mut cluster = TestCluster::new(3);
    cluster.capabilities = [(2, Capabilities::default()), (3, cannot_probe("network-server is down"))].into();
    let commands = cluster.run(8_000, &[2, 3, 4]);
    assert!(!writes_roles(&commands), "{commands:?}");
    assert_eq!(cluster.state.owned_count(3), 0, "the shards move, because only owners can run checks");
    // The same holds while the old member is offline and during an update, because it may return with its old
    // version.
    cluster.run(5_000, &[2, 3]);
    assert!(!cluster.state.is_live(4) && cluster.state.roles == Default::default());
    cluster.capabilities.insert(4, Capabilities::default());
    cluster.state.apply(5_000, &begin_update()).unwrap();
    cluster.run(8_000, &[2, 3, 4]);
    assert_eq!(cluster.state.roles, Default::default());
    cluster
        .state
        .apply(6_000, &Command::Update(update::RolloutEntry::Stop { why: String::new(), at_ms: 1 }))
        .unwrap();
    let commands = cluster.run(5_000, &[2, 3, 4]);
    assert!(
        writes_roles(&commands) && cluster.state.owned_count(3) > 1_000 && cluster.state.probed_count(3) == 0,
        "{commands:?}"
    );
    // After the first entry, all members are known to support roles, whether or not they report.
    cluster.run(3_000, &[2, 3]);
    assert!(cluster.leader.all_support_roles(&LeaderContext {
        boot_ms: cluster.now,
        unix_ms: 0,
        view: &cluster.view,
        state: &cluster.state
    }));
}

#[test]
fn grants_carry_lowest_compatibility_level() {
    let mut cluster = TestCluster::new(3);
    let with_level = |level| Capabilities { level, ..Capabilities::default() };
    cluster.capabilities = (2..5).map(|id| (id, with_level(1))).collect();
    let level = |cluster: &mut TestCluster, id| cluster.renew(id, Renewal::default()).level;
    assert_eq!(level(&mut cluster, 2), 1, "a new leader has no reports from other nodes yet");
    cluster.capabilities.insert(4, with_level(0));
    cluster.run(500, &[2, 3, 4]);
    assert_eq!(level(&mut cluster, 3), 0);
    cluster.run(5_000, &[2, 3]);
    assert!(
        !cluster.state.is_live(4) && level(&mut cluster, 3) == 0,
        "the node may return with its old version"
    );
    cluster.capabilities.insert(4, with_level(1));
    cluster.run(500, &[2, 3, 4]);
    assert_eq!(level(&mut cluster, 3), 1);
    // A node whose version predates compatibility levels.
    cluster.capabilities.remove(&4);
    cluster.run(500, &[2, 3, 4]);
    assert_eq!(level(&mut cluster, 3), 0);
}

#[test]
fn node_without_data_server_owns_shards_only_as_last_resort() {
    let mut cluster = TestCluster::new(3);
    cluster.capabilities =
        (2..5).map(|id| (id, Capabilities { no_data_server: id == 4, ..Capabilities::default() })).collect();
    cluster.run(3_000, &[2, 3, 4]);
    assert_eq!((cluster.state.owned_count(4), cluster.state.owned_count(2)), (0, 2048));
    // The same when an operator disables the role: the shards leave by planned moves, and the jobs move too.
    let off = |node, role| {
        let roles = [role].into();
        Command::Roles(crate::state::roles::RoleChange::Off { node, roles, no_copy: false })
    };
    cluster.state.apply(5_000, &off(2, elpis_node_api::Role::DataServer)).unwrap();
    let commands = cluster.run(3_000, &[2, 3, 4]);
    assert_eq!((cluster.state.owned_count(3), cluster.state.jobs["purge"].node), (4096, 3));
    assert!(commands.iter().any(|command| format!("{command}").contains("complete")), "{commands:?}");
    cluster.run(2_000, &[2, 4]);
    assert_eq!(
        cluster.state.owned_count(2) + cluster.state.owned_count(4),
        4096,
        "after the last data server fails, any owner is better than none"
    );
    // With the role disabled, the node runs no checks from the next entry on, and needs to release nothing.
    cluster.run(1_000, &[2, 3, 4]);
    cluster.state.apply(6_000, &off(3, elpis_node_api::Role::NetworkServer)).unwrap();
    cluster.run(2_000, &[2, 3, 4]);
    assert_eq!((cluster.state.owned_count(3), cluster.state.probed_count(3)), (4096, 0));
}

#[test]
fn stopping_node_loses_its_work_until_it_returns() {
    for is_master_older in [false, true] {
        let mut cluster = TestCluster::new(3);
        cluster.capabilities = (2..5).map(|id| (id, Capabilities::default())).collect();
        cluster.run(3_000, &[2, 3, 4]);
        let (level, ms) = if is_master_older { (4, 5_000) } else { (5, 1_000) };
        let announced = crate::shutdown::announce(Capabilities::default(), &cluster.state, 4, level);
        cluster.capabilities.insert(4, Capabilities { stopping: !is_master_older, ..announced });
        cluster.run(ms, &[2, 3, 4]);
        assert_eq!((cluster.state.owned_count(4), cluster.state.nodes[&4].session), (0, 1));
        assert!(cluster.state.jobs.values().all(|job| job.node != 4));
        cluster.run(2_000, &[2, 3]);
        assert!(!cluster.state.nodes[&4].draining, "a drained node's absence would not be notified");
        cluster.capabilities.insert(4, Capabilities::default());
        cluster.run(10_000, &[2, 3, 4]);
        assert!(cluster.state.owned_count(4) > 1_200);
    }
}
