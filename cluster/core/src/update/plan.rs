//! Plans the master's commands during a rollout, and checks what prevents one from starting. Pure.

use super::rollout::{Entry, Image, Rollout, Step, Turn};
use crate::database;
use crate::state::{ClusterState, Command, Node};
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const MINUTE_MS: i64 = 60_000;
/// The default time for which an updated node is observed. The cluster must be healthy for the whole period.
pub const WATCH_MS: i64 = MINUTE_MS;
/// The time allowed for all nodes to fetch the image.
const TAKE_MS: i64 = 30 * MINUTE_MS;
/// The additional time that the first node's update waits for the cluster to tolerate a node failure.
const CALM_MS: i64 = 15 * MINUTE_MS;
const WRITE_MS: i64 = 20 * MINUTE_MS;
const DRAIN_MS: i64 = 10 * MINUTE_MS;
/// Enough time for three boots that hang until their trial period ends, plus a boot of the old version.
const RESTART_MS: i64 = 60 * MINUTE_MS;
const SETTLE_MS: i64 = 15 * MINUTE_MS;
/// How long the next node's update waits for a second copy of the history database. The wait is limited
/// because temporarily unavailable old samples are acceptable, whereas a stopped update needs an operator.
const OLD_SAMPLES_MS: i64 = 10 * MINUTE_MS;
/// The delay before the primary is moved again if it is still, or again, on the node.
const SWITCH_MS: i64 = 30_000;
/// The free disk space required in addition to the image.
const ROOM: u64 = 64 << 20;
/// The estimated time per node for writing the image and starting the services twice. The observation time is
/// added to it.
const TURN_S: u64 = 120;

/// The version and update status that a node reports with its renewals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Seen {
    /// The running version.
    pub runs: String,
    /// Whether the running version has passed its trial period.
    pub kept: bool,
    /// The SHA-256 of the complete, signed image that the node holds. Empty if it holds none.
    pub holds: String,
    /// The version of that image.
    pub version: String,
    pub bytes: u64,
    /// The version that the next boot will run.
    pub written: String,
    /// A human-readable description of what the node is currently doing with an image.
    pub doing: String,
    /// The reason why the last command failed. Empty if it succeeded or is still in progress.
    pub failed: String,
    /// The newer version that failed, if this boot rolled back to the older one.
    pub fell_back: String,
    /// The reason why this machine cannot be updated. Empty if it can.
    pub refuses: String,
    /// The free space in the directory that stores images, in bytes.
    pub room_bytes: u64,
}

/// The action that a node should take with an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Act {
    Take,
    Write,
    Restart,
}

/// An update command for a node. It is repeated until the node has carried it out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub image: Image,
    /// The node to fetch the image from.
    pub holder: NodeId,
    pub act: Act,
    /// The start time that identifies the rollout. Failures from an earlier rollout are irrelevant.
    pub begun_ms: i64,
}

/// The master's view of the cluster at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    pub state: &'a ClusterState,
    pub seen: &'a BTreeMap<NodeId, Seen>,
    /// The master's node ID.
    pub me: NodeId,
    /// The number of node failures that the cluster tolerates, and the reason why it is not higher.
    pub can_lose: usize,
    pub reason: &'a str,
    /// Cluster time, in Unix milliseconds.
    pub now_ms: i64,
}

/// The result of one planning round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Next {
    pub orders: BTreeMap<NodeId, Order>,
    pub command: Option<Command>,
}

/// Returns the nodes that would be updated, in order: followers first, then the primary database's node, and
/// the master last.
#[must_use]
pub fn turns(sight: &Sight<'_>, image: &Image) -> Vec<Turn> {
    let primary = sight.state.group.as_ref().map(|group| group.primary);
    let mut turns: Vec<Turn> = sight
        .state
        .members()
        .filter_map(|(node, member)| {
            let from = sight.seen.get(&node).map(|seen| seen.runs.clone()).unwrap_or_default();
            (from != image.version).then_some(Turn {
                node,
                from,
                drained: member.draining,
                step: Step::Waits,
                since_ms: sight.now_ms,
            })
        })
        .collect();
    turns.sort_by_key(|turn| (turn.node == sight.me, Some(turn.node) == primary, turn.node));
    turns
}

/// Returns the estimated time to update `node_count` nodes, in seconds.
#[must_use]
pub fn seconds(turns: usize, watch_ms: i64) -> u64 {
    let turn = TURN_S + u64::try_from(watch_ms / 1_000).unwrap_or(0);
    turn.saturating_mul(u64::try_from(turns).unwrap_or(u64::MAX))
}

/// Returns all reasons why a rollout cannot start now. The list is empty if it can.
#[must_use]
pub fn against(sight: &Sight<'_>, image: &Image, with_pause: bool) -> Vec<String> {
    let mut reasons = Vec::new();
    if let Some(going) = sight.state.rollout.as_ref().filter(|rollout| rollout.goes_on()) {
        reasons.push(format!("an update to {} is in progress", going.image.version));
    }
    for (id, node) in sight.state.members() {
        let name = &node.name;
        if !node.live() {
            reasons.push(format!("{name} is down: start it, or remove it from the cluster"));
            continue;
        }
        let Some(seen) = sight.seen.get(&id) else {
            reasons.push(format!("{name} does not report its version: check that it is an appliance"));
            continue;
        };
        // This also applies to a node that already runs the image's version: during its trial period it may
        // restart on its own while another node is down.
        if seen.refuses.is_empty() && !seen.kept {
            reasons.push(format!(
                "{name} runs {}, which is still in its trial period: wait a few minutes",
                seen.runs
            ));
        }
        if seen.runs == image.version {
            continue;
        }
        if !seen.refuses.is_empty() {
            reasons.push(format!("{name}: {}", seen.refuses));
        }
        if seen.holds != image.sha256 && seen.room_bytes < image.bytes + ROOM {
            let (has, needs) = (seen.room_bytes >> 20, (image.bytes + ROOM) >> 20);
            reasons.push(format!("{name} has {has} MiB free for the image, but {needs} MiB are required"));
        }
    }
    if turns(sight, image).is_empty() {
        reasons.push(format!("all nodes already run {}", image.version));
    } else if sight.can_lose == 0 && !with_pause {
        reasons.push(format!(
            "the cluster cannot tolerate a node failure now ({}), so monitoring would pause while a \
             node restarts; use `--with-pause` to allow this",
            sight.reason
        ));
    }
    reasons
}

/// The master's in-memory state for a rollout, which is reset in every new term.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// Since when the cluster has been healthy, or unhealthy, while a node is being observed.
    well_since: Option<i64>,
    unwell_since: Option<i64>,
    switched: Option<i64>,
}

impl Planner {
    /// Runs one planning round. Call this about once per second.
    pub fn next(&mut self, sight: &Sight<'_>) -> Next {
        let Some(rollout) = sight.state.rollout.as_ref().filter(|rollout| rollout.goes_on()) else {
            *self = Planner::default();
            return Next::default();
        };
        let mut next = Next::default();
        let at_ms = sight.now_ms;
        let Some(turn) = rollout.current() else {
            next.command = Some(Command::Update(Entry::End { at_ms }));
            return next;
        };
        let done = self.turn(sight, rollout, turn, &mut next);
        next.command = match done {
            Err(why) => Some(stop(sight, Some(turn), why)),
            Ok(command) => command,
        };
        next
    }

    /// Plans the current node's update. Returns the command to propose, if any, or the reason to stop the
    /// rollout.
    fn turn(
        &mut self,
        sight: &Sight<'_>,
        rollout: &Rollout,
        turn: &Turn,
        next: &mut Next,
    ) -> Result<Option<Command>, String> {
        let (id, version) = (turn.node, &rollout.image.version);
        let member = sight.state.members().find(|(member, _)| *member == id).map(|(_, node)| node);
        let node = member.ok_or_else(|| format!("node {id} is no longer a member"))?;
        let name = &node.name;
        let seen = sight.seen.get(&id).cloned().unwrap_or_default();
        let well =
            sight.can_lose > 0 || (rollout.with_pause && sight.state.members().all(|(_, node)| node.live()));
        let (runs_new, at_ms) = (seen.runs == *version, sight.now_ms);
        let waited = at_ms - turn.since_ms;
        let in_time = |limit: i64, what: &str| match waited > limit {
            true => Err(format!("timed out after {} minutes: {name} {what}", limit / MINUTE_MS)),
            false => Ok(()),
        };
        let go = |step| Command::Update(Entry::Go { node: id, step, at_ms });
        let order = |act| Order {
            image: rollout.image.clone(),
            holder: rollout.holder,
            act,
            begun_ms: rollout.begun_ms,
        };
        match turn.step {
            Step::Waits => {
                if !self.taken(sight, rollout, next)? {
                    return Ok(None);
                }
                // This wait starts when the previous node's update ends, or when fetching does.
                if !well && at_ms - rollout.moved_ms() > TAKE_MS + CALM_MS {
                    return Err(format!("the cluster cannot tolerate a node failure: {}", sight.reason));
                }
                Ok(well.then(|| go(Step::Writes)))
            }
            Step::Writes => {
                if runs_new || seen.written == *version {
                    // Do not drain a node if no other node can take over its work.
                    let helped = takers(sight.state, id).next().is_some();
                    let drain = helped && !node.draining;
                    let drain = drain.then_some(Command::Drain { node: id });
                    return Ok(Some(batch(drain.into_iter().chain([go(Step::Drains)]))));
                }
                if !seen.failed.is_empty() {
                    return Err(format!("{name} cannot write the image: {}", seen.failed));
                }
                in_time(WRITE_MS, "is still writing the image")?;
                next.orders.insert(id, order(Act::Write));
                Ok(None)
            }
            Step::Drains => {
                if let Some(why) = self.holds_still(sight, rollout, id) {
                    in_time(DRAIN_MS, &why)?;
                    return Ok(self.switch(sight, id));
                }
                // Check again, because much may have changed since this node's update began, and a primary
                // that was just moved needs a second copy first.
                if !well {
                    in_time(
                        DRAIN_MS,
                        &format!(
                            "cannot restart because the cluster cannot tolerate a node failure ({})",
                            sight.reason
                        ),
                    )?;
                    return Ok(None);
                }
                Ok(Some(go(Step::Restarts)))
            }
            Step::Restarts => {
                if node.live() && runs_new && seen.kept {
                    (self.well_since, self.unwell_since) = (None, None);
                    let undrain = (node.draining && !turn.drained).then_some(Command::Undrain { node: id });
                    return Ok(Some(batch(undrain.into_iter().chain([go(Step::Settles)]))));
                }
                if !runs_new && !seen.fell_back.is_empty() {
                    return Err(format!("{version} failed on {name}, which rolled back to {}", seen.runs));
                }
                if !runs_new && !seen.failed.is_empty() {
                    return Err(format!("{name} cannot restart: {}", seen.failed));
                }
                in_time(RESTART_MS, "has not come back with the new version")?;
                if well && node.live() && !runs_new && seen.written == *version {
                    next.orders.insert(id, order(Act::Restart));
                }
                Ok(None)
            }
            Step::Settles => {
                let back = node.live() && runs_new;
                let why = match back {
                    false => Some(format!("is not online with {version}")),
                    true if !well => {
                        Some(format!("is running, but the cluster is unhealthy ({})", sight.reason))
                    }
                    true if !copied(sight.state, id) => {
                        Some("is running, but its copy of the database has not recovered".to_owned())
                    }
                    true => None,
                };
                if let Some(why) = why {
                    self.well_since = None;
                    let since = *self.unwell_since.get_or_insert(at_ms);
                    return match at_ms - since > SETTLE_MS {
                        true => {
                            Err(format!("timed out after {} minutes: {name} {why}", SETTLE_MS / MINUTE_MS))
                        }
                        false => Ok(None),
                    };
                }
                self.unwell_since = None;
                let since = *self.well_since.get_or_insert(at_ms);
                let least = if old_samples_have_one_copy(sight.state) { OLD_SAMPLES_MS } else { 0 };
                Ok((at_ms - since >= rollout.watch_ms.max(least)).then(|| go(Step::Done)))
            }
            Step::Done => Ok(None),
        }
    }

    /// Returns whether every waiting node holds the image, and commands the others to fetch it. No other step
    /// starts before then.
    fn taken(&self, sight: &Sight<'_>, rollout: &Rollout, next: &mut Next) -> Result<bool, String> {
        let mut missing = None;
        for turn in rollout.turns.iter().filter(|turn| turn.step == Step::Waits) {
            let name = name_of(sight.state, turn.node);
            let seen = sight.seen.get(&turn.node);
            if seen.is_some_and(|seen| seen.holds == rollout.image.sha256) {
                continue;
            }
            if let Some(seen) = seen.filter(|seen| !seen.failed.is_empty()) {
                return Err(format!("{name} cannot fetch the image: {}", seen.failed));
            }
            next.orders.insert(
                turn.node,
                Order {
                    image: rollout.image.clone(),
                    holder: rollout.holder,
                    act: Act::Take,
                    begun_ms: rollout.begun_ms,
                },
            );
            missing.get_or_insert(name);
        }
        // The timeout runs from the start of the rollout, or from the end of the previous node's update.
        match missing {
            Some(name) if sight.now_ms - rollout.moved_ms() > TAKE_MS => Err(format!(
                "timed out after {} minutes: {name} has not fetched the image",
                TAKE_MS / MINUTE_MS
            )),
            missing => Ok(missing.is_none()),
        }
    }

    /// Describes the work that the node still has. Returns `None` if the node may restart.
    fn holds_still(&self, sight: &Sight<'_>, rollout: &Rollout, id: NodeId) -> Option<String> {
        let state = sight.state;
        takers(state, id).next()?;
        let leads = sight.me == id;
        let group = state.group.as_ref();
        let primary = group.is_some_and(|group| group.primary == id || group.failing_over);
        // If no replica is sure to hold every commit, the primary stays, and writes pause while it restarts.
        let stays =
            rollout.with_pause && group.is_some_and(|group| heir(state, id).is_none() && !group.failing_over);
        if state.shards.iter().any(|shard| shard.owner == id || shard.to == Some(id)) {
            return Some("still owns shards".to_owned());
        }
        if state.jobs.values().any(|job| job.node == id) {
            return Some("still runs a job".to_owned());
        }
        if primary && !stays {
            return Some("still runs the primary database".to_owned());
        }
        leads.then(|| "is still the master".to_owned())
    }

    /// Returns the command that moves the primary off the node, if the primary is there.
    fn switch(&mut self, sight: &Sight<'_>, id: NodeId) -> Option<Command> {
        let group = sight.state.group.as_ref()?;
        if group.primary != id || group.failing_over {
            return None;
        }
        // Move the shards first, then the database.
        let busy = sight.state.shards.iter().any(|shard| shard.owner == id);
        if busy || self.switched.is_some_and(|at| sight.now_ms - at < SWITCH_MS) {
            return None;
        }
        let to = heir(sight.state, id)?;
        self.switched = Some(sight.now_ms);
        let entry = database::Entry::FailoverStart { epoch: group.epoch + 1, prefer: Some(to) };
        Some(Command::Database(entry))
    }
}

/// Returns the command that stops the rollout in progress and undrains the current node.
#[must_use]
pub fn stop(sight: &Sight<'_>, turn: Option<&Turn>, why: String) -> Command {
    let undrain = turn.filter(|turn| turn.step > Step::Writes && !turn.drained);
    // A node that has been removed in the meantime cannot be undrained.
    let drains = |turn: &&Turn| sight.state.members().any(|(id, node)| id == turn.node && node.draining);
    let undrain = undrain.filter(drains);
    let undrain = undrain.map(|turn| Command::Undrain { node: turn.node });
    let stop = Command::Update(Entry::Stop { why, at_ms: sight.now_ms });
    batch(undrain.into_iter().chain([stop]))
}

/// Combines commands into a batch. A single command is returned as it is, because batches cannot be nested.
fn batch(commands: impl IntoIterator<Item = Command>) -> Command {
    let mut commands: Vec<Command> = commands.into_iter().collect();
    match commands.len() {
        1 => commands.remove(0),
        _ => Command::Batch(commands),
    }
}

/// Returns the nodes that could take over this node's work.
fn takers(state: &ClusterState, id: NodeId) -> impl Iterator<Item = (NodeId, &Node)> {
    state.members().filter(move |(other, node)| *other != id && node.live() && !node.draining)
}

/// Returns whether the history database has lost its second copy or is still creating it.
fn old_samples_have_one_copy(state: &ClusterState) -> bool {
    let history = state.history.as_ref().filter(|history| !history.rests);
    history.is_some_and(|history| history.group.members.len() > 1 && history.group.ack_set.is_empty())
}

/// Returns whether the node's copy of the database is in service again. This must hold before the next node's
/// copy goes offline.
fn copied(state: &ClusterState, id: NodeId) -> bool {
    state.group.as_ref().is_none_or(|group| {
        let counts = |node| group.primary == node || group.ack_set.contains(&node);
        // Only the primary and two replicas have to be in service.
        counts(id) || group.ack_set.len() >= 2 || !group.members.contains_key(&id)
    })
}

/// Returns a node that could replace this one as the primary database.
fn heir(state: &ClusterState, id: NodeId) -> Option<NodeId> {
    let heirs: BTreeSet<NodeId> = state.group.as_ref()?.heirs().into_iter().collect();
    takers(state, id).map(|(other, _)| other).find(|other| heirs.contains(other))
}

fn name_of(state: &ClusterState, id: NodeId) -> String {
    state.nodes.get(&id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
}

#[cfg(test)]
#[path = "plan/tests.rs"]
mod tests;
