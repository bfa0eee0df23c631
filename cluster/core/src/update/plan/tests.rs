//! Rollout tests on a simulated cluster whose nodes follow every command.

use super::*;
use crate::database::{Group, Member, ReplicationMode};
use crate::state::History;
use crate::state::testing::live_cluster;

const NEW_VERSION: &str = "2";

struct TestCluster {
    state: ClusterState,
    reports: BTreeMap<NodeId, UpdateReport>,
    planner: Planner,
    now_ms: i64,
    me: NodeId,
    /// The drains, restarts and switchovers that happened, in order.
    log: Vec<String>,
    /// The node and the action that should fail.
    failing_action: Option<(NodeId, UpdateAction)>,
    index: u64,
}

fn image() -> Image {
    Image { version: NEW_VERSION.into(), sha256: "ab".into(), bytes: 100 << 20 }
}

impl TestCluster {
    fn new(nodes: u64) -> TestCluster {
        let mut state = live_cluster(nodes);
        let mut group = Group::new(3);
        group.mode = ReplicationMode::Sync;
        group.ack_set = (2..2 + nodes).filter(|id| *id != 3).collect();
        group.members = (2..2 + nodes).map(|id| (id, Member { verified: true })).collect();
        state.group = Some(group);
        let old = UpdateReport {
            running_version: "1".into(),
            confirmed: true,
            free_bytes: 1 << 30,
            ..UpdateReport::default()
        };
        let mut reports: BTreeMap<NodeId, UpdateReport> =
            (2..2 + nodes).map(|id| (id, old.clone())).collect();
        reports.get_mut(&4).unwrap().image_sha256 = "ab".into();
        let planner = Planner::default();
        TestCluster {
            state,
            reports,
            planner,
            now_ms: 1_000,
            me: 2,
            log: Vec::new(),
            failing_action: None,
            index: 1_000,
        }
    }

    fn view(&self) -> RolloutView<'_> {
        // Compute the fault tolerance in the same way as the cluster status.
        let all = self.state.members().count();
        let live: Vec<_> = self.state.members().filter(|(_, node)| node.is_live()).collect();
        let (up, work) = (live.len(), live.iter().filter(|(_, node)| !node.draining).count());
        let spare = up.saturating_sub(all / 2 + 1).min(work.saturating_sub(1));
        let copies = self.state.group.as_ref().is_none_or(|group| !group.failover_candidates().is_empty());
        RolloutView {
            state: &self.state,
            reports: &self.reports,
            me: self.me,
            tolerated_failures: if copies { spare.min(1) } else { 0 },
            reason: "one node is offline",
            now_ms: self.now_ms,
        }
    }

    fn apply(&mut self, command: &Command) {
        self.index += 1;
        self.state.apply(self.index, command).unwrap();
        self.log.push(command.to_string());
    }

    fn begin(&mut self) {
        assert_eq!(rollout_blockers(&self.view(), &image(), false), Vec::<String>::new());
        let turns = update_order(&self.view(), &image());
        let begin = RolloutEntry::Begin {
            image: image(),
            holder: 4,
            turns,
            with_pause: false,
            watch_ms: DEFAULT_OBSERVATION_MS,
            at_ms: self.now_ms,
        };
        self.apply(&Command::Update(begin));
    }

    /// Advances time by one second, and lets the nodes carry out their commands.
    fn tick(&mut self) {
        self.now_ms += 1_000;
        let next = {
            let mut planner = std::mem::take(&mut self.planner);
            let next = planner.plan(&self.view());
            self.planner = planner;
            next
        };
        if let Some(command) = &next.command {
            self.apply(command);
        }
        for (id, node_command) in next.node_commands {
            let Some(report) = self.reports.get_mut(&id) else { continue };
            if self.failing_action == Some((id, node_command.action)) {
                if node_command.action == UpdateAction::Restart {
                    *report = UpdateReport {
                        fell_back: NEW_VERSION.into(),
                        running_version: "1".into(),
                        confirmed: true,
                        ..UpdateReport::default()
                    };
                } else {
                    report.failed = "no space".into();
                }
                continue;
            }
            match node_command.action {
                UpdateAction::Fetch => report.image_sha256 = node_command.image.sha256,
                UpdateAction::Write => report.next_boot_version = node_command.image.version,
                UpdateAction::Restart => {
                    let group = self.state.group.as_ref().unwrap();
                    assert!(
                        self.me != id && group.primary != id,
                        "node {id} is still the master or the primary"
                    );
                    *report = UpdateReport {
                        running_version: NEW_VERSION.into(),
                        confirmed: true,
                        image_sha256: "ab".into(),
                        ..UpdateReport::default()
                    };
                    self.log.push(format!("restarted {id}"));
                }
            }
        }
        // Simulate the effects of a drain and of a database switchover.
        let draining = |id: &NodeId| self.state.nodes[id].draining;
        if draining(&self.me) {
            self.me = (2..).find(|id| !draining(id)).unwrap();
        }
        if let Some(group) = self.state.group.as_mut().filter(|group| group.failing_over) {
            let old = group.primary;
            group.primary = group.prefer.unwrap();
            (group.failing_over, group.prefer) = (false, None);
            group.ack_set.insert(old);
            let primary = group.primary;
            group.ack_set.remove(&primary);
            group.epoch += 1;
        }
    }

    fn run_until(&mut self, turn: usize, step: UpdateStep) {
        for _ in 0..400 {
            if self.state.rollout.as_ref().unwrap().turns[turn].step == step {
                return;
            }
            self.tick();
        }
        panic!("{:?} {:#?}", self.state.rollout, self.log);
    }

    fn fail_node(&mut self, node: NodeId) {
        self.apply(&Command::LeaseOver { node, session: 1, at_ms: 0, reason: "away".into() });
    }

    fn restarted(&self) -> Vec<&str> {
        self.log.iter().filter_map(|line| line.strip_prefix("restarted ")).collect()
    }

    fn run_to_end(&mut self, seconds: i64) -> Rollout {
        for _ in 0..seconds {
            self.tick();
            let rollout = self.state.rollout.clone().unwrap();
            if !rollout.is_in_progress() {
                return rollout;
            }
        }
        panic!("{:?} {:#?}", self.state.rollout, self.log);
    }
}

#[test]
fn updates_nodes_one_at_a_time_with_master_last() {
    let mut cluster = TestCluster::new(3);
    cluster.begin();
    let ended = cluster.run_to_end(400);
    assert_eq!(ended.stopped, None);
    assert!(cluster.reports.values().all(|report| report.running_version == NEW_VERSION));
    assert!(cluster.state.members().all(|(_, node)| !node.draining));
    assert_eq!(cluster.restarted(), ["4", "3", "2"], "follower, primary, master");
    let minutes = (ended.ended_ms.unwrap() - ended.begun_ms) / MINUTE_MS;
    assert!((3..5).contains(&minutes), "{minutes}: each node is observed for a minute");
}

#[test]
fn failure_stops_rollout_and_undrains_node() {
    for (id, action, expected, updated) in [
        (3, UpdateAction::Fetch, "n3 cannot fetch the image: no space", 0),
        (4, UpdateAction::Write, "n4 cannot write the image: no space", 0),
        (3, UpdateAction::Restart, "2 failed on n3, which rolled back to 1", 1),
    ] {
        let mut cluster = TestCluster::new(3);
        cluster.failing_action = Some((id, action));
        cluster.begin();
        let ended = cluster.run_to_end(400);
        assert_eq!(ended.stopped.as_deref(), Some(expected));
        assert_eq!(
            cluster.reports.values().filter(|report| report.running_version == NEW_VERSION).count(),
            updated
        );
        assert!(cluster.state.members().all(|(_, node)| !node.draining), "{action:?}");
        assert_eq!(Planner::default().plan(&cluster.view()), RolloutPlan::default(), "the rollout has ended");
    }
}

#[test]
fn node_that_does_not_return_stops_rollout() {
    let mut cluster = TestCluster::new(3);
    cluster.begin();
    cluster.run_until(0, UpdateStep::Restarting);
    cluster.reports.insert(4, UpdateReport::default());
    cluster.fail_node(4);
    let ended = cluster.run_to_end(RESTART_TIMEOUT_MS / 1_000 + 10);
    assert!(
        ended
            .stopped
            .unwrap()
            .contains("timed out after 60 minutes: n4 has not come back with the new version")
    );
    assert_eq!(cluster.reports[&3].running_version, "1");
}

#[test]
fn node_failure_blocks_next_restart() {
    for step in [UpdateStep::Draining, UpdateStep::Restarting] {
        let mut cluster = TestCluster::new(3);
        cluster.begin();
        cluster.run_until(0, step);
        cluster.fail_node(3);
        for _ in 0..500 {
            cluster.tick();
        }
        assert_eq!(cluster.restarted(), Vec::<&str>::new(), "{step:?}");
        assert_eq!(cluster.reports[&4].next_boot_version, NEW_VERSION);
        let ended = cluster.run_to_end(RESTART_TIMEOUT_MS / 1_000);
        let reason = ended.stopped.unwrap();
        assert!(
            reason.contains("cannot tolerate a node failure") || reason.contains("has not come back"),
            "{reason}"
        );
        assert!(!cluster.state.nodes[&4].draining, "the node is undrained");
    }
}

#[test]
fn next_node_waits_for_previous_database_copy() {
    let mut cluster = TestCluster::new(3);
    cluster.begin();
    cluster.run_until(0, UpdateStep::Settling);
    cluster.state.group.as_mut().unwrap().ack_set.remove(&4);
    for _ in 0..200 {
        cluster.tick();
    }
    assert_eq!(cluster.state.rollout.as_ref().unwrap().turns[0].step, UpdateStep::Settling);
    cluster.state.group.as_mut().unwrap().ack_set.insert(4);
    assert_eq!(cluster.run_to_end(400).stopped, None);

    // The wait is limited by the settle timeout, and the earlier healthy period does not count towards it.
    let mut cluster = TestCluster::new(3);
    cluster.begin();
    let rollout = cluster.state.rollout.as_mut().unwrap();
    rollout.watch_ms = 2 * SETTLE_TIMEOUT_MS;
    cluster.run_until(0, UpdateStep::Settling);
    for _ in 0..SETTLE_TIMEOUT_MS / 1_000 + 60 {
        cluster.tick();
    }
    cluster.state.group.as_mut().unwrap().ack_set.remove(&4);
    let left = cluster.now_ms;
    let ended = cluster.run_to_end(SETTLE_TIMEOUT_MS / 1_000 + 10);
    assert!(ended.stopped.unwrap().contains("n4 is running, but its copy of the database has not recovered"));
    assert!(ended.ended_ms.unwrap() - left > SETTLE_TIMEOUT_MS);
}

#[test]
fn next_node_waits_limited_time_for_history_copy() {
    let waited_s = |back_s: i64| {
        let mut cluster = TestCluster::new(3);
        let mut group = Group::new(2);
        group.members = [2, 4].map(|id| (id, Member { verified: true })).into();
        cluster.state.history = Some(History { group, disabled: false });
        cluster.begin();
        cluster.run_until(0, UpdateStep::Settling);
        let begin_ms = cluster.now_ms;
        while cluster.state.rollout.as_ref().unwrap().turns[0].step == UpdateStep::Settling {
            cluster.tick();
            if cluster.now_ms - begin_ms == back_s * 1_000 {
                cluster.state.history.as_mut().unwrap().group.ack_set.insert(4);
            }
        }
        (cluster.now_ms - begin_ms) / 1_000
    };
    let watched_s = DEFAULT_OBSERVATION_MS / 1_000;
    assert!((watched_s..watched_s + 5).contains(&waited_s(1)));
    assert!((200..205).contains(&waited_s(200)));
    let longest_s = HISTORY_COPY_WAIT_MS / 1_000;
    assert!((longest_s..longest_s + 5).contains(&waited_s(i64::MAX / 2_000)));
}

#[test]
fn removing_current_node_stops_rollout() {
    let mut cluster = TestCluster::new(4);
    cluster.begin();
    cluster.run_until(0, UpdateStep::Restarting);
    cluster.reports.insert(4, UpdateReport::default());
    cluster.fail_node(4);
    cluster.state.group.as_mut().unwrap().ack_set.remove(&4);
    cluster.state.group.as_mut().unwrap().members.remove(&4);
    cluster.apply(&Command::Remove { node: 4 });
    let ended = cluster.run_to_end(10);
    assert_eq!(ended.stopped.as_deref(), Some("node 4 is no longer a member"));
}

#[test]
fn node_in_trial_period_blocks_next_rollout() {
    let mut cluster = TestCluster::new(3);
    *cluster.reports.get_mut(&4).unwrap() =
        UpdateReport { running_version: NEW_VERSION.into(), confirmed: false, ..UpdateReport::default() };
    let reasons = rollout_blockers(&cluster.view(), &image(), false);
    assert!(
        reasons.len() == 1 && reasons[0].contains("n4 runs 2, which is still in its trial period"),
        "{reasons:?}"
    );
}

#[test]
fn later_fetch_timeout_stops_rollout() {
    let mut cluster = TestCluster::new(3);
    cluster.begin();
    cluster.run_until(0, UpdateStep::Settling);
    cluster.reports.remove(&3);
    let ended = cluster.run_to_end(FETCH_TIMEOUT_MS / 1_000 + 200);
    assert!(ended.stopped.unwrap().contains("n3 has not fetched the image"));
}

#[test]
fn drained_node_stays_drained_and_new_master_continues() {
    let mut cluster = TestCluster::new(4);
    cluster.state.apply(900, &Command::Drain { node: 5 }).unwrap();
    let turns = update_order(&cluster.view(), &image());
    let begin = RolloutEntry::Begin {
        image: image(),
        holder: 4,
        turns,
        with_pause: true,
        watch_ms: DEFAULT_OBSERVATION_MS,
        at_ms: 1_000,
    };
    cluster.apply(&Command::Update(begin));
    for _ in 0..500 {
        cluster.tick();
        // A new master with empty state takes over every second, except during the last minute of a node's
        // update.
        let settles =
            cluster.state.rollout.as_ref().unwrap().current().is_some_and(|t| t.step == UpdateStep::Settling);
        if !settles {
            cluster.planner = Planner::default();
        }
    }
    assert_eq!(cluster.state.rollout.as_ref().unwrap().stopped, None);
    assert!(!cluster.state.rollout.as_ref().unwrap().is_in_progress());
    assert!(cluster.state.nodes[&5].draining && !cluster.state.nodes[&4].draining);
}

#[test]
fn single_node_update_requires_with_pause() {
    let mut cluster = TestCluster::new(3);
    for id in [2, 3] {
        cluster.state.nodes.remove(&id);
        cluster.reports.remove(&id);
    }
    cluster.state.group = Some(Group::new(4));
    cluster.me = 4;
    let view = RolloutView { tolerated_failures: 0, ..cluster.view() };
    let reasons = rollout_blockers(&view, &image(), false);
    assert!(reasons.len() == 1 && reasons[0].contains("--with-pause"), "{reasons:?}");
    assert_eq!(rollout_blockers(&view, &image(), true), Vec::<String>::new());
    let turns = update_order(&view, &image());
    let begin = RolloutEntry::Begin {
        image: image(),
        holder: 4,
        turns,
        with_pause: true,
        watch_ms: DEFAULT_OBSERVATION_MS,
        at_ms: 0,
    };
    cluster.apply(&Command::Update(begin));
    let mut restarts = 0;
    for _ in 0..100 {
        cluster.now_ms += 1_000;
        let view = RolloutView { tolerated_failures: 0, ..cluster.view() };
        let next = cluster.planner.clone().plan(&view);
        if let Some(command) = &next.command {
            assert!(!matches!(command, Command::Drain { .. }), "{command}");
            cluster.index += 1;
            cluster.state.apply(cluster.index, command).unwrap();
        }
        for node_command in next.node_commands.values() {
            let report = cluster.reports.get_mut(&4).unwrap();
            match node_command.action {
                UpdateAction::Fetch => {}
                UpdateAction::Write => report.next_boot_version = NEW_VERSION.into(),
                UpdateAction::Restart => {
                    (restarts, report.running_version) = (restarts + 1, NEW_VERSION.into());
                }
            }
        }
        if restarts > 0 {
            break;
        }
    }
    assert_eq!(restarts, 1, "{:?}", cluster.state.rollout);
}

#[test]
fn reports_all_blockers_together() {
    let mut cluster = TestCluster::new(3);
    cluster.fail_node(3);
    cluster.reports.get_mut(&2).unwrap().free_bytes = 10 << 20;
    cluster.reports.get_mut(&4).unwrap().unsupported_reason = "it runs from its medium".into();
    let reasons = rollout_blockers(&cluster.view(), &image(), false).join("\n");
    for expected in [
        "n3 is down: start it, or remove it",
        "n2 has 10 MiB free for the image, but 164 MiB are required",
        "n4: it runs from its medium",
        "cannot tolerate a node failure now (one node is offline)",
    ] {
        assert!(reasons.contains(expected), "{reasons}");
    }
    let mut cluster = TestCluster::new(3);
    cluster.reports.values_mut().for_each(|report| report.running_version = NEW_VERSION.into());
    assert_eq!(rollout_blockers(&cluster.view(), &image(), false), ["all nodes already run 2"]);
}
