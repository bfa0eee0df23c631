use super::*;
use crate::state::testing::live_cluster as cluster;
use proptest::prelude::*;

fn assigned(nodes: u64, input: &PlacementInput) -> ClusterState {
    let mut state = cluster(nodes);
    let shards = input.assign_orphans(&state);
    assert_eq!(shards.len(), 4096);
    state.apply(200, &Command::Assign { shards }).unwrap();
    state
}

fn complete_moves(state: &mut ClusterState, at: u64, moves: Vec<(u16, NodeId)>) {
    state.apply(at, &Command::Release { shards: moves }).unwrap();
    let shards = state.moves().map(|m| (m.shard, m.epoch)).collect();
    state.apply(at + 1, &Command::CompleteMoves { shards }).unwrap();
}

#[test]
fn node_failure_moves_only_orphans_and_stays_balanced() {
    let input = PlacementInput::default();
    for nodes in [2, 3, 5, 16] {
        let mut state = assigned(nodes, &input);
        let before = state.shards.clone();
        state
            .apply(300, &Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() })
            .unwrap();
        let plan = input.assign_orphans(&state);
        let orphans = before.iter().filter(|shard| shard.owner == 3).count();
        assert_eq!(plan.len(), orphans);
        state.apply(301, &Command::Assign { shards: plan }).unwrap();
        for (old, new) in before.iter().zip(state.shards.iter()) {
            assert!(old.owner == 3 || old.owner == new.owner);
        }
        assert!(input.skew(&state).0 <= 1.05);
    }
}

#[test]
fn new_node_gets_its_share_without_extra_moves() {
    let input = PlacementInput::default();
    let mut state = assigned(3, &input);
    let mut larger = cluster(4);
    larger.shards.clone_from(&state.shards);
    state = larger;
    assert!(input.skew(&state).1, "the new node has almost no load");
    let moves = input.rebalance_moves(&state, 4096);
    assert!(moves.len() <= 4096 / 4 + 4096 / 20, "{}", moves.len());
    complete_moves(&mut state, 300, moves);
    assert!(input.skew(&state).0 <= 1.05);
    assert!(input.rebalance_moves(&state, 4096).is_empty(), "a balanced cluster needs no moves");
}

#[test]
fn draining_or_unhealthy_node_loses_shards_and_gets_none() {
    let mut input = PlacementInput::default();
    let mut state = assigned(3, &input);
    state.apply(300, &Command::Drain { node: 2 }).unwrap();
    let moves = input.evacuation_moves(&state, 4096);
    assert_eq!(moves.len(), state.owned_count(2));
    assert!(moves.iter().all(|(_, to)| *to != 2));
    complete_moves(&mut state, 301, moves);
    assert_eq!(state.owned_count(2), 0);
    input.unhealthy.insert(3);
    let moves = input.evacuation_moves(&state, 10);
    assert_eq!(moves.len(), 10);
    assert!(moves.iter().all(|(_, to)| *to == 4));
    // If no node is healthy, nothing moves, because moving would not help.
    input.unhealthy.extend([2, 4]);
    assert!(input.evacuation_moves(&state, 4096).is_empty());
}

#[test]
fn orphans_are_assigned_even_if_all_nodes_drain() {
    let input = PlacementInput::default();
    let mut state = cluster(2);
    state.apply(300, &Command::Drain { node: 2 }).unwrap();
    state.apply(301, &Command::Drain { node: 3 }).unwrap();
    assert_eq!(input.assign_orphans(&state).len(), 4096);
}

#[test]
fn jobs_move_to_live_nodes() {
    let input = PlacementInput::default();
    let mut state = cluster(2);
    let commands = input.assign_jobs(&state, &["purge".to_owned()]);
    assert_eq!(commands.len(), 1);
    state.apply(300, &commands[0]).unwrap();
    assert!(input.assign_jobs(&state, &["purge".to_owned()]).is_empty());
    let node = state.jobs["purge"].node;
    state.apply(301, &Command::LeaseOver { node, session: 1, at_ms: 0, reason: String::new() }).unwrap();
    state.apply(302, &input.assign_jobs(&state, &["purge".to_owned()])[0]).unwrap();
    assert_ne!(state.jobs["purge"].node, node);
    assert_eq!(state.jobs["purge"].epoch, 2);
}

/// Rebalances, then returns the highest node load, the mean node load and the load of the largest shard.
fn rebalanced_loads(nodes: u64, seeds: &[f32]) -> (f32, f32, f32) {
    let loads: BTreeMap<u16, f32> =
        seeds.iter().zip(0u16..).map(|(load, n)| (n.wrapping_mul(2671) % 4096, *load)).collect();
    let unloaded = PlacementInput::default();
    let mut state = assigned(nodes, &unloaded);
    let input = PlacementInput { loads, ..PlacementInput::default() };
    let moves = input.rebalance_moves(&state, 4096);
    complete_moves(&mut state, 300, moves);
    let largest = input.loads.values().copied().fold(BASE_LOAD, f32::max);
    let targets = input.targets(&state);
    let loads = input.node_loads(&state, &targets);
    let mean = loads.values().sum::<f32>() / targets.len() as f32;
    (loads.values().copied().fold(0.0, f32::max), mean, largest)
}

/// One node has two large shards, each more than half of its gap to the least-loaded node.
#[test]
fn separates_two_large_shards() {
    let (max_load, mean, largest) =
        rebalanced_loads(4, &[87.245_97, 26.424_036, 0.0, 52.397_6, 38.410_374, 89.511_536]);
    assert!(max_load <= mean + largest, "{max_load} {mean} {largest}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    /// For any loads, the most-loaded node ends up near the mean, or exceeds it by no more than one large
    /// shard.
    #[test]
    fn rebalances_any_load_distribution(nodes in 2u64..9, seeds in prop::collection::vec(0.0f32..100.0, 1..200)) {
        let (max_load, mean, largest) = rebalanced_loads(nodes, &seeds);
        prop_assert!(max_load <= (mean * BALANCE_TOLERANCE).max(mean + largest), "{max_load} {mean} {largest}");
    }
}

#[test]
fn virtual_ip_is_assigned_to_capable_node() {
    let mut state = cluster(3);
    let name = ["address/10.0.0.50".to_owned()];
    let mut input = PlacementInput::default();
    assert!(input.assign_jobs(&state, &name).is_empty(), "no node can hold the virtual IP");
    input.vip_capable = [3].into();
    let commands = input.assign_jobs(&state, &name);
    assert_eq!(commands, [Command::SetJob { name: name[0].clone(), node: 3 }]);
    state.apply(300, &commands[0]).unwrap();
    input.vip_capable = [2, 3, 4].into();
    assert!(input.assign_jobs(&state, &name).is_empty(), "the virtual IP stays on its node");
    input.vip_capable = [2].into();
    assert_eq!(input.assign_jobs(&state, &name), [Command::SetJob { name: name[0].clone(), node: 2 }]);
    input.vip_capable.clear();
    assert!(input.assign_jobs(&state, &name).is_empty(), "the virtual IP stays if no node can hold it");
}

#[test]
fn job_is_assigned_to_node_with_worker() {
    let mut state = cluster(3);
    let name = ["purge".to_owned()];
    let placed = |input: &PlacementInput, state: &ClusterState| match input.assign_jobs(state, &name)[..] {
        [Command::SetJob { node, .. }] => Some(node),
        _ => None,
    };
    let without_workers = |nodes: &[u64]| PlacementInput {
        no_worker: nodes.iter().copied().collect(),
        ..PlacementInput::default()
    };
    assert_eq!(placed(&without_workers(&[2, 4]), &state), Some(3));
    state.apply(300, &Command::SetJob { name: name[0].clone(), node: 3 }).unwrap();
    assert_eq!(placed(&without_workers(&[2, 4]), &state), None, "the job stays on its node");
    assert_eq!(placed(&without_workers(&[2, 3]), &state), Some(4));
    assert_eq!(placed(&without_workers(&[2, 3, 4]), &state), None, "the job stays if no node has a worker");
}
