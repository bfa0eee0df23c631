//! Plans the next Raft entry for a database group and the command for each supervisor.

mod disk;
mod handover;
mod isolated;
mod leaving;
#[cfg(test)]
mod test_cluster;

use super::disk_space::Room;
use super::group::{Entry, Group, Mode};
use super::supervise::{Local, Memory};
use super::throttle::Pace;
use crate::mutants;
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How long a member of the ack set may fail to acknowledge before it is removed from the set.
const SHRINK_MS: i64 = 5_000;
/// How long a primary that has lost all acknowledging replicas waits before it continues alone. A group of
/// two waits less, because no other replica could take over.
const ALONE_MS: i64 = 10_000;
const ALONE_OF_TWO_MS: i64 = 5_000;
/// How long a working primary stays in its epoch before it hands over because its disk is nearly full or its
/// node should hold no copy. The delay prevents back-to-back switchovers.
const GIVE_AWAY_MS: i64 = 10_000;
/// How long a primary's write probe may fail before the primary is replaced.
const PROBE_MS: i64 = 2_000;
/// How long a primary on a live node may be unreachable for all replicas before it is replaced. This is
/// longer than a replica needs to reconnect.
const ISOLATED_MS: i64 = 3_000;
/// How long a primary may take to open its database proxy before it is replaced.
const OPEN_MS: i64 = 5_000;
/// The maximum lag at which a replica is caught up enough to acknowledge commits.
const NEAR_MS: i64 = 1_000;
/// The lag above which a replica is removed from the ack set, because a failover would have to wait for it.
const FAR_MS: i64 = 5_000;
/// In a planned switchover, how long the next primary may keep receiving the current primary's remaining
/// transactions.
const HAND_OVER_MS: i64 = 1_500;
/// The longest time a failover waits for the old primary's node, if it is live, to report that its server has
/// exited.
const CLOSED_MS: i64 = 8_000;
/// How long the primary must be absent before a candidate whose server is down is started, so that an
/// operator can then choose that candidate.
const ABSENT_MS: i64 = 120_000;
/// How long a failover waits for all candidates to freeze before it promotes the old primary again, provided
/// that the old primary reports.
const FREEZE_MS: i64 = 3_000;

/// The state that a supervisor should bring about. Commands are repeated, and a supervisor follows the latest
/// one it has received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Do nothing.
    #[default]
    Hold,
    /// Be the primary of this epoch. `sync`: wait for acknowledgements. `blocked`: stop these nodes from
    /// replicating, and prove that the other replicas hold every commit that these had acknowledged.
    /// `install`: the first copy may be created on this node. `slow_ms`: the delay per statement for writers,
    /// which lets lagging replicas catch up.
    Lead { epoch: u64, sync: bool, blocked: BTreeSet<NodeId>, install: bool, slow_ms: u32 },
    /// Replicate from the primary. `verify`: check whether the rows match the primary's.
    Follow { primary: NodeId, acks: bool, reach: Option<Reach>, verify: bool },
    /// Step down as the primary in a planned switchover: accept no statements, write nothing, and let the
    /// replicas receive the remaining transactions.
    Yield,
    /// Stop receiving, and keep everything received so far.
    Freeze { epoch: u64 },
    /// Apply everything up to `upto`, then disconnect from the replication source.
    Detach { epoch: u64, upto: u64 },
    /// Kill the server immediately, without a clean shutdown.
    Kill,
    /// Discard the copy and reseed it from the primary.
    Rebuild { primary: NodeId },
}

/// A position that the primary had after a replica connected to it. The replica is complete again once it has
/// received this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The instance of the replica's server, and how many times that instance had started replicating.
    pub instance: u64,
    pub follows: u64,
    pub seq: u64,
}

/// A supervisor's report to the master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The latest round of commands that the supervisor had followed when it read the server's status.
    pub echo: u64,
    pub local: Local,
    /// The supervisor's state for the running server instance. State from another instance is meaningless.
    pub memory: Memory,
}

/// The result of one planning round.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of this round, which is sent with the commands.
    pub round: u64,
    pub orders: BTreeMap<NodeId, Order>,
    pub entry: Option<Entry>,
    /// The reason for the failover, if `entry` starts one.
    pub why: &'static str,
}

/// The leader's planning state, which is reset in every new term.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    round: u64,
    /// The epoch of the previous round, and the first round in that epoch.
    epoch_since: (u64, u64),
    /// For each node, the first round in which its server instance was seen connected since it last started
    /// replicating.
    connected: BTreeMap<NodeId, ((u64, u64), u64)>,
    /// For each node outside the ack set, the first round in which it was outside.
    outside: BTreeMap<NodeId, u64>,
    /// The round since which the primary has been instructed to wait for acknowledgements.
    sync_since: Option<u64>,
    pace: Pace,
    /// The members that are being removed from the ack set (`evicting`), and those whose removal has been
    /// proposed (`shrinking`). The latter stay blocked until the entry is applied, because they could
    /// otherwise acknowledge a commit in the meantime.
    away: BTreeSet<NodeId>,
    shrinking: BTreeSet<NodeId>,
    /// The epoch that this planner saw without a failover. Cleared when a failover commands a freeze.
    steady: Option<u64>,
    /// The time since which each condition has held, by node and condition name.
    since: BTreeMap<(NodeId, &'static str), i64>,
}

impl Planner {
    /// Returns how long the condition has held without interruption, in milliseconds, or -1 if it does not
    /// hold now.
    fn lasting(&mut self, node: NodeId, what: &'static str, is: bool, now_ms: i64) -> i64 {
        if !is {
            self.since.remove(&(node, what));
            return -1;
        }
        now_ms - *self.since.entry((node, what)).or_insert(now_ms)
    }

    /// Returns the replication lag of a node's copy, or `None` if it is unknown.
    #[must_use]
    pub fn lag_ms(&self, report: &Report, now_ms: i64) -> Option<u64> {
        self.pace.lag_ms(report.local.applied_seq, now_ms).map(|lag| u64::try_from(lag).unwrap_or(0))
    }

    /// Returns a plan that stops all servers, for a group that is no longer needed.
    pub fn rest(&mut self, reports: &BTreeMap<NodeId, Report>) -> Plan {
        self.round += 1;
        let orders = reports.keys().map(|node| (*node, Order::Kill)).collect();
        Plan { round: self.round, orders, entry: None, why: "" }
    }

    /// Runs one planning round. `live` holds the nodes with a session; the copies on all other nodes cannot
    /// be relied on. `me` is the leader. `is_excluded` returns whether a node was removed from the cluster or
    /// should hold no copy.
    pub fn plan(
        &mut self,
        group: &Group,
        live: &BTreeSet<NodeId>,
        reports: &BTreeMap<NodeId, Report>,
        me: NodeId,
        gone: impl Fn(NodeId) -> bool,
        now_ms: i64,
    ) -> Plan {
        self.round += 1;
        let epoch = group.epoch + u64::from(group.failing_over);
        if self.epoch_since.0 != epoch {
            self.epoch_since = (epoch, self.round);
            self.since.clear();
            self.sync_since = None;
            self.pace = Pace::default();
            (self.away, self.shrinking) = (BTreeSet::new(), BTreeSet::new());
        }
        // Only use reports made after a command of this epoch.
        let current: BTreeMap<NodeId, &Report> = reports
            .iter()
            .filter(|(node, report)| live.contains(node) && report.echo >= self.epoch_since.1)
            .map(|(node, report)| (*node, report))
            .collect();
        let mut plan = Plan { round: self.round, orders: BTreeMap::new(), entry: None, why: "" };
        if group.failing_over {
            self.fail_over(group, live, &current, me, now_ms, &mut plan);
        } else {
            let leaving = group.members.keys().copied().filter(|node| gone(*node)).collect();
            self.lead(group, live, &current, &leaving, now_ms, &mut plan);
            // A node without a copy gets one, unless it should hold none. In that case its server is stopped.
            let without =
                reports.keys().filter(|node| live.contains(node) && !group.members.contains_key(node));
            let (bare, new): (Vec<NodeId>, Vec<NodeId>) = without.partition(|node| gone(**node));
            plan.orders.extend(bare.into_iter().map(|node| (node, Order::Kill)));
            let entry = new.first().map(|node| Entry::Joined { node: *node });
            plan.entry = plan.entry.or(entry);
            let bound = |node: &NodeId| *node == group.primary || group.ack_set.contains(node);
            let left = group.members.keys().find(|node| gone(**node) && !bound(node));
            plan.entry = plan.entry.or(left.map(|node| Entry::Left { node: *node }));
        }
        plan
    }

    fn fail_over(
        &mut self,
        group: &Group,
        live: &BTreeSet<NodeId>,
        current: &BTreeMap<NodeId, &Report>,
        me: NodeId,
        now_ms: i64,
        plan: &mut Plan,
    ) {
        let (epoch, primary, heirs) = (group.epoch + 1, group.primary, group.heirs());
        let stands = |node: &NodeId| {
            current.get(node).copied().filter(|report| {
                // A replica that has stopped applying would never reach the end of what it received.
                let applies = report.local.sql || report.local.applied_seq >= report.local.received();
                report.local.up && report.memory.frozen == Some(epoch) && applies
            })
        };
        // A replica that has restarted since has lost transactions that it had received.
        let whole = |report: &Report| report.memory.whole || mutants::on("restarted-acker-counts");
        let is_frozen = |node: &NodeId| stands(node).is_some_and(whole);
        let frozen: BTreeSet<NodeId> = heirs.iter().copied().filter(is_frozen).collect();
        let enough = frozen == heirs || (mutants::on("promotion-without-a-member") && !frozen.is_empty());
        let all = !heirs.is_empty() && enough;
        let waited = self.lasting(primary, "failing over", true, now_ms);
        // Never undo a freeze, because a report of the frozen state may still be in flight. A leader that did
        // not see this failover start cannot know whether a freeze was commanded.
        let began_here = self.steady == Some(group.epoch);
        let may_hand_over = began_here && waited < HAND_OVER_MS;
        if may_hand_over && handover::is_on(group, current) {
            // Planned switchover: the primary stops writing, and the preferred candidate receives the
            // remaining transactions.
            plan.orders.insert(primary, Order::Yield);
            for node in &heirs {
                let order = Order::Follow { primary, acks: true, reach: None, verify: false };
                plan.orders.insert(*node, order);
            }
            return;
        }
        self.steady = None;
        let absent = self.lasting(primary, "absent", !live.contains(&primary), now_ms);
        for node in heirs.iter().chain(&group.adopting) {
            let down = current.get(node).is_some_and(|report| !report.local.up && !report.local.broken);
            let starts = down && (absent >= ABSENT_MS || group.adopting == Some(*node));
            // Start the server as an acknowledging replica, so that it is never treated as having lost
            // nothing.
            let follow = Order::Follow { primary, acks: true, reach: None, verify: false };
            plan.orders.insert(*node, if starts { follow } else { Order::Freeze { epoch } });
        }
        plan.orders.insert(primary, if all { Order::Kill } else { Order::Hold });
        // An operator's choice applies only while neither the primary nor all candidates have returned.
        let adopted = group.adopting.filter(|_| !all && !live.contains(&primary));
        if let Some(node) = adopted {
            if let Some(report) = stands(&node) {
                let upto = report.local.received();
                plan.orders.insert(node, Order::Detach { epoch, upto });
                if report.memory.detached == Some(epoch) && report.local.binlog_seq >= upto {
                    plan.entry = Some(Entry::Promoted { epoch, primary: node, base_seq: upto });
                }
            }
        } else if all {
            // Choose the candidate that received the most. Among equals, avoid the master's node, because the
            // primary and the master would fail together.
            let rank = |node: &&NodeId| {
                let local = current.get(*node).map(|report| &report.local);
                let received = local.map_or(0, Local::received);
                let applied = local.map_or(0, |local| local.applied_seq);
                let wanted = Some(**node) == group.prefer;
                let room = local.map_or(Room::Enough, |local| local.room.max(Room::Low));
                (received, wanted, std::cmp::Reverse(room), applied, **node != me, std::cmp::Reverse(**node))
            };
            let Some((heir, report)) =
                frozen.iter().max_by_key(rank).and_then(|node| Some((*node, current.get(node)?)))
            else {
                return;
            };
            let upto = report.local.received();
            plan.orders.insert(heir, Order::Detach { epoch, upto });
            // The old primary must stop before the new one opens, so that no client reads stale rows from it
            // as if they were current.
            let ended = current.get(&primary).is_some_and(|old| !old.local.up);
            let closed = !live.contains(&primary) || ended || waited >= CLOSED_MS;
            if closed && report.memory.detached == Some(epoch) && report.local.binlog_seq == upto {
                plan.entry = Some(Entry::Promoted { epoch, primary: heir, base_seq: upto });
            }
        } else if let Some(report) = current.get(&primary)
            && (heirs.is_empty() || waited >= FREEZE_MS)
        {
            plan.entry = Some(Entry::Promoted { epoch, primary, base_seq: report.local.binlog_seq });
        }
    }

    /// Returns a position that the primary had after `node` was seen connected to it.
    fn reach(&mut self, node: NodeId, began: Option<(u64, u64)>, head: Option<&Report>) -> Option<Reach> {
        let Some(began) = began else {
            self.connected.remove(&node);
            return None;
        };
        let seen = self.connected.entry(node).or_insert((began, self.round));
        if seen.0 != began {
            *seen = (began, self.round);
        }
        let ((instance, follows), since) = *seen;
        let head = head.filter(|head| head.echo >= since)?;
        Some(Reach { instance, follows, seq: head.local.binlog_seq })
    }

    fn lead(
        &mut self,
        group: &Group,
        live: &BTreeSet<NodeId>,
        current: &BTreeMap<NodeId, &Report>,
        leaving: &BTreeSet<NodeId>,
        now_ms: i64,
        plan: &mut Plan,
    ) {
        let (epoch, primary) = (group.epoch, group.primary);
        self.steady = Some(epoch);
        let head = current.get(&primary).copied();
        if let Some(head) = head {
            self.pace.head(head.local.binlog_seq, now_ms);
        }
        let mut entries = Vec::new();
        let leads = |report: &Report| report.memory.leading == Some(epoch);
        let silent = head.is_some_and(|head| head.local.up && leads(head) && !head.local.writes);
        let silent = self.lasting(primary, "write probe failing", silent, now_ms) >= PROBE_MS;
        let closed = head.is_some_and(|head| !leads(head));
        let closed = self.lasting(primary, "not open", closed, now_ms) >= OPEN_MS;
        let isolated = isolated::is(group, head, current);
        let isolated = self.lasting(primary, "isolated", isolated, now_ms) >= ISOLATED_MS;
        // If all disks are full, another primary could not write either.
        let full = head.is_some_and(|head| head.local.room == Room::Full);
        let stuck = full && disk::roomier(group, current).next().is_none();
        // Without a candidate, the primary would replace itself. That would drop all connections and not
        // restore writes any sooner.
        let other = !group.heirs().is_empty() && !stuck;
        let (silent, closed) = (silent && other, closed && other);
        let leaves = leaving.contains(&primary);
        let heir = head.filter(|head| leads(head)).and_then(|_| {
            let near = |seq| self.pace.lag_ms(seq, now_ms).is_some_and(|lag| lag <= NEAR_MS);
            match leaves {
                true => leaving::heir(group, current, leaving, near),
                false => disk::next_with_room(group, current, near),
            }
        });
        let gives = self.lasting(primary, "ready to hand over", heir.is_some(), now_ms) >= GIVE_AWAY_MS;
        let dead = !live.contains(&primary) && !group.heirs().is_empty();
        // A server that has not yet come up in this epoch is started by its supervisor.
        let fell = head.is_some_and(|head| !head.local.up && head.memory.fenced == Some(epoch));
        plan.why = match () {
            () if dead => "its node is down",
            () if fell => "its server exited",
            () if silent && full => "its disk is full",
            () if silent => "it failed the write probe",
            () if closed => "it did not start accepting connections",
            () if isolated => "no other node can reach its database",
            () if gives && leaves => "its node is set to hold no database copy",
            () if gives => "its disk is nearly full",
            () => "",
        };
        if !plan.why.is_empty() {
            // A primary that cannot write cannot hand over.
            let prefer = heir.filter(|_| gives && !(dead || fell || silent || closed || isolated));
            entries.push(Entry::FailoverStart { epoch: epoch + 1, prefer });
        }
        let made = group.is_made();
        if !made && head.is_some_and(leads) {
            entries.push(Entry::Verified { epoch, node: primary });
        }
        let mut blocked = BTreeSet::new();
        let mut acknowledging = BTreeSet::new();
        let mut worst_ms = 0;
        let mut away = BTreeSet::new();
        for node in group.members.keys().copied().filter(|node| *node != primary) {
            let report = current.get(&node).copied();
            let local = report.map(|report| &report.local);
            let member = group.ack_set.contains(&node);
            let follows = local.filter(|local| local.up && local.connected && local.source == Some(primary));
            let began = report.filter(|_| follows.is_some());
            let began = began.map(|report| (report.local.instance, report.memory.follows));
            let reach = self.reach(node, began, head);
            let astray = local.is_some_and(|local| local.broken) && !member;
            let order = if astray && head.is_some_and(leads) {
                Order::Rebuild { primary }
            } else if astray {
                Order::Hold
            } else {
                let verify = group.members.get(&node).is_some_and(|member| !member.verified);
                Order::Follow { primary, acks: member, reach, verify }
            };
            plan.orders.insert(node, order);
            let good = follows.is_some_and(|local| local.sql && !local.broken);
            let lag_ms = local.and_then(|local| self.pace.lag_ms(local.applied_seq, now_ms));
            let near = lag_ms.is_some_and(|lag| lag <= NEAR_MS);
            if member {
                self.outside.remove(&node);
                let acks = good && report.is_some_and(|report| report.local.acks && report.memory.whole);
                if acks {
                    acknowledging.insert(node);
                    worst_ms = worst_ms.max(lag_ms.unwrap_or(0));
                }
                let far = lag_ms.is_some_and(|lag| lag > FAR_MS);
                let silent = self.lasting(node, "not acknowledging", !acks, now_ms) >= SHRINK_MS;
                if silent || (acks && far) || leaving.contains(&node) {
                    away.insert(node);
                }
            } else {
                let full = local.is_some_and(|local| local.room == Room::Full);
                if good && !full && group.ack_set.len() < 2 {
                    // Without throttling, the replica might never catch up.
                    worst_ms = worst_ms.max(lag_ms.unwrap_or(FAR_MS));
                }
                // Reset the timer, so that it starts from zero when the node rejoins the ack set.
                self.lasting(node, "not acknowledging", false, now_ms);
                // Block the node until it is known to have acknowledgements turned off.
                let since = *self.outside.entry(node).or_insert(self.round);
                if report.is_none_or(|report| report.echo < since || report.local.acks) {
                    blocked.insert(node);
                }
                let verified = group.members.get(&node).is_some_and(|member| member.verified);
                if !verified && good && near && local.is_some_and(|local| local.same) {
                    entries.push(Entry::Verified { epoch, node });
                }
                // Add one replica at a time, up to an ack set of two. A replica with a full disk is only
                // added to an empty ack set.
                let room = if full { group.ack_set.is_empty() } else { group.ack_set.len() < 2 };
                if verified && good && near && room && !leaving.contains(&node) {
                    entries.push(Entry::Grow { epoch, node });
                }
            }
        }
        let alone = !group.ack_set.is_empty() && acknowledging.is_empty() && head.is_some();
        if alone {
            // A replica added now has already received the waiting commits and is never asked to acknowledge
            // them, so they would wait forever.
            entries.retain(|entry| !matches!(entry, Entry::Grow { .. }));
        }
        let patience = if group.members.len() <= 2 { ALONE_OF_TWO_MS } else { ALONE_MS };
        if self.lasting(primary, "no acknowledgements", alone, now_ms) >= patience {
            entries.push(Entry::Single { epoch });
        }
        away.extend(self.away.iter().filter(|node| group.ack_set.contains(node)));
        self.shrinking.retain(|node| group.ack_set.contains(node));
        if acknowledging.is_subset(&away) {
            // A slow replica is better than none.
            away.retain(|node| !acknowledging.contains(node));
        }
        if acknowledging.is_subset(&away) || group.ack_set.len() < 2 {
            away.clear();
        }
        self.away.clone_from(&away);
        away.extend(&self.shrinking);
        for node in away {
            blocked.insert(node);
            if head.is_some_and(|head| head.memory.dropped.contains(&node)) {
                entries.push(Entry::Shrink { epoch, node });
            }
        }
        let slow_ms = self.pace.slow_ms(worst_ms, now_ms);
        // Only applied entries turn waiting on and off, because an entry planned earlier may still be
        // committed later.
        let sync = group.mode != Mode::Single;
        if !sync && !acknowledging.is_empty() {
            entries.push(Entry::Waits { epoch });
        }
        self.sync_since = if sync { self.sync_since.or(Some(self.round)) } else { None };
        let proved =
            head.zip(self.sync_since).is_some_and(|(head, since)| head.echo >= since && head.memory.synced);
        if group.mode == Mode::Waiting && !group.ack_set.is_empty() && proved {
            entries.push(Entry::Sync { epoch });
        }
        plan.orders.insert(primary, Order::Lead { epoch, sync, blocked, install: !made, slow_ms });
        plan.entry = entries.into_iter().next();
        if let Some(Entry::Shrink { node, .. }) = plan.entry {
            self.shrinking.insert(node);
        }
    }
}
