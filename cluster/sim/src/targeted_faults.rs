//! Targeted faults: precisely timed sequences, each of which tests one rule about elections or leadership
//! transfers.

use crate::faults::restart;
use crate::node::{host, running};
use crate::runtime::{sleep_ms, spawn_at, virtual_ms};
use crate::world::world;
use crate::{SimCluster, leader};
use std::cell::RefCell;
use std::sync::Arc;

thread_local! {
    static VOTE_PLAN: RefCell<Option<(SimCluster, u64)>> = const { RefCell::new(None) };
}

/// Takes the fault planned for the next voter that grants a vote: the cluster, and how long to isolate the
/// candidate.
pub(crate) fn take_vote_plan() -> Option<(SimCluster, u64)> {
    if !world(|w| std::mem::take(&mut w.kill_after_vote)) {
        return None;
    }
    VOTE_PLAN.take()
}

/// Injects one random targeted fault and waits for it to end.
pub(crate) async fn inject_random(group: &SimCluster) {
    let kind = world(|w| w.rng.between(0, 5));
    world(|w| w.log(|| format!("targeted fault {kind}")));
    match kind {
        0 => drop(transfer(group).await),
        1 => transfer_and_lose_the_old_leader(group).await,
        2 => transfer_and_lose_the_new_leader(group).await,
        3 => crash_after_vote(group).await,
        _ => restart_after_ack(group).await,
    }
    world(|w| w.clients_paused = false);
}

fn set_pair_cut(a: usize, b: usize, on: bool) {
    world(|w| {
        w.cut(a, b, on);
        w.cut(b, a, on);
    });
}

/// Cuts or restores the links between one host and the given hosts.
fn set_isolated(at: usize, from: &[usize], on: bool) {
    from.iter().filter(|b| **b != at).for_each(|b| set_pair_cut(at, *b, on));
}

/// Waits for a leader that has been in office long enough to transfer leadership. Returns its host and those
/// of its followers.
async fn wait_for_stable_leader(group: &SimCluster) -> Option<(usize, Vec<usize>)> {
    let until = virtual_ms() + 14_000;
    let mut seen = (0, 0, virtual_ms());
    loop {
        let at = leader(&group.hosts)?;
        let (term, _, id, _) = running(at)?.raft_status();
        if (seen.0, seen.1) != (at, term) {
            seen = (at, term, virtual_ms());
        }
        let follows = |b: &usize| *b != at && running(*b).is_some_and(|node| node.raft_status().2 == id);
        let followers: Vec<usize> = group.voters.iter().copied().filter(follows).collect();
        if virtual_ms() - seen.2 > 10_200 && followers.len() * 2 >= group.voters.len() {
            return Some((at, followers));
        }
        if virtual_ms() > until {
            return None;
        }
        sleep_ms(100).await;
    }
}

fn begin_transfer(from: usize, to: usize) -> Option<()> {
    let (node, to) = (running(from)?, host(to, |host| host.id));
    spawn_at(node.pid, {
        let node = Arc::clone(&node);
        async move {
            let _ = node.transfer(to).await;
        }
    });
    Some(())
}

async fn transfer(group: &SimCluster) -> Option<(usize, usize)> {
    let (at, followers) = wait_for_stable_leader(group).await?;
    let to = world(|w| w.rng.pick(&followers))?;
    world(|w| w.clients_paused = true);
    // Let the follower catch up.
    sleep_ms(250).await;
    begin_transfer(at, to)?;
    Some((at, to))
}

/// Isolates the old leader right after a transfer, either alone or with one node that can reach only that
/// leader.
async fn transfer_and_lose_the_old_leader(group: &SimCluster) {
    let Some((at, followers)) = wait_for_stable_leader(group).await else { return };
    let Some(to) = world(|w| w.rng.pick(&followers)) else { return };
    world(|w| w.clients_paused = true);
    let others: Vec<usize> = group.hosts.iter().copied().filter(|b| *b != at && *b != to).collect();
    let spare: Vec<usize> =
        others.iter().copied().filter(|b| !group.voters.contains(b) || group.voters.len() == 5).collect();
    let companion = world(|w| if w.rng.chance(70) { w.rng.pick(&spare) } else { None });
    let majority_side: Vec<usize> =
        group.hosts.iter().copied().filter(|b| Some(*b) != companion && *b != at).collect();
    sleep_ms(250).await;
    if let Some(companion) = companion {
        set_isolated(companion, &majority_side, true);
    }
    let _ = begin_transfer(at, to);
    let (wait, hold, cut_inbound) =
        world(|w| (w.rng.between(3, 20), w.rng.between(2500, 7000), w.rng.chance(60)));
    // With its inbound links cut immediately, the old leader misses its successor's vote request and keeps
    // acting as leader.
    if cut_inbound {
        world(|w| majority_side.iter().for_each(|b| w.cut(*b, at, true)));
    }
    sleep_ms(wait).await;
    set_isolated(at, &majority_side, true);
    sleep_ms(hold).await;
    set_isolated(at, &majority_side, false);
    if cut_inbound {
        world(|w| majority_side.iter().for_each(|b| w.cut(*b, at, false)));
    }
    if let Some(companion) = companion {
        set_isolated(companion, &majority_side, false);
    }
}

/// Isolates the new leader as soon as it is elected, and immediately restarts a follower.
async fn transfer_and_lose_the_new_leader(group: &SimCluster) {
    let Some((at, to)) = transfer(group).await else { return };
    let others: Vec<usize> = group.voters.iter().copied().filter(|b| *b != at && *b != to).collect();
    let Some(third) = world(|w| w.rng.pick(&others)) else { return };
    for _ in 0..100 {
        sleep_ms(1).await;
        if running(to).is_some_and(|node| node.raft_status().1) {
            break;
        }
    }
    let (wait, after, hold) =
        world(|w| (w.rng.between(3, 25), w.rng.between(5, 60), w.rng.between(2500, 6000)));
    sleep_ms(wait).await;
    set_isolated(to, &group.hosts, true);
    restart(group, third, after, true).await;
    sleep_ms(hold).await;
    set_isolated(to, &group.hosts, false);
}

/// Kills the leader, kills the first voter for its successor right after the vote, and then restarts the old
/// leader.
async fn crash_after_vote(group: &SimCluster) {
    let Some(at) = leader(&group.hosts) else { return };
    let (isolation_ms, after) = world(|w| (w.rng.between(4000, 8000), w.rng.between(200, 2500)));
    world(|w| (w.kill_after_vote, w.clients_paused) = (true, true));
    VOTE_PLAN.set(Some((group.clone(), isolation_ms)));
    restart(group, at, after, true).await;
    sleep_ms(6000).await;
    world(|w| w.kill_after_vote = false);
}

/// Restarts a follower that has just given its leader a quorum, and cuts it off from that leader. Meanwhile
/// another voter has had no contact with the leader for longer than its election delay, and a third node can
/// reach only the old leader.
async fn restart_after_ack(group: &SimCluster) {
    let Some(at) = leader(&group.hosts) else { return };
    let Some(node) = running(at) else { return };
    let lease = u64::try_from(node.lease_timings().lease_ms).unwrap_or(1500);
    let election_max_ms = node.election_delay.timings().election_max_ms;
    drop(node);
    let voters: Vec<usize> = group.voters.iter().copied().filter(|b| *b != at).collect();
    // A quorum needs one follower with three voters, and two with five.
    let (near, far) = voters.split_at(voters.len() / 2);
    let (near, far) = if world(|w| w.rng.chance(50)) { (near, far) } else { (far, near) };
    let learners: Vec<usize> = group.hosts.iter().copied().filter(|b| !group.voters.contains(b)).collect();
    world(|w| w.clients_paused = true);
    sleep_ms(300).await;
    far.iter().for_each(|b| set_pair_cut(at, *b, true));
    let wait = world(|w| w.rng.between(election_max_ms + 60, lease - 50));
    sleep_ms(wait).await;
    near.iter().for_each(|b| set_pair_cut(at, *b, true));
    for learner in &learners {
        voters.iter().for_each(|b| set_pair_cut(*learner, *b, true));
    }
    let after = world(|w| w.rng.between(5, 40));
    for b in near {
        let (group, b) = (group.clone(), *b);
        spawn_at(0, async move { restart(&group, b, after, true).await });
    }
    let hold = world(|w| w.rng.between(lease + 1500, lease + 4000));
    sleep_ms(hold).await;
    near.iter().chain(far).for_each(|b| set_pair_cut(at, *b, false));
    for learner in &learners {
        voters.iter().for_each(|b| set_pair_cut(*learner, *b, false));
    }
}
