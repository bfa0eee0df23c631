//! Handles a lost primary. Reports which nodes the database group is waiting for, and lets an operator
//! promote a replica without them.

use super::member::Member;
use super::messages::Knowledge;
use super::sock::No;
use super::{Agent, admin, status};
use crate::bootstrap;
use crate::database::{Entry, Group, Seen, Wait, may_adopt};
use crate::state::{ClusterState, Command};
use elpis_node_api::NodeId;
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Waiting time after which the status shows the command that declares the missing nodes lost.
const HINT_MS: i64 = 120_000;

/// Status of a database group that has no primary and is waiting for missing nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitLine {
    /// Description for operators.
    pub text: String,
    /// Names of the missing nodes.
    pub nodes: Vec<String>,
    /// Start of the wait in Unix milliseconds; 0 if unknown.
    pub since: i64,
    /// Last reported position of each database server.
    pub positions: Vec<PositionLine>,
    /// Command that continues without the missing nodes; empty for the first two minutes.
    pub command: String,
}

/// Last known replication position of a node's database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionLine {
    pub node: String,
    /// Whether the node is online.
    pub lives: bool,
    /// Sequence number of the last transaction; `None` if unknown.
    pub position: Option<u64>,
    /// When the position was reported, in Unix milliseconds; 0 if never.
    pub heard: i64,
}

/// Body of `POST /v1/database/adopt`. Without `confirm`, the request is a dry run.
#[derive(Debug, Deserialize)]
pub(super) struct Ask {
    node: String,
    without: Vec<String>,
    /// Name of the lost primary, as confirmation.
    #[serde(default)]
    confirm: Option<String>,
}

/// The consequences of promoting a replica without the lost nodes.
#[derive(Debug, Serialize)]
pub(super) struct Choice {
    node: String,
    /// Name of the lost primary.
    primary: String,
    /// Description for operators.
    text: String,
    /// Number of transactions that the lost primary had and this replica lacks; `None` if unknown.
    may_lose: Option<u64>,
    positions: Vec<PositionLine>,
    done: bool,
}

fn name(state: &ClusterState, node: NodeId) -> String {
    state.nodes.get(&node).map_or_else(|| node.to_string(), |node| node.name.clone())
}

/// Returns the positions of all group members, primary first.
fn positions(state: &ClusterState, group: &Group, known: &Knowledge) -> Vec<PositionLine> {
    let mut nodes: Vec<NodeId> = group.members.keys().copied().collect();
    nodes.sort_by_key(|node| (*node != group.primary, *node));
    let line = |node: NodeId| {
        let seen = known.positions.get(&node);
        PositionLine {
            node: name(state, node),
            lives: state.live(node),
            position: seen.map(|seen| seen.seq),
            heard: seen.map_or(0, |seen| seen.at_ms),
        }
    };
    nodes.into_iter().map(line).collect()
}

/// Describes what the group is waiting for. Returns `None` if it has a primary or is promoting one.
pub(super) fn line(state: &ClusterState, known: &Knowledge) -> Option<WaitLine> {
    let (group, wait) = (state.group.as_ref()?, known.wait.as_ref()?);
    let name = |node: &NodeId| name(state, *node);
    let names = |nodes: &BTreeSet<NodeId>| nodes.iter().map(name).collect::<Vec<_>>();
    let nodes = names(&wait.on);
    let died = state.failovers.iter().filter(|seen| wait.on.contains(&seen.node)).map(|seen| seen.at_ms);
    let since = died.max().unwrap_or(0);
    let mut text = match wait.adopting {
        Some(node) => format!(
            "promoting {} to primary without {}, as requested by an operator",
            name(&node),
            nodes.join(", ")
        ),
        None => format!(
            "no primary: waiting for {}, because no other node is guaranteed to have all data",
            nodes.join(", ")
        ),
    };
    if !wait.restarted.is_empty() {
        let theirs = names(&wait.restarted).join(", ");
        text.push_str(&format!(
            "; {theirs} restarted and lost transactions that were received but not yet applied"
        ));
    }
    let command = match wait.best.filter(|_| known.cluster_now_ms - since >= HINT_MS) {
        Some(best) => {
            format!("elpis database adopt {} --without {}", name(&best), names(&wait.without).join(","))
        }
        None => String::new(),
    };
    Some(WaitLine { text, nodes, since, positions: positions(state, group, known), command })
}

/// Describes what would be lost by promoting `node`.
fn choice(state: &ClusterState, known: &Knowledge, group: &Group, wait: &Wait, node: NodeId) -> Choice {
    let (chosen, primary) = (name(state, node), name(state, group.primary));
    let seen = |node| known.positions.get(&node).copied();
    let has = known.database.get(&node).map(|known| known.report.local.received());
    let had: Option<Seen> = seen(group.primary);
    let may_lose = had.zip(has).map(|(had, has)| had.seq.saturating_sub(has));
    let mut text = match (had, has) {
        (Some(had), Some(has)) => format!(
            "{primary} last reported {} transactions and {chosen} has {has}: {} will be lost, plus \
             anything {primary} wrote later",
            had.seq,
            had.seq.saturating_sub(has)
        ),
        _ => format!(
            "the number of transactions on {primary} is unknown; any that {chosen} lacks will be lost"
        ),
    };
    if !group.members.get(&node).is_some_and(|member| member.verified) {
        text.push_str(&format!("; the data on {chosen} has not been verified since that node was primary"));
    }
    if !wait.restarted.is_empty() {
        let theirs: Vec<String> = wait.restarted.iter().map(|node| name(state, *node)).collect();
        text.push_str(&format!("; {} lost data in a restart", theirs.join(", ")));
    }
    Choice { node: chosen, primary, text, may_lose, positions: positions(state, group, known), done: false }
}

/// Returns what would be lost, and promotes the replica if the request confirms the name of the lost primary.
pub(super) async fn order(agent: &Agent, member: &Member, ask: Ask) -> Result<Choice, No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    let state = member.state();
    let find = |wanted: &String| bootstrap::find(&state, wanted).ok_or_else(|| admin::unknown(wanted));
    let node = find(&ask.node)?;
    let without: BTreeSet<NodeId> = ask.without.iter().map(find).collect::<Result<_, No>>()?;
    let Some(group) = &state.group else {
        return Err(no("this cluster has no managed database".to_owned()));
    };
    let known = status::ask_leader(agent, member, &member.node.raft_view()).await;
    let Some(known) = known else {
        let why = "there is no master because most nodes are unreachable; start them first";
        return Err(No(StatusCode::SERVICE_UNAVAILABLE, why.to_owned()));
    };
    let reports = known.database.iter().map(|(node, known)| (*node, known.report.clone())).collect();
    may_adopt(group, &state.live_nodes(), &reports, node, &without)
        .map_err(|why| no(why.words(|node| name(&state, node))))?;
    let wait = known.wait.clone().unwrap_or_default();
    let mut choice = choice(&state, &known, group, &wait, node);
    let Some(typed) = ask.confirm else { return Ok(choice) };
    if typed != choice.primary {
        return Err(no(format!(
            "to confirm, enter the name of the lost primary, {}; nothing was changed",
            choice.primary
        )));
    }
    let given_up: Vec<String> = without.iter().map(|node| name(&state, *node)).collect();
    let what = format!("database adopt {} without {}: {}", choice.node, given_up.join(", "), choice.text);
    let audit = Command::Audit {
        at_ms: member.cluster_now_ms(),
        who: format!("node {}", member.id()),
        what: what.chars().take(1000).collect(),
    };
    let entry = Entry::Adopt { epoch: group.epoch + 1, node, without };
    member.node.propose(Command::Batch(vec![Command::Database(entry), audit])).await?;
    agent.note(None, "database", &what);
    choice.done = true;
    Ok(choice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_wait_is_said_and_the_way_out_after_two_minutes() {
        let mut state = crate::state::testing::live(3);
        for entry in [Entry::Formed { primary: 2 }, Entry::Joined { node: 3 }, Entry::Joined { node: 4 }] {
            state.apply(300, &Command::Database(entry)).unwrap();
        }
        let over = Command::LeaseOver { node: 2, session: 1, at_ms: 1_000, reason: String::new() };
        state.apply(301, &over).unwrap();
        let died = crate::state::Failover { node: 2, at_ms: 1_000, ..Default::default() };
        state.apply(302, &Command::FailoverSeen(died)).unwrap();
        let on = BTreeSet::from([2]);
        let wait = Wait { without: on.clone(), on, best: Some(4), ..Wait::default() };
        let positions =
            BTreeMap::from([(2, Seen { seq: 90, at_ms: 900 }), (4, Seen { seq: 70, at_ms: 950 })]);
        let mut known = Knowledge { positions, cluster_now_ms: 60_000, ..Knowledge::default() };
        assert_eq!(line(&state, &known), None);
        known.wait = Some(wait);
        let early = line(&state, &known).unwrap();
        assert_eq!(
            (early.since, early.nodes.as_slice(), early.command.as_str()),
            (1_000, &["n2".to_owned()][..], "")
        );
        assert!(early.text.contains("waiting for n2"), "{}", early.text);
        let seen: Vec<_> =
            early.positions.iter().map(|line| (line.node.as_str(), line.lives, line.position)).collect();
        assert_eq!(seen, [("n2", false, Some(90)), ("n3", true, None), ("n4", true, Some(70))]);
        known.cluster_now_ms = 121_000;
        assert_eq!(line(&state, &known).unwrap().command, "elpis database adopt n4 --without n2");
    }

    #[test]
    fn a_choice_is_refused_while_the_lost_live_again() {
        let mut state = crate::state::testing::live(3);
        for entry in [Entry::Formed { primary: 2 }, Entry::Joined { node: 3 }] {
            state.apply(300, &Command::Database(entry)).unwrap();
        }
        let adopt = Command::Database(Entry::Adopt { epoch: 2, node: 3, without: BTreeSet::from([2]) });
        assert_eq!(state.apply(301, &adopt), Err(crate::state::Refused::StillLives(2)));
        let over = Command::LeaseOver { node: 2, session: 1, at_ms: 1_000, reason: String::new() };
        state.apply(302, &over).unwrap();
        state.apply(303, &adopt).unwrap();
        assert_eq!(state.group.unwrap().adopting, Some(3));
    }
}
