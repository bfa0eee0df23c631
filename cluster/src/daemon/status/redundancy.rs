//! Computes the cluster's current fault tolerance.

use super::super::Agent;
use super::super::member::Member;
use super::super::messages::Knowledge;
use super::ask_leader;
use super::database::copy;
use crate::capabilities::Duties;
use crate::raft_node::RaftView;
use crate::state::ClusterState;
use elpis_node_api::{NodeId, Role};

/// Returns how many arbitrary nodes can fail now without interrupting monitoring, and the reason for that
/// limit.
pub(in crate::daemon) fn can_lose(
    state: &ClusterState,
    view: &RaftView,
    known: Option<&Knowledge>,
) -> (usize, String) {
    let Some(known) = known else {
        return (0, "no master: most voters are unreachable, or an election is in progress".to_owned());
    };
    let live = |id: &NodeId| known.nodes.get(id).is_some_and(|node| node.lease_ms_left > 0);
    let voters = view.voters.len();
    let up = view.voters.iter().filter(|id| live(id)).count();
    let majority = voters / 2 + 1;
    let spare = up.saturating_sub(majority);
    let (workers, probers) = able(state, known, |(id, node)| live(id) && !node.draining);
    // If no node runs checks, they do not limit the fault tolerance.
    let least = if probers > 0 { workers.min(probers) } else { workers };
    let can = spare.min(least.saturating_sub(1));
    if let Some(why) = state.group.as_ref().and_then(|_| one_copy(state, known)).filter(|_| can > 0) {
        return (0, why);
    }
    let can = if state.group.is_some() { can.min(1) } else { can };
    let reason = if can == spare {
        format!("{up} of {voters} voters online, {majority} required")
    } else {
        let nodes = if least == 1 { "1 node" } else { &format!("{least} nodes") };
        match least == workers {
            true => format!("only {nodes} can own shards: the others are draining or unhealthy"),
            false => format!("only {nodes} can run checks"),
        }
    };
    (can, reason)
}

/// Returns how many of the selected nodes can own shards, and how many can run checks.
fn able(
    state: &ClusterState,
    known: &Knowledge,
    stays: impl Fn(&(NodeId, &crate::state::Node)) -> bool,
) -> (usize, usize) {
    let (mut fit, mut judges, mut probers) = (0, 0, 0);
    for (id, _) in state.members().filter(stays) {
        let Some(node) = known.nodes.get(&id) else { continue };
        let duties = node.duties.clone().unwrap_or_else(|| Duties::of_older(&node.unfit));
        let works = node.unfit.is_empty();
        fit += usize::from(works);
        judges += usize::from(works && !duties.no_judge && state.has_role(id, Role::DataServer));
        probers += usize::from(duties.cannot_probe.is_empty() && state.has_role(id, Role::NetworkServer));
    }
    // If no node has a data server, every healthy node owns shards.
    (if judges == 0 { fit } else { judges }, probers)
}

/// Queries the master and returns the reason why the database would not survive an arbitrary node failure, if
/// any.
pub(in crate::daemon) async fn one_copy_of(agent: &Agent, member: &Member) -> Option<String> {
    match ask_leader(agent, member, &member.node.raft_view()).await {
        Some(known) => one_copy(&member.state(), &known),
        None => Some("the cluster has no master".to_owned()),
    }
}

/// Returns the reason why the database would not survive an arbitrary node failure, or `None` if it would.
fn one_copy(state: &ClusterState, known: &Knowledge) -> Option<String> {
    let group = state.group.as_ref()?;
    let name = |id: &NodeId| state.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone());
    if group.failing_over {
        return Some(format!("the database primary {} is being replaced", name(&group.primary)));
    }
    if group.heirs().is_empty() {
        return Some(format!("only {} is guaranteed to have all data", name(&group.primary)));
    }
    let works = |id: &NodeId| copy(state, known, *id).is_some_and(|copy| copy.works);
    let bad = std::iter::once(&group.primary).chain(&group.ack_set).find(|id| !works(id))?;
    Some(format!("the database on {} is not replicating or not responding", name(bad)))
}
