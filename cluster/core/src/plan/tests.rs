use super::*;
use crate::state::testing::live as cluster;
use proptest::prelude::*;

fn assigned(nodes: u64, know: &Knowledge) -> ClusterState {
    let mut state = cluster(nodes);
    let shards = know.orphans(&state);
    assert_eq!(shards.len(), 4096);
    state.apply(200, &Command::Assign { shards }).unwrap();
    state
}

fn finish(state: &mut ClusterState, at: u64, moves: Vec<(u16, NodeId)>) {
    state.apply(at, &Command::Release { shards: moves }).unwrap();
    let shards = state.moves().map(|m| (m.shard, m.epoch)).collect();
    state.apply(at + 1, &Command::CompleteMoves { shards }).unwrap();
}

#[test]
fn a_death_moves_exactly_the_orphans_and_leaves_all_even() {
    let know = Knowledge::default();
    for nodes in [2, 3, 5, 16] {
        let mut state = assigned(nodes, &know);
        let before = state.shards.clone();
        state
            .apply(300, &Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() })
            .unwrap();
        let plan = know.orphans(&state);
        let orphans = before.iter().filter(|shard| shard.owner == 3).count();
        assert_eq!(plan.len(), orphans);
        state.apply(301, &Command::Assign { shards: plan }).unwrap();
        for (old, new) in before.iter().zip(state.shards.iter()) {
            assert!(old.owner == 3 || old.owner == new.owner);
        }
        assert!(know.skew(&state).0 <= 1.05);
    }
}

#[test]
fn a_new_node_gets_its_share_and_no_more_moves_than_that() {
    let know = Knowledge::default();
    let mut state = assigned(3, &know);
    let mut with = cluster(4);
    with.shards.clone_from(&state.shards);
    state = with;
    assert!(know.skew(&state).1, "the new node has almost no load");
    let moves = know.balance(&state, 4096);
    assert!(moves.len() <= 4096 / 4 + 4096 / 20, "{}", moves.len());
    finish(&mut state, 300, moves);
    assert!(know.skew(&state).0 <= 1.05);
    assert!(know.balance(&state, 4096).is_empty(), "a balanced cluster needs no moves");
}

#[test]
fn who_drains_or_cannot_work_loses_all_and_gets_none() {
    let mut know = Knowledge::default();
    let mut state = assigned(3, &know);
    state.apply(300, &Command::Drain { node: 2 }).unwrap();
    let moves = know.leaving(&state, 4096);
    assert_eq!(moves.len(), state.owned(2));
    assert!(moves.iter().all(|(_, to)| *to != 2));
    finish(&mut state, 301, moves);
    assert_eq!(state.owned(2), 0);
    know.unfit.insert(3);
    let moves = know.leaving(&state, 10);
    assert_eq!(moves.len(), 10);
    assert!(moves.iter().all(|(_, to)| *to == 4));
    // If no node is healthy, nothing moves, because moving would not help.
    know.unfit.extend([2, 4]);
    assert!(know.leaving(&state, 4096).is_empty());
}

#[test]
fn orphans_find_an_owner_even_when_all_others_drain() {
    let know = Knowledge::default();
    let mut state = cluster(2);
    state.apply(300, &Command::Drain { node: 2 }).unwrap();
    state.apply(301, &Command::Drain { node: 3 }).unwrap();
    assert_eq!(know.orphans(&state).len(), 4096);
}

#[test]
fn jobs_follow_the_living() {
    let know = Knowledge::default();
    let mut state = cluster(2);
    let place = know.jobs(&state, &["purge".to_owned()]);
    assert_eq!(place.len(), 1);
    state.apply(300, &place[0]).unwrap();
    assert!(know.jobs(&state, &["purge".to_owned()]).is_empty());
    let node = state.jobs["purge"].node;
    state.apply(301, &Command::LeaseOver { node, session: 1, at_ms: 0, reason: String::new() }).unwrap();
    state.apply(302, &know.jobs(&state, &["purge".to_owned()])[0]).unwrap();
    assert_ne!(state.jobs["purge"].node, node);
    assert_eq!(state.jobs["purge"].epoch, 2);
}

/// Rebalances, then returns the highest node load, the mean node load and the load of the largest shard.
fn evened(nodes: u64, seeds: &[f32]) -> (f32, f32, f32) {
    let loads: BTreeMap<u16, f32> =
        seeds.iter().zip(0u16..).map(|(load, n)| (n.wrapping_mul(2671) % 4096, *load)).collect();
    let even = Knowledge::default();
    let mut state = assigned(nodes, &even);
    let know = Knowledge { loads, ..Knowledge::default() };
    let moves = know.balance(&state, 4096);
    finish(&mut state, 300, moves);
    let largest = know.loads.values().copied().fold(BASE, f32::max);
    let targets = know.targets(&state);
    let loads = know.node_loads(&state, &targets);
    let mean = loads.values().sum::<f32>() / targets.len() as f32;
    (loads.values().copied().fold(0.0, f32::max), mean, largest)
}

/// One node has two large shards, each more than half of its gap to the least-loaded node.
#[test]
fn two_large_shards_part() {
    let (most, mean, largest) = evened(4, &[87.245_97, 26.424_036, 0.0, 52.397_6, 38.410_374, 89.511_536]);
    assert!(most <= mean + largest, "{most} {mean} {largest}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    /// For any loads, the most-loaded node ends up near the mean, or exceeds it by no more than one large
    /// shard.
    #[test]
    fn any_loads_are_evened_out(nodes in 2u64..9, seeds in prop::collection::vec(0.0f32..100.0, 1..200)) {
        let (most, mean, largest) = evened(nodes, &seeds);
        prop_assert!(most <= (mean * CALM).max(mean + largest), "{most} {mean} {largest}");
    }
}

#[test]
fn an_address_is_held_where_it_can_be() {
    let mut state = cluster(3);
    let name = ["address/10.0.0.50".to_owned()];
    let mut know = Knowledge::default();
    assert!(know.jobs(&state, &name).is_empty(), "no node can hold the virtual IP");
    know.keepers = [3].into();
    let place = know.jobs(&state, &name);
    assert_eq!(place, [Command::SetJob { name: name[0].clone(), node: 3 }]);
    state.apply(300, &place[0]).unwrap();
    know.keepers = [2, 3, 4].into();
    assert!(know.jobs(&state, &name).is_empty(), "the virtual IP stays on its node");
    know.keepers = [2].into();
    assert_eq!(know.jobs(&state, &name), [Command::SetJob { name: name[0].clone(), node: 2 }]);
    know.keepers.clear();
    assert!(know.jobs(&state, &name).is_empty(), "the virtual IP stays if no node can hold it");
}

#[test]
fn a_job_runs_where_a_worker_runs() {
    let mut state = cluster(3);
    let name = ["purge".to_owned()];
    let placed = |know: &Knowledge, state: &ClusterState| match know.jobs(state, &name)[..] {
        [Command::SetJob { node, .. }] => Some(node),
        _ => None,
    };
    let idle = |nodes: &[u64]| Knowledge { idle: nodes.iter().copied().collect(), ..Knowledge::default() };
    assert_eq!(placed(&idle(&[2, 4]), &state), Some(3));
    state.apply(300, &Command::SetJob { name: name[0].clone(), node: 3 }).unwrap();
    assert_eq!(placed(&idle(&[2, 4]), &state), None, "the job stays on its node");
    assert_eq!(placed(&idle(&[2, 3]), &state), Some(4));
    assert_eq!(placed(&idle(&[2, 3, 4]), &state), None, "the job stays if no node has a worker");
}
