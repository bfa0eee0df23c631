//! Who runs the checks of a shard: its owner where that can, else somebody who can.

use super::{Knowledge, even};
use crate::state::ClusterState;
use crate::state::roles::Change;
use elpis_node_api::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The fullest prober has more than this share of the mean before it is relieved.
const UNEVEN: f32 = 1.25;
/// Shards that change their prober at once for evenness alone.
const AT_ONCE: usize = 512;

/// Who can run checks. Who is in neither set stumbles, or was not heard yet: it keeps what it has and gets nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probing {
    pub can: BTreeSet<NodeId>,
    /// They have said so for long enough, or do without the role.
    pub cannot: BTreeSet<NodeId>,
    /// The loads of all shards are known by now.
    pub loads_known: bool,
}

impl Knowledge {
    /// The next change of who runs whose checks; `None` = all is as it should be.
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
        // Who needs no other place; `None` = somebody else has to do it.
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

    /// So many nodes from 2 on that share the shards, and who of them can run checks or cannot.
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

    /// Carries the next change out; how many shards changed their prober.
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
        // Nor where one was not heard yet, nor where some member could not read it.
        assert_eq!(knowing(&[2], &[]).probers(&state), None);
        assert_eq!(Knowledge::default().probers(&state), None);
        assert_eq!(
            knowing(&[], &[2, 3, 4]).probers(&state),
            None,
            "nobody can: it would be no better elsewhere"
        );
    }

    #[test]
    fn others_stand_in_evenly_and_only_as_long_as_needed() {
        let (mut state, know) = world(3, &[2, 3], &[4]);
        let (own, theirs) = (state.owned(2), state.owned(4));
        assert_eq!(step(&mut state, &know), theirs);
        assert_eq!((state.probed(4), state.owned(4)), (0, theirs), "its shards stay");
        assert!(state.probed(2).abs_diff(state.probed(3)) <= own / 10);
        assert_eq!(step(&mut state, &know), 0, "calm is calm");
        // A new leader has heard nobody: nothing changes. Nor while the owner only stumbles.
        assert_eq!(step(&mut state, &knowing(&[], &[])), 0);
        assert_eq!(step(&mut state, &knowing(&[2, 3], &[])), 0);
        // The second one cannot any more, either.
        assert_eq!(step(&mut state, &knowing(&[2], &[3, 4])), state.owned(3) + state.owned(4) - 683);
        assert_eq!(state.probed(2), 4096);
        assert_eq!(step(&mut state, &knowing(&[2, 3, 4], &[])), state.owned(3) + state.owned(4));
        assert!(state.roles.probers.is_empty());
    }

    #[test]
    fn a_prober_that_dies_or_drains_is_replaced() {
        // Node 2 owns all; 3 and 4 only probe.
        let mut state = live(3);
        state.apply(200, &Command::Assign { shards: (0..4096).map(|shard| (shard, 2)).collect() }).unwrap();
        let know = knowing(&[3, 4], &[2]);
        assert_eq!(step(&mut state, &know), 4096);
        assert_eq!((state.probed(3), state.probed(4)), (2048, 2048));
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        state.apply(300, &over).unwrap();
        assert_eq!(step(&mut state, &know), 2048);
        assert_eq!(state.probed(4), 4096);
        // It comes back: half is enough, in bounded steps.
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
        // All of them drain: somebody has to do it.
        state.apply(600, &Command::Drain { node: 3 }).unwrap();
        assert_eq!(step(&mut state, &know), 0);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        /// Whoever can, drains, or is dead: after one step every shard of a live owner has one live prober that can, if there
        /// is one, and its owner where that can. A few more only even it out.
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
                    prop_assert!(more < 12, "it never rests");
                }
            }
        }
    }
}
