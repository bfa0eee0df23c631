//! Shard placement: which node should own each shard, and which runs its checks. Placement is sticky, prefers
//! the least-loaded node, and limits the number of moves.
//!
//! Performs no I/O. A plan is computed from the replicated state and the leader's information about load and
//! health. It is a *diff*, and every Raft log entry is checked again when it is applied, so a plan based on
//! an older state is harmless.

mod probers;

pub use probers::ProbeCapability;

use crate::state::{ClusterState, Command, Shard};
use elpis_node_api::{NodeId, VIP_JOB_PREFIX};
use std::collections::{BTreeMap, BTreeSet};

/// The base load of a shard, so that shards without checks are spread evenly by count.
const BASE_LOAD: f32 = 0.01;
/// The cluster is balanced when no node's load exceeds the mean by more than this factor.
const BALANCE_TOLERANCE: f32 = 1.05;

/// The information that the leader has in addition to the replicated state.
#[derive(Clone, Debug, Default)]
pub struct PlacementInput {
    /// Cluster time in Unix milliseconds, used for hold-down.
    pub now_ms: i64,
    /// Checks per second, by shard.
    pub loads: BTreeMap<u16, f32>,
    /// The nodes that have reported for long enough that they cannot work.
    pub unhealthy: BTreeSet<NodeId>,
    /// The nodes without a data server, because the role is disabled or they were started without one. They
    /// own shards only if no live node has a data server.
    pub no_data_server: BTreeSet<NodeId>,
    /// Which nodes can run checks. `None` if only owners run checks, because some member's version supports
    /// nothing else.
    pub probing: Option<ProbeCapability>,
    /// The nodes that can hold virtual IPs.
    pub vip_capable: BTreeSet<NodeId>,
    /// The nodes that have reported for long enough that they have no worker.
    pub no_worker: BTreeSet<NodeId>,
}

impl PlacementInput {
    fn weight(&self, shard: u16) -> f32 {
        BASE_LOAD + self.loads.get(&shard).copied().unwrap_or(0.0).max(0.0)
    }

    /// Returns the nodes that may receive shards, from the best tier that is not empty: healthy and neither
    /// draining nor in hold-down; otherwise not draining; otherwise live.
    fn targets(&self, state: &ClusterState) -> Vec<NodeId> {
        let ineligible_owners = self.ineligible_owners(state);
        self.best_tier(state, |id| !ineligible_owners.contains(&id))
    }

    /// Returns the best non-empty tier of the nodes that `is_allowed` accepts.
    fn best_tier(&self, state: &ClusterState, is_allowed: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let tier = |test: &dyn Fn(NodeId, &crate::state::Node) -> bool| -> Vec<NodeId> {
            let live = state.members().filter(|(id, node)| node.is_live() && is_allowed(*id));
            live.filter(|(id, node)| test(*id, node)).map(|(id, _)| id).collect()
        };
        let preferred = tier(&|id, node| {
            !node.draining && !node.hold.is_active(self.now_ms) && !self.unhealthy.contains(&id)
        });
        if !preferred.is_empty() {
            return preferred;
        }
        let staying = tier(&|_, node| !node.draining);
        if staying.is_empty() { tier(&|_, _| true) } else { staying }
    }

    /// Returns the nodes without a data server, provided that some live node has one.
    fn ineligible_owners(&self, state: &ClusterState) -> BTreeSet<NodeId> {
        let live = state.live_nodes();
        if live.is_subset(&self.no_data_server) { BTreeSet::new() } else { self.no_data_server.clone() }
    }

    /// Returns each node's load, from the shards that it owns or is about to own.
    fn node_loads(&self, state: &ClusterState, nodes: &[NodeId]) -> BTreeMap<NodeId, f32> {
        let mut loads = vec![0.0; nodes.len()];
        for (shard, number) in state.shards.iter().zip(0u16..) {
            if let Some(load) =
                index_of(nodes, shard.to.unwrap_or(shard.owner)).and_then(|at| loads.get_mut(at))
            {
                *load += self.weight(number);
            }
        }
        nodes.iter().copied().zip(loads).collect()
    }

    /// Returns the highest load among the target nodes divided by their mean load, and whether any target has
    /// less than half the mean, as a node that just joined does.
    #[must_use]
    pub fn skew(&self, state: &ClusterState) -> (f32, bool) {
        let targets = self.targets(state);
        let loads = self.node_loads(state, &targets);
        let total: f32 = loads.values().sum();
        #[allow(clippy::cast_precision_loss)] // at most 64 nodes
        let mean = total / targets.len().max(1) as f32;
        if mean <= 0.0 {
            return (1.0, false);
        }
        let max_load = loads.values().copied().fold(0.0, f32::max);
        let min_load = loads.values().copied().fold(f32::INFINITY, f32::min);
        (max_load / mean, min_load < mean / 2.0)
    }

    /// Returns new owners for the shards that have no live owner.
    #[must_use]
    pub fn assign_orphans(&self, state: &ClusterState) -> Vec<(u16, NodeId)> {
        let live: Vec<NodeId> =
            state.nodes.iter().filter(|(_, node)| node.is_live()).map(|(id, _)| *id).collect();
        let mut orphans: Vec<u16> = (0u16..)
            .zip(state.shards.iter())
            .filter(|(_, shard)| index_of(&live, shard.owner).is_none())
            .map(|(number, _)| number)
            .collect();
        if orphans.is_empty() {
            return Vec::new();
        }
        let targets = self.targets(state);
        let mut loads = self.node_loads(state, &targets);
        orphans.sort_by(|a, b| self.weight(*b).total_cmp(&self.weight(*a)).then(a.cmp(b)));
        orphans
            .into_iter()
            .filter_map(|shard| Some((shard, self.assign_least_loaded(shard, &mut loads)?)))
            .collect()
    }

    /// Assigns the shard to the least-loaded node. Ties are broken by a hash, so that every leader decides
    /// the same way.
    fn assign_least_loaded(&self, shard: u16, loads: &mut BTreeMap<NodeId, f32>) -> Option<NodeId> {
        let (node, load) = loads.iter_mut().min_by(|a, b| {
            a.1.total_cmp(b.1).then_with(|| rendezvous_hash(shard, *a.0).cmp(&rendezvous_hash(shard, *b.0)))
        })?;
        *load += self.weight(shard);
        Some(*node)
    }

    /// Returns up to `budget` moves away from nodes that are draining or cannot work.
    #[must_use]
    pub fn evacuation_moves(&self, state: &ClusterState, budget: usize) -> Vec<(u16, NodeId)> {
        let ineligible_owners = self.ineligible_owners(state);
        let leaves = |id: &NodeId, node: &crate::state::Node| {
            node.draining || self.unhealthy.contains(id) || ineligible_owners.contains(id)
        };
        let from: Vec<NodeId> = state
            .nodes
            .iter()
            .filter(|(id, node)| node.is_live() && leaves(id, node))
            .map(|(id, _)| *id)
            .collect();
        if from.is_empty() {
            return Vec::new();
        }
        let leaves = |shard: &Shard| shard.to.is_none() && index_of(&from, shard.owner).is_some();
        let shards = state.shards.iter().zip(0u16..).filter(|(shard, _)| leaves(shard));
        let shards: Vec<u16> = shards.map(|(_, number)| number).take(budget).collect();
        if shards.is_empty() {
            return Vec::new();
        }
        let targets: Vec<NodeId> = self.targets(state).into_iter().filter(|id| !from.contains(id)).collect();
        let mut loads = self.node_loads(state, &targets);
        shards
            .into_iter()
            .filter_map(|shard| Some((shard, self.assign_least_loaded(shard, &mut loads)?)))
            .collect()
    }

    /// Returns up to `budget` moves that balance the load. Each takes the shard that best fits the gap from
    /// the most-loaded to the least-loaded node, until no node is more than 5% above the mean or no move
    /// helps.
    #[must_use]
    pub fn rebalance_moves(&self, state: &ClusterState, budget: usize) -> Vec<(u16, NodeId)> {
        let targets = self.targets(state);
        let loads = self.node_loads(state, &targets);
        let mut shards: BTreeMap<NodeId, Vec<(u16, f32)>> = BTreeMap::new();
        for (shard, number) in state.shards.iter().zip(0u16..) {
            if shard.to.is_none() && loads.contains_key(&shard.owner) {
                shards.entry(shard.owner).or_default().push((number, self.weight(number)));
            }
        }
        balance_loads(loads, shards, budget)
    }

    /// Returns commands that reassign the jobs whose node is down, draining, unhealthy or without a worker.
    #[must_use]
    pub fn assign_jobs(&self, state: &ClusterState, names: &[String]) -> Vec<Command> {
        let all = self.targets(state);
        // A virtual IP needs no data server, because the Tentacle server forwards reports to the shard
        // owners.
        let vip_capable =
            self.best_tier(state, |_| true).into_iter().filter(|id| self.vip_capable.contains(id));
        let mut vip_capable: Vec<NodeId> = vip_capable.collect();
        let accepts_agents = |id: &NodeId| state.has_role(*id, elpis_node_api::Role::TentacleServer);
        if vip_capable.iter().any(accepts_agents) {
            vip_capable.retain(accepts_agents);
        }
        let workers: Vec<NodeId> = all.iter().copied().filter(|id| !self.no_worker.contains(id)).collect();
        // If no worker runs anywhere, jobs stay on nodes that could run one.
        let workers = if workers.is_empty() { &all } else { &workers };
        names
            .iter()
            .filter_map(|name| {
                // If no node can hold a virtual IP, it stays where it is.
                let targets = if name.starts_with(VIP_JOB_PREFIX) { &vip_capable } else { workers };
                if state.jobs.get(name).is_some_and(|job| targets.contains(&job.node)) {
                    return None;
                }
                let node =
                    *targets.iter().min_by_key(|id| (job_count(state, **id), rendezvous_hash(0, **id)))?;
                Some(Command::SetJob { name: name.clone(), node })
            })
            .collect()
    }
}

/// Returns up to `budget` moves that balance `loads`. `shards` lists the movable shards of each node with
/// their weights.
fn balance_loads(
    mut loads: BTreeMap<NodeId, f32>,
    mut shards: BTreeMap<NodeId, Vec<(u16, f32)>>,
    budget: usize,
) -> Vec<(u16, NodeId)> {
    #[allow(clippy::cast_precision_loss)] // at most 64 nodes
    let mean = loads.values().sum::<f32>() / loads.len().max(1) as f32;
    for list in shards.values_mut() {
        // Sort the largest shard last, because it is removed most often.
        list.sort_by(|a, b| a.1.total_cmp(&b.1).then(b.0.cmp(&a.0)));
    }
    let mut moves = Vec::new();
    while moves.len() < budget {
        let by_load = |a: &(&NodeId, &f32), b: &(&NodeId, &f32)| a.1.total_cmp(b.1).then(a.0.cmp(b.0));
        let (Some((&busiest, &max_load)), Some((&idlest, &min_load))) =
            (loads.iter().max_by(by_load), loads.iter().min_by(by_load))
        else {
            break;
        };
        if max_load <= mean * BALANCE_TOLERANCE {
            break;
        }
        let Some(list) = shards.get_mut(&busiest) else { break };
        // Pick the largest shard that fits in half the gap, or the smallest one above that, which reverses
        // the order of the two nodes.
        let gap = max_load - min_load;
        let fitting = list.partition_point(|(_, weight)| *weight <= gap / 2.0);
        let fits = fitting.checked_sub(1);
        let above = Some(fitting).filter(|at| list.get(*at).is_some_and(|(_, weight)| *weight < gap));
        let after = |at: &usize| (max_load - list[*at].1).max(min_load + list[*at].1);
        let nearest = [fits, above].into_iter().flatten().min_by(|a, b| after(a).total_cmp(&after(b)));
        let Some(at) = nearest else { break };
        let (shard, weight) = list.remove(at);
        moves.push((shard, idlest));
        loads.entry(busiest).and_modify(|load| *load -= weight);
        loads.entry(idlest).and_modify(|load| *load += weight);
    }
    moves
}

fn job_count(state: &ClusterState, node: NodeId) -> usize {
    state.jobs.values().filter(|job| job.node == node).count()
}

/// Returns the index of `node` in a short list. This runs for every shard twenty times per second, so it
/// scans the whole list without branching: a search with an early exit would cause a branch misprediction for
/// most shards.
fn index_of(nodes: &[NodeId], node: NodeId) -> Option<usize> {
    let at = nodes
        .iter()
        .enumerate()
        .fold(usize::MAX, |found, (at, candidate)| if *candidate == node { at } else { found });
    (at != usize::MAX).then_some(at)
}

/// Returns a deterministic hash, for rendezvous hashing.
fn rendezvous_hash(shard: u16, node: NodeId) -> u64 {
    let mut x = (u64::from(shard) << 32) ^ node.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}

#[cfg(test)]
mod tests;
