//! Chooses the prober of each shard: the owner if it can run checks, and otherwise a node that can.

use super::{Knowledge, even};
use crate::state::ClusterState;
use crate::state::roles::Change;
use elpis_node_api::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Probers are rebalanced when the highest load exceeds the mean by more than this factor.
const UNEVEN: f32 = 1.25;
/// The maximum number of shards that change their prober in one rebalancing step.
const AT_ONCE: usize = 512;

/// Which nodes can run checks. A node in neither set has only just started failing or has not reported yet.
/// It keeps its current shards and gets no new ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probing {
    pub can: BTreeSet<NodeId>,
    /// The nodes that have reported for long enough that they cannot run checks, or that have the role
    /// disabled.
    pub cannot: BTreeSet<NodeId>,
    /// Whether the loads of all shards are known by now.
    pub loads_known: bool,
}

impl Knowledge {
    /// Returns the next change of probers, or `None` if none is needed.
    #[must_use]
    pub fn probers(&self, state: &ClusterState) -> Option<Change> {
        let probing = self.probing.as_ref()?;
        if probing.cannot.is_empty() && state.roles.probers.is_empty() {
            return None;
        }
        let class = |drains: bool| -> BTreeSet<NodeId> {
            let able = state.members().filter(|(id, node)| node.live() && probing.can.contains(id));
            able.filter(|(_, node)| drains || !node.draining).map(|(id, _)| id).collect()
        };
        let (staying, able) = (class(false), class(true));
        let all_drain = staying.is_empty();
        let targets = if all_drain { able } else { staying };
        let drains = |id: NodeId| state.nodes.get(&id).is_some_and(|node| node.draining);
        // Returns the prober of a shard that needs no placement, or `None` if another node must take over.
        let next = |owner: NodeId, prober: NodeId| {
            if probing.can.contains(&owner) {
                return Some(owner);
            }
            let leaves = probing.cannot.contains(&prober) || (prober != owner && drains(prober));
            (targets.contains(&prober) || !leaves).then_some(prober)
        };

        let mut loads: BTreeMap<NodeId, f32> = targets.iter().map(|id| (*id, 0.0)).collect();
        let mut guests: BTreeMap<NodeId, Vec<(u16, f32)>> = BTreeMap::new();
        let (mut shards, mut homeless) = (Vec::new(), Vec::new());
        for (shard, number) in state.shards.iter().zip(0u16..).filter(|(shard, _)| state.live(shard.owner)) {
            let prober = state.prober(number);
            let Some(node) = next(shard.owner, prober) else {
                homeless.push(number);
                continue;
            };
            if node != prober {
                shards.push((number, node));
            }
            if let Some(load) = loads.get_mut(&node) {
                *load += self.weight(number);
                if node != shard.owner {
                    guests.entry(node).or_default().push((number, self.weight(number)));
                }
            }
        }
        homeless.sort_by(|a, b| self.weight(*b).total_cmp(&self.weight(*a)).then(a.cmp(b)));
        shards.extend(homeless.into_iter().filter_map(|shard| Some((shard, self.take(shard, &mut loads)?))));
        #[allow(clippy::cast_precision_loss)] // at most 64 nodes
        let mean = loads.values().sum::<f32>() / loads.len().max(1) as f32;
        if probing.loads_known && !all_drain && loads.values().any(|load| *load > mean * UNEVEN) {
            shards.extend(even(loads, guests, AT_ONCE));
        }
        (!shards.is_empty()).then_some(Change::Probers { shards })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::live;
    use crate::state::{Command, NodeState};
    use proptest::prelude::*;

    /// Returns a cluster of `nodes` nodes, with IDs from 2, that share the shards, and the input that says
    /// which can and cannot run checks.
    fn world(nodes: u64, can: &[NodeId], cannot: &[NodeId]) -> (ClusterState, Knowledge) {
        let mut state = live(nodes);
        let shards = Knowledge::default().orphans(&state);
        state.apply(200, &Command::Assign { shards }).unwrap();
        (state, knowing(can, cannot))
    }

    fn knowing(can: &[NodeId], cannot: &[NodeId]) -> Knowledge {
        let set = |ids: &[NodeId]| ids.iter().copied().collect();
        let probing = Probing { can: set(can), cannot: set(cannot), loads_known: true };
        Knowledge { probing: Some(probing), ..Knowledge::default() }
    }

    /// Applies the next change and returns the number of shards that changed their prober.
    fn step(state: &mut ClusterState, know: &Knowledge) -> usize {
        let Some(change) = know.probers(state) else { return 0 };
        let Change::Probers { shards } = &change else { panic!("{change}") };
        let count = shards.len();
        state.apply(state.revision + 1, &Command::Roles(change)).unwrap();
        count
    }

    #[test]
    fn where_all_can_nothing_is_written() {
        let (state, know) = world(3, &[2, 3, 4], &[]);
        assert_eq!(know.probers(&state), None);
        // Nothing is written either if a node has not reported yet, or if a member could not read the entry.
        assert_eq!(knowing(&[2], &[]).probers(&state), None);
        assert_eq!(Knowledge::default().probers(&state), None);
        assert_eq!(
            knowing(&[], &[2, 3, 4]).probers(&state),
            None,
            "no node can run checks, so moving them would not help"
        );
    }

    #[test]
    fn others_stand_in_evenly_and_only_as_long_as_needed() {
        let (mut state, know) = world(3, &[2, 3], &[4]);
        let (own, theirs) = (state.owned(2), state.owned(4));
        assert_eq!(step(&mut state, &know), theirs);
        assert_eq!((state.probed(4), state.owned(4)), (0, theirs), "the node keeps its shards");
        assert!(state.probed(2).abs_diff(state.probed(3)) <= own / 10);
        assert_eq!(step(&mut state, &know), 0, "a stable placement does not change");
        // Nothing changes while a new leader has no reports, or while the owner is in neither set.
        assert_eq!(step(&mut state, &knowing(&[], &[])), 0);
        assert_eq!(step(&mut state, &knowing(&[2, 3], &[])), 0);
        // A second node becomes unable to run checks.
        assert_eq!(step(&mut state, &knowing(&[2], &[3, 4])), state.owned(3) + state.owned(4) - 683);
        assert_eq!(state.probed(2), 4096);
        assert_eq!(step(&mut state, &knowing(&[2, 3, 4], &[])), state.owned(3) + state.owned(4));
        assert!(state.roles.probers.is_empty());
    }

    #[test]
    fn a_prober_that_dies_or_drains_is_replaced() {
        // Node 2 owns all shards. Nodes 3 and 4 only run checks.
        let mut state = live(3);
        state.apply(200, &Command::Assign { shards: (0..4096).map(|shard| (shard, 2)).collect() }).unwrap();
        let know = knowing(&[3, 4], &[2]);
        assert_eq!(step(&mut state, &know), 4096);
        assert_eq!((state.probed(3), state.probed(4)), (2048, 2048));
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        state.apply(300, &over).unwrap();
        assert_eq!(step(&mut state, &know), 2048);
        assert_eq!(state.probed(4), 4096);
        // Node 3 returns and takes over about half of the checks, in bounded steps.
        state.apply(400, &Command::NodeUp { node: 3, session: 2 }).unwrap();
        let mut steps = Vec::new();
        while let moved @ 1.. = step(&mut state, &know) {
            steps.push(moved);
        }
        assert!(steps.len() < 9 && steps.iter().all(|moved| *moved <= AT_ONCE), "{steps:?}");
        assert!(state.probed(3) > 1500, "{}", state.probed(3));
        state.apply(500, &Command::Drain { node: 4 }).unwrap();
        step(&mut state, &know);
        assert_eq!(state.probed(3), 4096);
        // All probers are draining, but one of them still has to run the checks.
        state.apply(600, &Command::Drain { node: 3 }).unwrap();
        assert_eq!(step(&mut state, &know), 0);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        /// For any mix of capable, draining and dead nodes, one step gives every shard with a live owner a
        /// live, capable prober if one exists, and that prober is the owner if the owner is capable. A few
        /// further steps only rebalance.
        #[test]
        fn every_shard_is_probed(steps in prop::collection::vec(prop::collection::vec(0u8..8, 4), 1..6)) {
            let (mut state, _) = world(4, &[], &[]);
            for marks in steps {
                let (mut can, mut cannot) = (Vec::new(), Vec::new());
                for (id, mark) in (2u64..).zip(marks) {
                    if mark & 1 == 0 { can.push(id) } else { cannot.push(id) }
                    let node = state.nodes.get_mut(&id).unwrap();
                    (node.draining, node.state) = (mark & 6 == 2, if mark & 6 == 4 { NodeState::Down } else { NodeState::Up });
                }
                state.end_exceptions();
                let know = knowing(&can, &cannot);
                step(&mut state, &know);
                let able: Vec<NodeId> = can.iter().copied().filter(|id| state.live(*id)).collect();
                for (shard, number) in state.shards.iter().zip(0u16..).filter(|(shard, _)| state.live(shard.owner)) {
                    let prober = state.prober(number);
                    prop_assert!(able.is_empty() || able.contains(&prober), "{prober} of {able:?}");
                    prop_assert!(!able.contains(&shard.owner) || prober == shard.owner);
                }
                let mut more = 0;
                while step(&mut state, &know) > 0 {
                    more += 1;
                    prop_assert!(more < 12, "the placement never settles");
                }
            }
        }
    }
}
