//! A simulated group of three servers that follow every command, for planner tests.

use super::{Order, Planner, Report};
use crate::database::disk_space::Room;
use crate::database::group::{Entry, Group};
use crate::database::supervise::{Local, Memory};
use elpis_node_api::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Returns a group with node 2 as the primary and nodes 3 and 4 in the ack set.
fn sync() -> Group {
    let mut group = Group::new(2);
    let entries = [3, 4].map(|node| Entry::Joined { node }).into_iter();
    let entries = entries.chain([2, 3, 4].map(|node| Entry::Verified { epoch: 1, node }));
    let entries = entries.chain([3, 4].map(|node| Entry::Grow { epoch: 1, node }));
    for entry in entries.chain([Entry::Waits { epoch: 1 }, Entry::Sync { epoch: 1 }]) {
        group.apply(&entry).unwrap();
    }
    group
}

/// A cluster whose servers follow every command. Each node has its own disk level.
pub(super) struct World {
    pub(super) group: Group,
    pub(super) planner: Planner,
    pub(super) rooms: BTreeMap<NodeId, Room>,
    /// Whether the primary's write probe succeeds.
    pub(super) writes: bool,
    /// The replicas that can reach the primary.
    pub(super) connected: BTreeSet<NodeId>,
    /// The nodes whose servers respond.
    pub(super) answering: BTreeSet<NodeId>,
    /// The nodes that should hold no copy.
    pub(super) leaving: BTreeSet<NodeId>,
    /// The latest commands.
    pub(super) orders: BTreeMap<NodeId, Order>,
    pub(super) now_ms: i64,
    pub(super) moves: Vec<(i64, NodeId, &'static str)>,
}

impl World {
    pub(super) fn new(rooms: [Room; 3]) -> World {
        World {
            group: sync(),
            planner: Planner::default(),
            rooms: (2..).zip(rooms).collect(),
            writes: true,
            connected: [2, 3, 4].into(),
            answering: [2, 3, 4].into(),
            leaving: BTreeSet::new(),
            orders: BTreeMap::new(),
            now_ms: 0,
            moves: Vec::new(),
        }
    }

    pub(super) fn report(&self, node: NodeId, seq: u64) -> Report {
        let epoch = self.group.epoch + u64::from(self.group.failing_over);
        let leads = node == self.group.primary && !self.group.failing_over;
        let freezes = self.group.failing_over && node != self.group.primary;
        let local = Local {
            // The old primary is killed before the new one opens.
            up: !(self.group.failing_over && node == self.group.primary),
            answers: self.answering.contains(&node),
            instance: 1,
            writes: leads && self.writes,
            read_only: !leads,
            source: (!leads).then_some(self.group.primary),
            io: !leads && self.connected.contains(&node),
            sql: !leads,
            connected: !leads && self.connected.contains(&node),
            acks: true,
            same: true,
            room: self.rooms[&node],
            io_seq: seq,
            applied_seq: seq,
            binlog_seq: seq,
            ..Local::default()
        };
        let memory = Memory {
            instance: 1,
            whole: true,
            frozen: freezes.then_some(epoch),
            detached: freezes.then_some(epoch),
            leading: leads.then_some(epoch),
            fenced: leads.then_some(epoch),
            synced: true,
            dropped: self.leaving.clone(),
            ..Memory::default()
        };
        Report { echo: u64::MAX, local, memory }
    }

    /// Runs a planning round every 200 ms. `positions` holds each node's position.
    pub(super) fn run(&mut self, ms: i64, have: [u64; 3]) {
        let live: BTreeSet<NodeId> = (2..5).collect();
        let until = self.now_ms + ms;
        while self.now_ms < until {
            self.now_ms += 200;
            let reports = (2..).zip(have).map(|(node, seq)| (node, self.report(node, seq))).collect();
            let plan = self.planner.plan(
                &self.group,
                &live,
                &reports,
                2,
                |node| self.leaving.contains(&node),
                self.now_ms,
            );
            self.orders = plan.orders;
            if !plan.why.is_empty() {
                self.moves.push((self.now_ms, 0, plan.why));
            }
            let Some(entry) = plan.entry else { continue };
            let promoted = matches!(entry, Entry::Promoted { .. });
            self.group.apply(&entry).unwrap();
            if let (true, Some(last)) = (promoted, self.moves.last_mut()) {
                last.1 = self.group.primary;
            }
        }
    }
}
