use super::*;
use crate::database::{Entry, Planner, ReplicationMode, ServerStatus, SupervisorCommand, SupervisorState};

fn set(nodes: &[NodeId]) -> BTreeSet<NodeId> {
    nodes.iter().copied().collect()
}

/// Returns a database replication group of nodes 2 (primary), 3 and 4. In [`ReplicationMode::Sync`], nodes 3
/// and 4 acknowledge.
fn group(mode: ReplicationMode) -> Group {
    let mut group = Group::new(2);
    for node in [3, 4] {
        group.apply(&Entry::Joined { node }).unwrap();
    }
    for node in [2, 3, 4] {
        group.apply(&Entry::Verified { epoch: 1, node }).unwrap();
    }
    if mode != ReplicationMode::Single {
        for entry in
            [Entry::Grow { epoch: 1, node: 3 }, Entry::Grow { epoch: 1, node: 4 }, Entry::Waits { epoch: 1 }]
        {
            group.apply(&entry).unwrap();
        }
    }
    if mode == ReplicationMode::Sync {
        group.apply(&Entry::Sync { epoch: 1 }).unwrap();
    }
    group
}

fn failing_over_group(mode: ReplicationMode) -> Group {
    let mut group = group(mode);
    group.apply(&Entry::FailoverStart { epoch: 2, prefer: None }).unwrap();
    group
}

fn replica(seq: u64) -> MemberReport {
    let local = ServerStatus {
        up: true,
        instance: 1,
        read_only: true,
        source: Some(2),
        io: true,
        sql: true,
        io_seq: seq,
        applied_seq: seq,
        binlog_seq: seq,
        ..ServerStatus::default()
    };
    MemberReport {
        seen_round: u64::MAX,
        local,
        memory: SupervisorState { instance: 1, complete: true, ..SupervisorState::default() },
    }
}

fn restarted(seq: u64) -> MemberReport {
    let mut report = replica(seq);
    report.memory.complete = false;
    report
}

fn down(broken: bool) -> MemberReport {
    MemberReport {
        seen_round: u64::MAX,
        local: ServerStatus { broken, ..ServerStatus::default() },
        memory: SupervisorState::default(),
    }
}

#[test]
fn reports_nodes_that_block_failover() {
    let blocked_on = |group: &Group, live: &[NodeId], node3_report: MemberReport| {
        let reports = BTreeMap::from([(3, node3_report), (4, replica(9))]);
        blocked_failover(group, &set(live), &reports)
            .map(|wait| (wait.waiting_for, wait.restarted, wait.best))
    };
    let single = group(ReplicationMode::Single);
    assert_eq!(blocked_on(&single, &[2, 3, 4], replica(5)), None, "the primary is live");
    assert_eq!(blocked_on(&single, &[3, 4], replica(5)), Some((set(&[2]), set(&[]), Some(4))));
    assert_eq!(
        blocked_on(&group(ReplicationMode::Waiting), &[3, 4], replica(12)),
        Some((set(&[2]), set(&[]), Some(3)))
    );
    assert_eq!(
        blocked_on(&group(ReplicationMode::Sync), &[3, 4], replica(5)),
        None,
        "a normal failover starts"
    );
    let sync = failing_over_group(ReplicationMode::Sync);
    assert_eq!(blocked_on(&sync, &[3, 4], replica(5)), None, "the whole ack set is live");
    assert_eq!(blocked_on(&sync, &[3], replica(5)), Some((set(&[2, 4]), set(&[]), Some(3))));
    assert_eq!(blocked_on(&sync, &[3, 4], restarted(5)), Some((set(&[2]), set(&[3]), Some(4))));
    assert_eq!(blocked_on(&sync, &[3], down(false)), Some((set(&[2, 4]), set(&[3]), None)));
}

/// (group, live nodes, report of node 3, node to adopt, nodes declared lost, expected result). Node 4 is at
/// position 9.
type Case<'a> = (&'a Group, &'a [NodeId], MemberReport, NodeId, &'a [NodeId], Result<(), AdoptError>);

#[test]
fn validates_adoption_requests() {
    use AdoptError::*;
    let single = group(ReplicationMode::Single);
    let sync = failing_over_group(ReplicationMode::Sync);
    let cases: [Case<'_>; 13] = [
        (&single, &[3, 4], replica(9), 3, &[2], Ok(())),
        (&single, &[3, 4], replica(12), 3, &[2], Ok(())),
        (&single, &[3, 4], replica(5), 3, &[2], Err(HasNewerData(4, 9))),
        (&single, &[3, 4], down(true), 3, &[2], Err(NoCopy(3))),
        (&single, &[3, 4], down(false), 4, &[2], Err(UnknownPosition(3))),
        (&single, &[3, 4], down(true), 4, &[2], Ok(())),
        (&single, &[2, 3, 4], replica(9), 3, &[2], Err(NodeLive(2))),
        (&single, &[3, 4], replica(9), 3, &[2, 4], Err(NodeLive(4))),
        (&single, &[3], replica(5), 3, &[2], Err(NotDeclaredLost(4))),
        (&single, &[3], replica(5), 3, &[2, 4], Ok(())),
        (&single, &[3], replica(5), 2, &[2, 4], Err(NotMember(2))),
        (&sync, &[3, 4], replica(9), 3, &[2], Err(NotNeeded)),
        (&sync, &[3, 4], restarted(9), 3, &[2], Ok(())),
    ];
    for (number, (group, live, node3_report, node, without, expected)) in cases.into_iter().enumerate() {
        let reports = BTreeMap::from([(3, node3_report), (4, replica(9))]);
        let got = check_adoption(group, &set(live), &reports, node, &set(without));
        assert_eq!(got, expected, "case {number}");
        if let Err(error) = got {
            assert!(!error.describe(|node| format!("n{node}")).is_empty());
        }
    }
}

struct PlannerHarness {
    group: Group,
    planner: Planner,
    reports: BTreeMap<NodeId, MemberReport>,
    live: BTreeSet<NodeId>,
    now_ms: i64,
}

impl PlannerHarness {
    fn plan_once(&mut self) -> (Option<Entry>, Option<SupervisorCommand>) {
        self.now_ms += 100;
        let plan = self.planner.plan(&self.group, &self.live, &self.reports, 4, |_| false, self.now_ms);
        (plan.entry, plan.commands.get(&3).cloned())
    }
}

/// The copy is frozen and detached before the promotion is proposed. No node is commanded to lead before
/// then.
#[test]
fn adoption_follows_normal_failover_steps() {
    let mut group = group(ReplicationMode::Single);
    let mut harness = PlannerHarness {
        planner: Planner::default(),
        reports: BTreeMap::from([(3, replica(5))]),
        live: set(&[3]),
        now_ms: 0,
        group: group.clone(),
    };
    for _ in 0..100 {
        let (entry, command) = harness.plan_once();
        assert_eq!(entry, None, "no copy is adopted without an operator");
        assert!(matches!(command, Some(SupervisorCommand::Follow { .. })));
    }
    group.apply(&Entry::Adopt { epoch: 2, node: 3, without: set(&[2, 4]) }).unwrap();
    harness.group = group;
    assert_eq!(harness.plan_once(), (None, Some(SupervisorCommand::Freeze { epoch: 2 })));
    let report = harness.reports.get_mut(&3).unwrap();
    // The server restarts in between. It loses its unapplied transactions and has to be started first.
    *report = down(false);
    assert!(matches!(harness.plan_once().1, Some(SupervisorCommand::Follow { acks: true, .. })));
    *harness.reports.get_mut(&3).unwrap() = restarted(7);
    assert_eq!(harness.plan_once(), (None, Some(SupervisorCommand::Freeze { epoch: 2 })));
    let report = harness.reports.get_mut(&3).unwrap();
    (report.local.io, report.memory.frozen, report.local.binlog_seq) = (false, Some(2), 6);
    assert_eq!(harness.plan_once(), (None, Some(SupervisorCommand::Detach { epoch: 2, upto: 7 })));
    let report = harness.reports.get_mut(&3).unwrap();
    (report.local.source, report.local.binlog_seq, report.memory.detached) = (None, 7, Some(2));
    // The old primary returns in time, so no data has to be discarded.
    harness.live.insert(2);
    harness.reports.insert(2, down(false));
    assert!(matches!(harness.plan_once().0, Some(Entry::Promoted { primary: 2, .. })));
    harness.live.remove(&2);
    harness.reports.remove(&2);
    let (entry, command) = harness.plan_once();
    assert_eq!(entry, Some(Entry::Promoted { epoch: 2, primary: 3, base_seq: 7 }));
    assert_eq!(
        command,
        Some(SupervisorCommand::Detach { epoch: 2, upto: 7 }),
        "the new primary opens only after the promotion is committed"
    );
    harness.group.apply(&entry.unwrap()).unwrap();
    harness.live.insert(2);
    harness.reports.insert(2, replica(20));
    let plan =
        harness.planner.plan(&harness.group, &harness.live, &harness.reports, 4, |_| false, harness.now_ms);
    assert!(
        matches!(
            plan.commands.get(&3),
            Some(SupervisorCommand::Lead { epoch: 2, sync: false, install: false, .. })
        ),
        "{plan:?}"
    );
    assert!(
        matches!(
            plan.commands.get(&2),
            Some(SupervisorCommand::Follow { primary: 3, acks: false, verify: true, .. })
        ),
        "the old primary must be verified: {plan:?}"
    );
}

#[test]
fn complete_ack_set_overrides_adoption() {
    let mut group = failing_over_group(ReplicationMode::Sync);
    group.apply(&Entry::Adopt { epoch: 2, node: 3, without: set(&[2, 4]) }).unwrap();
    let frozen = |seq: u64| {
        let mut report = replica(seq);
        (report.local.io, report.memory.frozen) = (false, Some(2));
        report
    };
    let reports = BTreeMap::from([(3, frozen(5)), (4, frozen(9))]);
    let plan = Planner::default().plan(&group, &set(&[3, 4]), &reports, 3, |_| false, 0);
    assert_eq!(
        plan.commands.get(&4),
        Some(&SupervisorCommand::Detach { epoch: 2, upto: 9 }),
        "node 4 has received more"
    );
}
