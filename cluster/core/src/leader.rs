//! The leader's decisions: which nodes are up, whose lease has expired, which node owns what, and which shard
//! moves start, complete or are aborted.
//!
//! Pure. [`Leader::handle_renewal`] and [`Leader::tick`] take the time, the Raft view and the replicated
//! state, and return a grant or one command to propose. The caller keeps at most one such command in flight.

mod moves;
mod profile_change;
mod roles;
mod time;

use crate::capabilities::Duties;
use crate::lease::{Grant, Granter, LeaseTimings, Renewal, Standing, VERSION};
use crate::plan::Knowledge;
use crate::profile::{Profile, Shown};
use crate::raft_view::RaftView;
use crate::state::{ClusterState, Command, Failover, NodeState};
use elpis_node_api::NodeId;
use moves::BALANCE_PER_S;
use std::collections::{BTreeMap, BTreeSet};
use time::ClusterTime;

/// The singleton jobs, which `elpis worker` runs on one node of the cluster.
pub const JOBS: &[&str] = &["alerts", "backup", "compaction", "events", "heartbeat", "history", "purge"];
/// How long a node must be unhealthy before its shards move.
const UNFIT_MS: i64 = 3_000;
/// The interval at which the leader replans even if nothing has changed, because timeouts can expire too.
const CALM_MS: i64 = 400;

/// A node's view of the clocks, Raft and the replicated state at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Now<'a> {
    pub boot_ms: i64,
    /// This machine's wall clock, in Unix milliseconds.
    pub unix_ms: i64,
    pub view: &'a RaftView,
    pub state: &'a ClusterState,
}

/// What the leader has learned about a node during the current term.
#[derive(Clone, Debug, Default)]
struct Known {
    /// The node's wall clock minus the leader's boot clock.
    offset_ms: Option<i64>,
    /// The capabilities from the node's latest renewal, and since when it has been unable to own shards or to
    /// run checks.
    duties: Duties,
    unfit_since: Option<i64>,
    no_probe_since: Option<i64>,
    /// Whether the node's version supports [`Command::Roles`].
    knows_roles: bool,
    /// When the node last reported that it can hold virtual IPs.
    kept_addresses: Option<i64>,
    /// Since when the node has had no worker.
    idle_since: Option<i64>,
    stored: (i64, u64),
    /// The timing profile that the node reports.
    shown: Option<Shown>,
}

/// The leader's in-memory state, which is reset in every new term.
#[derive(Clone, Debug)]
pub struct Leader {
    me: NodeId,
    /// The profile that this node's Raft instance runs with.
    patience: Profile,
    timings: LeaseTimings,
    granter: Granter,
    term: u64,
    nodes: BTreeMap<NodeId, Known>,
    loads: BTreeMap<u16, f32>,
    /// Acknowledged releases: the epoch of the move, by shard.
    acks: BTreeMap<u16, u64>,
    /// The epoch of each move in progress and the time it was first seen, by shard.
    moves: BTreeMap<u16, (u64, i64)>,
    /// Whether this node is unhealthy and fails to release its shards. Another node must then become the
    /// leader and end this node's session.
    must_yield: bool,
    skew_since: Option<i64>,
    balancing: bool,
    /// The number of rebalancing moves that may start, in thousandths of a move.
    budget: i64,
    ticked: Option<i64>,
    /// The applied index and time of the last plan that produced no commands, or `None` if new input has
    /// arrived since.
    calm: Option<(u64, i64)>,
    /// Cluster time. Kept across terms.
    time: ClusterTime,
    /// When this node requested the last grant that it accepted. Kept across terms.
    heard_boot_ms: Option<i64>,
    /// The current step of the timing profile, and when this leader first saw it.
    step: Option<(u64, i64)>,
    /// The node that was last instructed to restart, and when.
    turn: Option<(NodeId, i64)>,
}

impl Leader {
    /// Creates the leader state for node `me`.
    #[must_use]
    pub fn new(me: NodeId, patience: Profile) -> Leader {
        let timings = LeaseTimings::of(patience);
        Leader {
            me,
            patience,
            timings,
            granter: Granter::new(timings),
            term: 0,
            nodes: BTreeMap::new(),
            loads: BTreeMap::new(),
            acks: BTreeMap::new(),
            moves: BTreeMap::new(),
            must_yield: false,
            skew_since: None,
            balancing: false,
            budget: 0,
            ticked: None,
            calm: None,
            time: ClusterTime::default(),
            heard_boot_ms: None,
            step: None,
            turn: None,
        }
    }

    /// Records what this node learns from grants while it is a follower: the cluster time offset, from which
    /// it continues if it becomes the leader, and when it requested the latest grant.
    pub fn follow(&mut self, offset_ms: i64, heard_boot_ms: Option<i64>) {
        self.time.follow(offset_ms);
        self.heard_boot_ms = heard_boot_ms;
    }

    /// Returns cluster time in Unix milliseconds, or this node's wall clock while cluster time is unknown.
    #[must_use]
    pub fn cluster_now_ms(&self, now: &Now<'_>) -> i64 {
        self.time.at(now.boot_ms).unwrap_or(now.unix_ms)
    }

    /// Returns the granter, for status reporting.
    #[must_use]
    pub fn granter(&self) -> &Granter {
        &self.granter
    }

    /// Returns the reason a node gave for being unable to own shards, or an empty string if it can own them.
    #[must_use]
    pub fn unfit(&self, node: NodeId) -> &str {
        self.nodes.get(&node).map_or("", |known| known.duties.cannot_judge.as_str())
    }

    /// Returns the capabilities that a node reported. Returns `None` if it has not reported in this term, or
    /// if its version is too old to report capabilities.
    #[must_use]
    pub fn duties(&self, node: NodeId) -> Option<&Duties> {
        self.nodes.get(&node).filter(|known| known.knows_roles).map(|known| &known.duties)
    }

    /// Returns the cluster time and map revision of the node's last stored result.
    #[must_use]
    pub fn stored(&self, node: NodeId) -> (i64, u64) {
        self.nodes.get(&node).map_or((0, 0), |known| known.stored)
    }

    /// Returns whether this leader should transfer leadership. That is the case when its services neither
    /// work nor release their shards, because a leader's session cannot be ended while it leads.
    #[must_use]
    pub fn must_yield(&self) -> bool {
        self.must_yield
    }

    fn in_term(&mut self, now: &Now<'_>) {
        if self.term != now.view.term {
            let (time, heard_boot_ms) = (self.time, self.heard_boot_ms);
            let fresh = Leader::new(self.me, self.patience);
            *self = Leader { term: now.view.term, time, heard_boot_ms, ..fresh };
            self.granter.in_term(self.term);
        }
        self.granter.claims(LeaseTimings::of(now.state.profile.claims(self.patience)));
    }

    /// Records a node's renewal and returns a grant, or a refusal with the reason. The leader's own renewals
    /// pass through here too: their contents are recorded, but the resulting lease is not used.
    pub fn renewal(&mut self, from: NodeId, renewal: &Renewal, now: &Now<'_>) -> Grant {
        self.in_term(now);
        let granted = match now.state.nodes.get(&from) {
            None => Err("this node is not a member"),
            Some(node) if node.state == NodeState::Removed => Err("this node was removed from the cluster"),
            Some(node) => {
                let standing = Standing { live: node.live(), session: node.session, up_index: node.up_index };
                self.learn(from, renewal, now);
                let renewed = self.granter.renew(from, renewal, standing, now.view, now.boot_ms);
                match self.time.at(now.boot_ms) {
                    Some(_) => renewed,
                    None => Err("the clocks of a majority of voters are not known yet"),
                }
            }
        };
        let cluster_now_ms = self.time.at(now.boot_ms).unwrap_or(0);
        let (term, level) = (now.view.term, self.level(now));
        match granted {
            Ok(()) => Grant {
                version: VERSION,
                term,
                leader: self.me,
                session: renewal.session,
                lease_ms: self.granter.lease_ms(),
                cluster_now_ms,
                refused: String::new(),
                level,
            },
            Err(why) => Grant {
                version: VERSION,
                term,
                leader: self.me,
                session: 0,
                lease_ms: 0,
                cluster_now_ms,
                refused: why.to_owned(),
                level,
            },
        }
    }

    /// Returns the compatibility level that all members support. An offline member counts with the level it
    /// last reported, because it may return with the same old version. A member that has never reported to
    /// this leader is ignored, since otherwise every failover would briefly revert to the old formats.
    fn level(&self, now: &Now<'_>) -> u16 {
        let heard = now.state.members().filter_map(|(id, _)| self.nodes.get(&id));
        heard.map(|known| known.duties.level).min().unwrap_or(0)
    }

    fn learn(&mut self, from: NodeId, renewal: &Renewal, now: &Now<'_>) {
        let known = self.nodes.entry(from).or_default();
        let first = known.offset_ms.is_none();
        known.offset_ms = Some(renewal.unix_ms - now.boot_ms);
        known.shown = renewal.shown;
        known.stored = known.stored.max((renewal.stored_ms, renewal.stored_revision));
        let duties = renewal.duties.as_ref().map(Duties::bounded);
        known.knows_roles = duties.is_some();
        let duties = duties.unwrap_or_else(|| Duties::of_older(&renewal.unfit).bounded());
        // New loads, releases or capabilities trigger a replan immediately. The periodic replan covers how
        // long a node has been unhealthy.
        if first || !(duties == known.duties && renewal.loads.is_empty() && renewal.released.is_empty()) {
            self.calm = None;
        }
        let since = |why: &str, before: Option<i64>| (!why.is_empty()).then(|| before.unwrap_or(now.boot_ms));
        known.unfit_since = since(&duties.cannot_judge, known.unfit_since);
        known.no_probe_since = since(&duties.cannot_probe, known.no_probe_since);
        known.idle_since = if renewal.lacks_worker { known.idle_since.or(Some(now.boot_ms)) } else { None };
        known.duties = duties;
        if renewal.keeps_addresses {
            if known.kept_addresses.is_none() {
                self.calm = None;
            }
            known.kept_addresses = Some(now.boot_ms);
        }
        for (shard, load) in &renewal.loads {
            // Only the node that runs a shard's checks knows its load.
            if now.state.prober(*shard) == from && load.is_finite() {
                self.loads.insert(*shard, load.max(0.0));
            }
        }
        for (shard, epoch) in &renewal.released {
            let Some(held) = now.state.shards.get(usize::from(*shard)) else { continue };
            // Only the owner may acknowledge a release, and only for the move in progress.
            if held.owner == from && held.to.is_some() && held.named == *epoch {
                self.acks.insert(*shard, *epoch);
            }
        }
    }

    fn keep_time(&mut self, now: &Now<'_>, passed_ms: i64) {
        let mine = now.unix_ms - now.boot_ms;
        let clock = |id: &NodeId| if *id == self.me { Some(mine) } else { self.nodes.get(id)?.offset_ms };
        let clocks = now.view.voters.iter().filter_map(clock).collect();
        self.time.keep(clocks, now.view.voters.len(), now.boot_ms, passed_ms);
    }

    /// Returns the next command to propose, if any. Call this about every 50 ms, but not while the previous
    /// command is in flight.
    pub fn tick(&mut self, now: &Now<'_>) -> Option<Command> {
        self.in_term(now);
        if self.granter.may_grant(now.view, now.boot_ms).is_err() {
            (self.ticked, self.calm) = (None, None);
            return None;
        }
        let passed = self.ticked.replace(now.boot_ms).map_or(0, |last| (now.boot_ms - last).clamp(0, 1000));
        self.keep_time(now, passed);
        self.budget = (self.budget + passed * BALANCE_PER_S).min(BALANCE_PER_S * 1000);
        let now_ms = self.time.at(now.boot_ms)?;
        let mut commands = self.ups(now);
        commands.extend(self.deaths(now, now_ms));
        commands.extend(self.profile(now));
        // Plan against the state that results from these commands.
        let mut next = None;
        if !commands.is_empty() {
            let mut state = now.state.clone();
            let index = now.view.applied_index + 1;
            commands.retain(|command| state.apply(index, command).is_ok());
            next = Some(state);
        }
        let recent = self
            .calm
            .is_some_and(|(index, at)| index == now.view.applied_index && now.boot_ms - at < CALM_MS);
        if commands.is_empty() && recent {
            return None;
        }
        let state = next.as_ref().unwrap_or(now.state);
        let loads = std::mem::take(&mut self.loads);
        let know = Knowledge { now_ms, loads, ..self.knowledge(now) };
        let orphans = know.orphans(state);
        let moved = orphans.len();
        if !orphans.is_empty() {
            commands.push(Command::Assign { shards: orphans });
        }
        self.timeline(&mut commands, now);
        commands.extend(self.end_moves(now));
        commands.extend(know.jobs(state, &state.job_names(JOBS)));
        if moved == 0 {
            commands.extend(self.begin_moves(&know, now));
        }
        commands.extend(roles::probers(&know, &commands, now));
        self.loads = know.loads;
        let calm = commands.is_empty() && self.moves.is_empty() && !self.balancing;
        self.calm = calm.then_some((now.view.applied_index, now.boot_ms));
        match commands.len() {
            0 | 1 => commands.pop(),
            _ => Some(Command::Batch(commands)),
        }
    }

    fn ups(&self, now: &Now<'_>) -> Vec<Command> {
        let asks = |id: NodeId| {
            id == self.me
                || self.granter.silent_ms(id, now.boot_ms).is_some_and(|ms| ms <= 2 * self.timings.renew_ms)
        };
        now.state
            .members()
            .filter(|(id, node)| !node.live() && asks(*id))
            .map(|(id, node)| Command::NodeUp { node: id, session: node.session })
            .collect()
    }

    fn deaths(&mut self, now: &Now<'_>, now_ms: i64) -> Vec<Command> {
        let mut over = Vec::new();
        for (id, node) in now.state.members() {
            if id == self.me || !node.live() {
                continue;
            }
            self.granter.live(id, node.session, now.boot_ms);
            if !self.granter.over(id, now.view, now.boot_ms) {
                continue;
            }
            let unfit = self.unfit(id);
            let reason = match self.granter.silent_ms(id, now.boot_ms) {
                // The node still sends renewals, but no longer receives grants.
                Some(ms) if ms < self.timings.lease_ms && self.granter.is_ending(id, node.session) => {
                    format!("it did not release its shards: {unfit}")
                }
                Some(ms) => format!("no renewal for {ms} ms"),
                None => "no renewal since this leader was elected".to_owned(),
            };
            self.granter.ending(id, node.session);
            over.push(Command::LeaseOver { node: id, session: node.session, at_ms: now_ms, reason });
        }
        self.granter.looked();
        over
    }

    /// Adds a failover timeline entry for each lease expiry in `commands`.
    fn timeline(&self, commands: &mut Vec<Command>, now: &Now<'_>) {
        let lines: Vec<Command> = commands
            .iter()
            .filter_map(|command| {
                let Command::LeaseOver { node, at_ms, reason, .. } = command else { return None };
                let since = self.granter.silent_ms(*node, now.boot_ms);
                // The last contact with the previous leader was the last grant it issued to this node.
                let heard = self.heard_boot_ms.filter(|_| now.view.predecessor == Some(*node));
                let begin = heard.or(now.view.elected_at_boot_ms).unwrap_or(now.boot_ms);
                Some(Command::FailoverSeen(Failover {
                    node: *node,
                    name: now.state.nodes.get(node).map(|node| node.name.clone()).unwrap_or_default(),
                    at_ms: *at_ms,
                    detected_ms: since.unwrap_or(now.boot_ms - begin),
                    moved: u32::try_from(now.state.owned(*node)).unwrap_or(u32::MAX),
                    reason: reason.clone(),
                    ..Failover::default()
                }))
            })
            .collect();
        commands.extend(lines);
    }

    /// Returns the nodes whose lease is still valid according to this leader's grants.
    #[must_use]
    pub fn holders(&self, now: &Now<'_>) -> BTreeSet<NodeId> {
        let mut holders: BTreeSet<NodeId> = now
            .state
            .members()
            .filter(|(id, _)| self.granter.left_ms(*id, now.boot_ms).is_some_and(|left| left > 0))
            .map(|(id, _)| id)
            .collect();
        if self.granter.may_grant(now.view, now.boot_ms).is_ok() {
            holders.insert(self.me);
        }
        holders
    }
}

#[cfg(test)]
mod tests;
