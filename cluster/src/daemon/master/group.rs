//! The master's side of a database group: collects the supervisors' reports, responds with commands and
//! proposes Raft entries.

use super::propose;
use crate::daemon::member::Member;
use crate::daemon::messages::{GroupKnowledge, GroupOrder, GroupReport, POKE};
use crate::daemon::{Agent, locked};
use crate::database::{Applied, Disks, Entry, Group, Moved, Order, Planner, Report, Wait, applied, waits};
use crate::raft_node::RaftView;
use crate::state::{ClusterState, Command, NodeState};
use elpis_node_api::{DatabaseKind, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Timeout for asking a node to renew immediately.
const POKE_LIMIT: Duration = Duration::from_millis(400);

/// The master's state for one database group, valid for one term.
#[derive(Debug, Default)]
pub(super) struct Standing {
    inner: Mutex<Inner>,
    /// Whether a Raft entry is in flight.
    proposing: AtomicBool,
}

#[derive(Debug, Default)]
struct Inner {
    term: u64,
    planner: Planner,
    reports: BTreeMap<NodeId, Report>,
    disks: BTreeMap<NodeId, Disks>,
    round: u64,
    orders: BTreeMap<NodeId, Order>,
    /// Positions that the members have applied.
    applied: Applied,
    /// The change of primary in progress, as observed by this master.
    moving: Option<Moving>,
}

#[derive(Clone, Debug)]
struct Moving {
    began_boot_ms: i64,
    line: Moved,
    promoted: bool,
}

impl Standing {
    /// Clears the state; called when this node is not the master.
    pub(super) fn forget(&self) {
        *locked(&self.inner) = Inner::default();
    }

    /// Returns the latest report and the replication lag of each node.
    pub(super) fn reports(&self, now_ms: i64) -> BTreeMap<NodeId, GroupKnowledge> {
        let inner = locked(&self.inner);
        let know = |node: &NodeId, report: &Report| GroupKnowledge {
            lag_ms: inner.planner.lag_ms(report, now_ms),
            disks: inner.disks.get(node).cloned().unwrap_or_default(),
            report: report.clone(),
        };
        inner.reports.iter().map(|(node, report)| (*node, know(node, report))).collect()
    }

    /// Stores a node's report.
    pub(super) fn heard(&self, term: u64, node: NodeId, told: GroupReport) {
        let mut inner = locked(&self.inner);
        inner.in_term(term);
        inner.reports.insert(node, told.report);
        inner.disks.insert(node, told.disks);
    }

    /// Returns the missing nodes that the group is waiting for, if any.
    pub(super) fn waits(&self, state: &ClusterState) -> Option<Wait> {
        let inner = locked(&self.inner);
        let group = state.group.as_ref()?;
        // A newly elected master may not have reports from all nodes yet.
        waits(group, &state.live_nodes(), &inner.reports)
    }

    /// Returns the nodes that have a dedicated disk for `what`.
    fn with_disk(&self, what: &str) -> BTreeSet<NodeId> {
        let inner = locked(&self.inner);
        let with = inner.disks.iter().filter(|(_, disks)| disks.disks.iter().any(|disk| disk.what == what));
        with.map(|(node, _)| *node).collect()
    }

    /// Returns the current command for a node.
    pub(super) fn order(&self, node: NodeId) -> Option<GroupOrder> {
        let inner = locked(&self.inner);
        let order = inner.orders.get(&node)?.clone();
        Some(GroupOrder { round: inner.round, order, applied: Some(inner.applied.clone()) })
    }
}

impl Inner {
    fn in_term(&mut self, term: u64) {
        if self.term != term {
            *self = Inner { term, ..Inner::default() };
        }
    }
}

/// The current time on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) boot_ms: i64,
    /// Cluster time in Unix milliseconds.
    pub(super) cluster_ms: i64,
}

/// Runs the planner on the latest reports, and immediately notifies the nodes whose command changed.
pub(super) fn plan(
    agent: &Arc<Agent>,
    member: &Arc<Member>,
    view: &RaftView,
    state: &ClusterState,
    kind: DatabaseKind,
    now: Now,
) {
    let Some(group) = state.group_of(kind) else { return };
    let standing = member.leading.groups.of(kind);
    let own_disks = match kind {
        DatabaseKind::Main => BTreeSet::new(),
        DatabaseKind::History => member.leading.groups.main.with_disk("history"),
    };
    let (entry, changed, said, plan_why) = {
        let mut inner = locked(&standing.inner);
        inner.in_term(view.term);
        let live = state.live_nodes();
        inner.reports.retain(|node, _| live.contains(node));
        inner.disks.retain(|node, _| live.contains(node));
        let removed = |node| state.nodes.get(&node).is_none_or(|node| node.state == NodeState::Removed);
        let gone = |node| match kind {
            DatabaseKind::Main => removed(node) || state.sheds_copy(node),
            DatabaseKind::History => removed(node) || state.lacks_history(node, &own_disks),
        };
        inner.applied = applied(group, &inner.reports);
        let Inner { planner, reports, .. } = &mut *inner;
        let plan = match state.rests(kind) {
            true => planner.rest(reports),
            false => planner.plan(group, &live, reports, member.id(), gone, now.boot_ms),
        };
        let differs = |(node, order): &(&NodeId, &Order)| {
            inner.orders.get(node).is_none_or(|before| discriminant(before) != discriminant(*order))
        };
        let changed: Vec<NodeId> = plan.orders.iter().filter(differs).map(|(node, _)| *node).collect();
        (inner.round, inner.orders) = (plan.round, plan.orders);
        let said = inner.follow_move(group, plan.why, now);
        (plan.entry, changed, said, plan.why)
    };
    let name =
        |node: NodeId| state.nodes.get(&node).map_or_else(|| node.to_string(), |node| node.name.clone());
    let what = kind.words();
    let said = match said {
        Some(Said::Began) => {
            let why = if plan_why.is_empty() { "requested by an operator" } else { plan_why };
            let text = format!("replacing {} as primary of the {what}: {why}", name(group.primary));
            agent.note(None, "database", &text);
            None
        }
        Some(Said::Opened(line)) => {
            let text = format!(
                "{} is now primary of the {what}, epoch {}: promoted after {} ms, accepting \
                 connections after {} ms",
                name(line.to),
                line.epoch,
                line.promoted_ms,
                line.opened_ms
            );
            agent.note(None, "database", &text);
            Some(Entry::Moved(line))
        }
        None => None,
    };
    let entry = said.or(entry);
    for node in changed {
        poke(agent, member, node);
    }
    if let Some(entry) = entry
        && !standing.proposing.swap(true, Ordering::SeqCst)
    {
        let routine = matches!(entry, Entry::Verified { .. } | Entry::Joined { .. });
        if !routine {
            tracing::info!(?entry, what, "proposing a database group change");
        }
        let entry = Command::group(kind, entry);
        propose(agent, member, view.term, entry, move |leading| &leading.groups.of(kind).proposing);
    }
}

enum Said {
    Began,
    Opened(Moved),
}

impl Inner {
    /// Tracks a change of primary. Returns an event when the change starts, and another with the record to
    /// store when it completes.
    fn follow_move(&mut self, group: &Group, why: &str, now: Now) -> Option<Said> {
        let begins = (!why.is_empty() || group.failing_over) && self.moving.is_none();
        if begins {
            let reason = if why.is_empty() { "requested by an operator" } else { why };
            let line = Moved {
                epoch: group.epoch + 1,
                from: group.primary,
                at_ms: now.cluster_ms,
                reason: reason.to_owned(),
                ..Moved::default()
            };
            self.moving = Some(Moving { began_boot_ms: now.boot_ms, line, promoted: false });
            return Some(Said::Began);
        }
        let moving = self.moving.as_mut()?;
        if group.adopting.is_some() {
            "requested by an operator, without the lost nodes".clone_into(&mut moving.line.reason);
        }
        if group.failing_over || group.epoch < moving.line.epoch {
            return None;
        }
        let passed = now.boot_ms - moving.began_boot_ms;
        if !moving.promoted {
            (moving.promoted, moving.line.promoted_ms, moving.line.to) = (true, passed, group.primary);
        }
        let opened = |report: &Report| report.memory.leading == Some(group.epoch);
        if !self.reports.get(&group.primary).is_some_and(opened) {
            return None;
        }
        let mut line = self.moving.take()?.line;
        (line.epoch, line.opened_ms) = (group.epoch, passed);
        Some(Said::Opened(line))
    }
}

fn poke(agent: &Agent, member: &Arc<Member>, node: NodeId) {
    let member = Arc::clone(member);
    agent.tasks.spawn(async move {
        if node == member.id() {
            member.renew_now.notify_one();
        } else {
            let called = tokio::time::timeout(POKE_LIMIT, member.node.call(node, POKE, Vec::new())).await;
            if !matches!(called, Ok(Ok(_))) {
                tracing::debug!(
                    node,
                    "failed to notify a node of its new command; it will receive the command with its \
                     next renewal"
                );
            }
        }
    });
}
