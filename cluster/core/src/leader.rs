//! The leader's decisions: which nodes are up, whose lease has expired, which node owns what, and which shard
//! moves start, complete or are aborted.
//!
//! Performs no I/O. [`Leader::handle_renewal`] and [`Leader::tick`] take the time, the Raft view and the
//! replicated state, and return a grant or one command to propose. The caller keeps at most one such command
//! in flight.

mod crashes;
mod moves;
mod profile_change;
mod roles;
mod spreading;
mod stopping;
mod succession;
mod time;

pub use succession::Transfer;

use crate::capabilities::Capabilities;
use crate::crash::Crash;
use crate::lease::{Grant, LeaseGranter, LeaseTimings, Renewal, SessionState, VERSION};
use crate::plan::PlacementInput;
use crate::profile::{Profile, ReportedProfile};
use crate::raft_view::RaftView;
use crate::state::{ClusterState, Command, Failover, NodeState};
use elpis_node_api::{NodeId, Role, ShardLoad};
use moves::REBALANCE_MOVES_PER_S;
use std::collections::{BTreeMap, BTreeSet};
use time::ClusterTime;

/// The singleton jobs, which `elpis worker` runs on one node of the cluster.
pub const JOBS: &[&str] = &["alerts", "backup", "compaction", "events", "heartbeat", "history", "purge"];
/// How long a node must be unhealthy before its shards move.
const UNHEALTHY_DELAY_MS: i64 = 3_000;
/// The interval at which the leader replans even if nothing has changed, because timeouts can expire too.
const REPLAN_INTERVAL_MS: i64 = 400;

/// A node's view of the clocks, Raft and the replicated state at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LeaderContext<'a> {
    pub boot_ms: i64,
    /// This machine's wall clock, in Unix milliseconds.
    pub unix_ms: i64,
    pub view: &'a RaftView,
    pub state: &'a ClusterState,
}

/// What the leader has learned about a node during the current term.
#[derive(Clone, Debug, Default)]
struct NodeRecord {
    /// The node's wall clock minus the leader's boot clock.
    offset_ms: Option<i64>,
    /// The capabilities from the node's latest renewal, and since when it has been unable to own shards or to
    /// run checks.
    capabilities: Capabilities,
    unhealthy_since: Option<i64>,
    cannot_probe_since: Option<i64>,
    is_data_server_connecting: bool,
    /// Whether the node's version supports [`Command::Roles`].
    supports_roles: bool,
    /// When the node last reported that it can hold virtual IPs.
    last_vip_capable: Option<i64>,
    /// Since when the node has had no worker.
    no_worker_since: Option<i64>,
    /// The crashed services whose work moves without a delay.
    crashes: BTreeMap<Role, Crash>,
    idle_jobs: BTreeSet<String>,
    /// The names of the nodes that this node's data server has found to be cut off from targets.
    cut_off: BTreeSet<String>,
    last_stored: (i64, u64),
    /// The timing profile that the node reports.
    reported_profile: Option<ReportedProfile>,
}

/// The leader's in-memory state, which is reset in every new term.
#[derive(Clone, Debug)]
pub struct Leader {
    me: NodeId,
    /// The timing profile that this node's Raft instance runs with.
    election_delay: Profile,
    timings: LeaseTimings,
    granter: LeaseGranter,
    term: u64,
    nodes: BTreeMap<NodeId, NodeRecord>,
    loads: Vec<ShardLoad>,
    /// Acknowledged releases: the epoch of the move, by shard.
    acked_releases: BTreeMap<u16, u64>,
    /// The epoch of each move in progress and the time it was first seen, by shard.
    moves: BTreeMap<u16, (u64, i64)>,
    /// Whether this node is unhealthy and fails to release its shards. Another node must then become the
    /// leader and end this node's session.
    must_yield: bool,
    skew_since: Option<i64>,
    balancing: bool,
    /// Since when all members have worked, without a drain, update, failover or profile change.
    stable_since: Option<i64>,
    /// The number of rebalancing moves that may start, in thousandths of a move.
    move_budget: i64,
    last_tick_ms: Option<i64>,
    /// The applied index and time of the last plan that produced no commands, or `None` if new input has
    /// arrived since.
    last_idle_plan: Option<(u64, i64)>,
    /// Cluster time. Kept across terms.
    time: ClusterTime,
    /// When this node requested the last grant that it accepted. Kept across terms.
    last_contact_boot_ms: Option<i64>,
    /// The current step of the timing profile, and when this leader first saw it.
    profile_step: Option<(u64, i64)>,
    /// The node that was last instructed to restart, and when.
    last_restart: Option<(NodeId, i64)>,
}

impl Leader {
    /// Creates the leader state for node `me`.
    #[must_use]
    pub fn new(me: NodeId, election_delay: Profile) -> Leader {
        let timings = LeaseTimings::for_profile(election_delay);
        Leader {
            me,
            election_delay,
            timings,
            granter: LeaseGranter::new(timings),
            term: 0,
            nodes: BTreeMap::new(),
            loads: Vec::new(),
            acked_releases: BTreeMap::new(),
            moves: BTreeMap::new(),
            must_yield: false,
            skew_since: None,
            balancing: false,
            stable_since: None,
            move_budget: 0,
            last_tick_ms: None,
            last_idle_plan: None,
            time: ClusterTime::default(),
            last_contact_boot_ms: None,
            profile_step: None,
            last_restart: None,
        }
    }

    /// Records what this node learns from grants while it is a follower: the cluster time offset, from which
    /// it continues if it becomes the leader, and when it requested the latest grant.
    pub fn sync_from_leader(&mut self, offset_ms: i64, last_contact_boot_ms: Option<i64>) {
        self.time.set_offset(offset_ms);
        self.last_contact_boot_ms = last_contact_boot_ms;
    }

    /// Returns cluster time in Unix milliseconds, or this node's wall clock while cluster time is unknown.
    #[must_use]
    pub fn cluster_now_ms(&self, now: &LeaderContext<'_>) -> i64 {
        self.time.at(now.boot_ms).unwrap_or(now.unix_ms)
    }

    /// Returns the granter, for status reporting.
    #[must_use]
    pub fn granter(&self) -> &LeaseGranter {
        &self.granter
    }

    /// Returns the reason a node gave for being unable to own shards, or an empty string if it can own them.
    #[must_use]
    pub fn unhealthy_reason(&self, node: NodeId) -> &str {
        self.nodes.get(&node).map_or("", |record| record.capabilities.cannot_evaluate.as_str())
    }

    /// Returns the capabilities that a node reported. Returns `None` if it has not reported in this term, or
    /// if its version is too old to report capabilities.
    #[must_use]
    pub fn capabilities(&self, node: NodeId) -> Option<&Capabilities> {
        self.nodes.get(&node).filter(|record| record.supports_roles).map(|record| &record.capabilities)
    }

    /// Returns the cluster time and map revision of the node's last stored result.
    #[must_use]
    pub fn last_stored(&self, node: NodeId) -> (i64, u64) {
        self.nodes.get(&node).map_or((0, 0), |record| record.last_stored)
    }

    /// Returns whether this leader should transfer leadership. That is the case when its services neither
    /// work nor release their shards, because a leader's session cannot be ended while it leads.
    #[must_use]
    pub fn must_yield(&self) -> bool {
        self.must_yield
    }

    fn enter_term(&mut self, now: &LeaderContext<'_>) {
        if self.term != now.view.term {
            let (time, last_contact_boot_ms) = (self.time, self.last_contact_boot_ms);
            let fresh = Leader::new(self.me, self.election_delay);
            *self = Leader { term: now.view.term, time, last_contact_boot_ms, ..fresh };
            self.granter.enter_term(self.term);
        }
        self.granter.set_validity(LeaseTimings::for_profile(
            now.state.profile.lease_validity_for(self.election_delay),
        ));
    }

    /// Records a node's renewal and returns a grant, or a refusal with the reason. The leader's own renewals
    /// pass through here too: their contents are recorded, but the resulting lease is not used.
    pub fn handle_renewal(&mut self, from: NodeId, renewal: &Renewal, now: &LeaderContext<'_>) -> Grant {
        self.enter_term(now);
        let granted = match now.state.nodes.get(&from) {
            None => Err("this node is not a member"),
            Some(node) if node.state == NodeState::Removed => Err("this node was removed from the cluster"),
            Some(node) => {
                let session_state =
                    SessionState { live: node.is_live(), session: node.session, up_index: node.up_index };
                self.record_renewal(from, renewal, now);
                self.record_crashes(from, renewal, now);
                let renewed = self.granter.renew(from, renewal, session_state, now.view, now.boot_ms);
                match self.time.at(now.boot_ms) {
                    Some(_) => renewed,
                    None => Err("the clocks of a majority of voters are not known yet"),
                }
            }
        };
        let cluster_now_ms = self.time.at(now.boot_ms).unwrap_or(0);
        let (term, level) = (now.view.term, self.compatibility_level(now));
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
            Err(reason) => Grant {
                version: VERSION,
                term,
                leader: self.me,
                session: 0,
                lease_ms: 0,
                cluster_now_ms,
                refused: reason.to_owned(),
                level,
            },
        }
    }

    /// Returns the compatibility level that all members support. An offline member counts with the level it
    /// last reported, because it may return with the same old version. A member that has never reported to
    /// this leader is ignored, since otherwise every failover would briefly revert to the old formats.
    fn compatibility_level(&self, now: &LeaderContext<'_>) -> u16 {
        let reported = now.state.members().filter_map(|(id, _)| self.nodes.get(&id));
        reported.map(|record| record.capabilities.level).min().unwrap_or(0)
    }

    fn record_renewal(&mut self, from: NodeId, renewal: &Renewal, now: &LeaderContext<'_>) {
        let record = self.nodes.entry(from).or_default();
        let first = record.offset_ms.is_none();
        record.offset_ms = Some(renewal.unix_ms - now.boot_ms);
        record.reported_profile = renewal.reported_profile;
        record.last_stored = record.last_stored.max((renewal.stored_ms, renewal.stored_revision));
        let capabilities = renewal.capabilities.as_ref().map(Capabilities::truncated);
        record.supports_roles = capabilities.is_some();
        let capabilities =
            capabilities.unwrap_or_else(|| Capabilities::from_legacy(&renewal.unhealthy_reason).truncated());
        // New releases or capabilities trigger a replan immediately. The periodic replan covers loads, and how
        // long a node has been unhealthy.
        if first || !(capabilities == record.capabilities && renewal.released.is_empty()) {
            self.last_idle_plan = None;
        }
        let since =
            |reason: &str, before: Option<i64>| (!reason.is_empty()).then(|| before.unwrap_or(now.boot_ms));
        record.unhealthy_since = since(&capabilities.cannot_evaluate, record.unhealthy_since);
        record.cannot_probe_since = since(&capabilities.cannot_probe, record.cannot_probe_since);
        record.no_worker_since =
            if renewal.lacks_worker { record.no_worker_since.or(Some(now.boot_ms)) } else { None };
        record.capabilities = capabilities;
        record.is_data_server_connecting = renewal.is_data_server_connecting;
        if renewal.can_hold_vips {
            if record.last_vip_capable.is_none() {
                self.last_idle_plan = None;
            }
            record.last_vip_capable = Some(now.boot_ms);
        }
        record.idle_jobs.clone_from(&renewal.idle_jobs);
        self.record_loads(from, renewal, now);
        for (shard, epoch) in &renewal.released {
            let Some(current) = now.state.shards.get(usize::from(*shard)) else { continue };
            // Only the owner may acknowledge a release, and only for the move in progress.
            if current.owner == from && current.to.is_some() && current.max_epoch == *epoch {
                self.acked_releases.insert(*shard, *epoch);
            }
        }
    }

    fn update_cluster_time(&mut self, now: &LeaderContext<'_>, elapsed_ms: i64) {
        let own_offset = now.unix_ms - now.boot_ms;
        let clock =
            |id: &NodeId| if *id == self.me { Some(own_offset) } else { self.nodes.get(id)?.offset_ms };
        let clocks = now.view.voters.iter().filter_map(clock).collect();
        self.time.update(clocks, now.view.voters.len(), now.boot_ms, elapsed_ms);
    }

    /// Returns the next command to propose, if any. Call this every [`LeaseTimings::tick_ms`], but not while
    /// the previous command is in flight.
    pub fn tick(&mut self, now: &LeaderContext<'_>) -> Option<Command> {
        self.enter_term(now);
        if self.granter.check_can_grant(now.view, now.boot_ms).is_err() {
            (self.last_tick_ms, self.last_idle_plan, self.stable_since) = (None, None, None);
            return None;
        }
        let elapsed_ms =
            self.last_tick_ms.replace(now.boot_ms).map_or(0, |last| (now.boot_ms - last).clamp(0, 1000));
        self.update_cluster_time(now, elapsed_ms);
        self.move_budget =
            (self.move_budget + elapsed_ms * REBALANCE_MOVES_PER_S).min(REBALANCE_MOVES_PER_S * 1000);
        let now_ms = self.time.at(now.boot_ms)?;
        self.update_stability(now, now_ms);
        let mut commands = self.node_up_commands(now);
        commands.extend(self.expire_leases(now, now_ms));
        commands.extend(self.next_profile_command(now));
        // Plan against the state that results from these commands.
        let mut next = None;
        if !commands.is_empty() {
            let mut state = now.state.clone();
            let index = now.view.applied_index + 1;
            commands.retain(|command| state.apply(index, command).is_ok());
            next = Some(state);
        }
        let recent = self.last_idle_plan.is_some_and(|(index, at)| {
            index == now.view.applied_index && now.boot_ms - at < REPLAN_INTERVAL_MS
        });
        if commands.is_empty() && recent {
            return None;
        }
        let state = next.as_ref().unwrap_or(now.state);
        let loads = std::mem::take(&mut self.loads);
        let input =
            PlacementInput { now_ms, loads, unproven: self.unproven_nodes(now), ..self.placement_input(now) };
        let orphans = input.assign_orphans(state);
        let moved = orphans.len();
        if !orphans.is_empty() {
            commands.push(Command::Assign { shards: orphans });
        }
        self.record_failovers(&mut commands, now);
        commands.extend(self.finish_moves(now));
        commands.extend(input.assign_jobs(state, &state.job_names(JOBS)));
        if moved == 0 {
            commands.extend(self.start_moves(&input, now));
        }
        commands.extend(roles::prober_command(&input, &commands, now));
        if commands.is_empty() {
            commands.extend(self.spread_job(&input, now));
        }
        self.loads = input.loads;
        let is_idle = commands.is_empty() && self.moves.is_empty() && !self.balancing;
        self.last_idle_plan = is_idle.then_some((now.view.applied_index, now.boot_ms));
        match commands.len() {
            0 | 1 => commands.pop(),
            _ => Some(Command::Batch(commands)),
        }
    }

    fn node_up_commands(&self, now: &LeaderContext<'_>) -> Vec<Command> {
        let is_renewing = |id: NodeId| {
            id == self.me
                || self
                    .granter
                    .since_renewal_ms(id, now.boot_ms)
                    .is_some_and(|ms| ms <= 2 * self.timings.renew_ms)
        };
        now.state
            .members()
            .filter(|(id, node)| !node.is_live() && is_renewing(*id))
            .map(|(id, node)| Command::NodeUp { node: id, session: node.session })
            .collect()
    }

    fn expire_leases(&mut self, now: &LeaderContext<'_>, now_ms: i64) -> Vec<Command> {
        let mut expired = Vec::new();
        self.granter.begin_scan(now.boot_ms);
        for (id, node) in now.state.members() {
            if id == self.me || !node.is_live() {
                continue;
            }
            self.granter.mark_live(id, node.session, now.boot_ms);
            if !self.granter.is_expired(id, now.view, now.boot_ms) || self.is_restarting(id, now) {
                continue;
            }
            let unhealthy_reason = self.unhealthy_reason(id);
            let reason = match self.granter.since_renewal_ms(id, now.boot_ms) {
                // The node still sends renewals, but no longer receives grants.
                Some(ms) if ms < self.timings.lease_ms && self.granter.is_ending(id, node.session) => {
                    format!("it did not release its shards: {unhealthy_reason}")
                }
                Some(_) if self.is_stopping(id) => Failover::SHUT_DOWN.to_owned(),
                Some(ms) => format!("no renewal for {ms} ms"),
                None => "no renewal since this leader was elected".to_owned(),
            };
            self.granter.mark_ending(id, node.session);
            expired.push(Command::LeaseOver { node: id, session: node.session, at_ms: now_ms, reason });
        }
        self.granter.finish_initial_scan();
        expired
    }

    /// Adds a failover timeline entry for each lease expiry in `commands`.
    fn record_failovers(&self, commands: &mut Vec<Command>, now: &LeaderContext<'_>) {
        let entries: Vec<Command> = commands
            .iter()
            .filter_map(|command| {
                let Command::LeaseOver { node, at_ms, reason, .. } = command else { return None };
                let since = self.granter.since_renewal_ms(*node, now.boot_ms);
                // The last contact with the previous leader was the last grant it issued to this node.
                let last_contact = self.last_contact_boot_ms.filter(|_| now.view.predecessor == Some(*node));
                let begin = last_contact.or(now.view.elected_at_boot_ms).unwrap_or(now.boot_ms);
                Some(Command::FailoverSeen(Failover {
                    node: *node,
                    name: now.state.nodes.get(node).map(|node| node.name.clone()).unwrap_or_default(),
                    at_ms: *at_ms,
                    detected_ms: since.unwrap_or(now.boot_ms - begin),
                    moved: u32::try_from(now.state.owned_count(*node)).unwrap_or(u32::MAX),
                    reason: reason.clone(),
                    ..Failover::default()
                }))
            })
            .collect();
        commands.extend(entries);
    }

    /// Returns the nodes whose lease is still valid according to this leader's grants.
    #[must_use]
    pub fn lease_holders(&self, now: &LeaderContext<'_>) -> BTreeSet<NodeId> {
        let mut holders: BTreeSet<NodeId> = now
            .state
            .members()
            .filter(|(id, _)| self.granter.remaining_ms(*id, now.boot_ms).is_some_and(|left| left > 0))
            .map(|(id, _)| id)
            .collect();
        if self.granter.check_can_grant(now.view, now.boot_ms).is_ok() {
            holders.insert(self.me);
        }
        holders
    }
}

#[cfg(test)]
mod tests;
