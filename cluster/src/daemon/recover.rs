//! `cluster recover`: after a permanent loss of quorum, an operator lets this node continue alone.

use super::adopt::PositionLine;
use super::member::Member;
use super::quorum_loss::{self, Around};
use super::sock::No;
use super::{Agent, AgentError, status};
use crate::bootstrap;
use crate::database::Seen;
use crate::recovery::Recovery;
use elpis_node_api::NodeId;
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Delay before the daemon exits, so that the response is sent first.
const ANSWER: Duration = Duration::from_millis(300);

/// Body of `POST /v1/cluster/recover`. Without `confirm`, the request is a dry run.
#[derive(Debug, Deserialize)]
pub(super) struct Ask {
    survivors: Vec<String>,
    /// Names of the nodes that are permanently powered off.
    #[serde(default)]
    confirm: Option<Vec<String>>,
}

/// The consequences of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Choice {
    /// Name of the node that continues and creates the new generation.
    node: String,
    generation: u64,
    /// Unreachable nodes. The operator must enter these names to confirm.
    gone: Vec<String>,
    /// Other reachable nodes. They stop automatically and must be reset and rejoined.
    rejoin: Vec<String>,
    /// Description for operators.
    text: String,
    /// Number of transactions that another node is known to have had and this node lacks; `None` if unknown.
    may_lose: Option<u64>,
    positions: Vec<PositionLine>,
    done: bool,
}

/// Checks that this node may continue alone. The error explains to the operator why it may not.
fn against(around: &Around<'_>, named: &[NodeId]) -> Result<(), String> {
    let me = around.name(around.me);
    let [survivor] = named else {
        return Err(
            "specify exactly one survivor, the one with the most recent database; the other survivors \
             must be reset and rejoin afterwards"
                .to_owned(),
        );
    };
    if let Some((node, master)) = around.master() {
        let (node, master) = (around.name(node), around.name(master));
        return Err(format!("no recovery is needed: {node} is in contact with master {master}"));
    }
    let (needed, answer) = around.quorum();
    if answer >= needed {
        return Err(format!(
            "{answer} of {} voters are online, which is a quorum and will elect a master \
             automatically; wait, then check `elpis cluster status`",
            around.voters.len()
        ));
    }
    if *survivor != around.me {
        return Err(format!("this node is {me}; run the command on {}", around.name(*survivor)));
    }
    if !around.has_copy(around.me) {
        return Err(format!("{me} has no usable database; run the command on a survivor that has one"));
    }
    let position = |node: NodeId| around.answers.get(&node).and_then(|alive| alive.position);
    let (_, living) = around.others();
    for other in living.into_iter().filter(|_| around.state.group.is_some()) {
        let name = around.name(other);
        match (around.has_copy(other), position(around.me), position(other)) {
            (false, ..) => {}
            (true, Some(mine), Some(theirs)) if theirs <= mine => {}
            (true, Some(mine), Some(theirs)) => {
                return Err(format!(
                    "{name} has a more recent database, with {theirs} transactions instead of {mine}; \
                     run the command there"
                ));
            }
            (true, None, _) => {
                return Err(format!(
                    "the database server of {me} is not running, so {name} may have more recent data; \
                     run the command there, or stop the node daemon on {name} first"
                ));
            }
            (true, Some(_), None) => {
                return Err(format!(
                    "the database position of {name} is unknown because its server is not running; to \
                     continue with {me}, stop the node daemon on {name}"
                ));
            }
        }
    }
    Ok(())
}

/// Describes what a recovery would lose.
fn choice(around: &Around<'_>, known: &BTreeMap<NodeId, Seen>, generation: u64) -> Choice {
    let name = |node: &NodeId| around.name(*node);
    let (gone, rejoin) = around.others();
    let names = |nodes: &[NodeId]| nodes.iter().map(name).collect::<Vec<_>>();
    let (me, gone_names, rejoin_names) = (around.name(around.me), names(&gone), names(&rejoin));
    let mut positions = Vec::new();
    let (mut most, mut mine) = (None, None);
    for node in around.state.group.iter().flat_map(|group| group.members.keys()) {
        let answer = around.answers.get(node);
        let now = answer.and_then(|alive| alive.position);
        let seen = known.get(node);
        let position = now.or(seen.map(|seen| seen.seq));
        if *node == around.me {
            mine = now;
        }
        most = most.max(position);
        positions.push(PositionLine {
            node: name(node),
            lives: answer.is_some(),
            position,
            heard: seen.map_or(0, |seen| seen.at_ms),
        });
    }
    let mut text = format!("{me} will continue alone as generation {generation} of the cluster");
    let may_lose = match (around.state.group.as_ref(), mine, most) {
        (None, ..) => Some(0),
        (Some(_), Some(mine), Some(most)) => {
            text.push_str(&match most.saturating_sub(mine) {
                0 => format!(
                    "; its database has {mine} transactions, as many as any node last reported: \
                     anything written later on other nodes will be lost"
                ),
                less => format!(
                    "; its database has {mine} transactions, {less} fewer than another node last \
                     reported: these will be lost, plus anything written later on other nodes"
                ),
            });
            Some(most.saturating_sub(mine))
        }
        _ => {
            text.push_str(
                "; the amount of missing data is unknown because its database server is not running",
            );
            None
        }
    };
    let leads = around.state.group.as_ref().is_some_and(|group| group.primary == around.me);
    if leads {
        text.push_str(&format!("; {me} was the database primary at its last contact with a master"));
    }
    if !gone_names.is_empty() {
        text.push_str(&format!("; permanently removed: {}", gone_names.join(", ")));
    }
    if !rejoin_names.is_empty() {
        text.push_str(&format!("; must be reset and rejoined: {}", rejoin_names.join(", ")));
    }
    Choice {
        node: me,
        generation,
        gone: gone_names,
        rejoin: rejoin_names,
        text,
        may_lose,
        positions,
        done: false,
    }
}

/// Returns whether the operator entered exactly the names of the lost nodes.
fn confirmed(gone: &[String], typed: &[String]) -> bool {
    let set = |names: &[String]| names.iter().map(|name| name.trim().to_owned()).collect::<BTreeSet<_>>();
    set(gone) == set(typed)
}

/// Returns what would be lost. If the request confirms the names of the lost nodes, also starts the recovery
/// and stops the daemon.
pub(super) async fn order(agent: &Arc<Agent>, member: &Member, ask: Ask) -> Result<Choice, No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    let state = member.state();
    let find = |wanted: &String| bootstrap::find(&state, wanted).ok_or_else(|| super::admin::unknown(wanted));
    let named: Vec<NodeId> = ask.survivors.iter().map(find).collect::<Result<_, No>>()?;
    let view = member.node.raft_view();
    if let Some(known) = status::ask_leader(agent, member, &view).await {
        let master = state.nodes.get(&known.leader).map_or_else(String::new, |node| node.name.clone());
        return Err(no(format!("no recovery is needed: {master} is the master")));
    }
    if state.group.is_some() && member.desk.main.told().is_none() {
        let why = "this node has not inspected its database yet; try again in a moment";
        return Err(No(StatusCode::SERVICE_UNAVAILABLE, why.to_owned()));
    }
    let answers = quorum_loss::ask_all(member).await;
    let around = Around { state: &state, voters: &view.voters, me: member.id(), answers: &answers };
    against(&around, &named).map_err(no)?;
    let mut choice = choice(&around, &member.positions(&state), member.generation + 1);
    let Some(typed) = ask.confirm else { return Ok(choice) };
    if !confirmed(&choice.gone, &typed) {
        return Err(no(format!(
            "to confirm that they are powered off and will never start with their current disks again, \
             enter exactly these nodes: {}; nothing was changed",
            choice.gone.join(",")
        )));
    }
    let place = agent.identity.lock().await.place.clone().ok_or_else(No::no_cluster)?;
    let what =
        format!("cluster recover: {}; confirmed as powered off: {}", choice.text, choice.gone.join(", "));
    let who = format!("node {}", place.node);
    commit(agent, &Recovery::of(&place, member.cluster_now_ms(), who, what))?;
    choice.done = true;
    Ok(choice)
}

/// Persists the recovery request and stops the daemon. The next start performs the recovery.
pub(super) fn commit(agent: &Arc<Agent>, order: &Recovery) -> Result<(), No> {
    agent.note(None, "cluster", &order.what);
    order
        .write(&agent.config.raft.data_dir)
        .map_err(|error| No(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let generation = order.generation;
    let agent = Arc::clone(agent);
    agent.tasks.clone().spawn(async move {
        tokio::time::sleep(ANSWER).await;
        agent.fail(AgentError::Recovers(generation));
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::messages::Alive;
    use crate::database::Entry;
    use crate::state::{ClusterState, Command};

    const VOTERS: [NodeId; 5] = [2, 3, 4, 5, 6];

    fn managed() -> ClusterState {
        let mut state = crate::state::testing::live(5);
        for entry in [Entry::Formed { primary: 2 }, Entry::Joined { node: 3 }, Entry::Joined { node: 4 }] {
            state.apply(300, &Command::Database(entry)).unwrap();
        }
        state
    }

    fn at(position: u64) -> Alive {
        Alive { position: Some(position), ..Alive::default() }
    }

    #[test]
    fn it_is_refused_unless_the_majority_is_away_and_this_copy_is_the_best() {
        let (down, broken) = (Alive::default(), Alive { broken: true, ..Alive::default() });
        let hears = Alive { master: Some(6), ..at(9) };
        let state = managed();
        let refused = |named: &[NodeId], answers: &[(NodeId, Alive)]| {
            let answers = answers.iter().copied().collect();
            let around = Around { state: &state, voters: &VOTERS, me: 3, answers: &answers };
            against(&around, named).err().unwrap_or_default()
        };
        let mine = (3, at(9));
        for (named, answers, why) in [
            (&[3][..], &[mine][..], ""),
            (&[3], &[mine, (4, at(9))], ""),
            (&[3], &[mine, (4, broken)], ""),
            (&[3], &[mine, (5, down)], ""),
            (&[3], &[(3, down)], ""),
            (&[], &[mine], "exactly one survivor"),
            (&[3, 4], &[mine, (4, at(8))], "exactly one survivor"),
            (&[4], &[mine, (4, at(8))], "run the command on n4"),
            (&[3], &[mine, (4, at(8)), (5, down)], "which is a quorum"),
            (&[3], &[mine, (4, hears)], "n4 is in contact with master n6"),
            (&[3], &[(3, broken)], "has no usable database"),
            (&[3], &[mine, (4, at(10))], "n4 has a more recent database, with 10 transactions instead of 9"),
            (&[3], &[mine, (4, down)], "position of n4 is unknown"),
            (&[3], &[(3, down), (4, at(1))], "n3 is not running"),
        ] {
            let said = refused(named, answers);
            assert!(if why.is_empty() { said.is_empty() } else { said.contains(why) }, "{why:?}: {said:?}");
        }
    }

    #[test]
    fn what_is_given_up_is_counted_and_must_be_typed() {
        let state = managed();
        let answers = BTreeMap::from([(3, at(70)), (5, Alive::default())]);
        let around = Around { state: &state, voters: &VOTERS, me: 3, answers: &answers };
        let known = BTreeMap::from([(2, Seen { seq: 90, at_ms: 900 }), (3, Seen { seq: 60, at_ms: 900 })]);
        let choice = choice(&around, &known, 2);
        assert_eq!((choice.gone.join(","), choice.rejoin.join(",")), ("n2,n4,n6".into(), "n5".into()));
        assert_eq!((choice.may_lose, choice.done), (Some(20), false));
        assert!(choice.text.contains("has 70 transactions, 20 fewer"), "{}", choice.text);
        let seen: Vec<_> =
            choice.positions.iter().map(|line| (line.node.as_str(), line.lives, line.position)).collect();
        assert_eq!(seen, [("n2", false, Some(90)), ("n3", true, Some(70)), ("n4", false, None)]);
        for (typed, right) in [
            (&["n2", "n4", "n6"][..], true),
            (&["n6", " n4", "n2"], true),
            (&["n2", "n4"], false),
            (&["n2", "n4", "n6", "n5"], false),
            (&[], false),
        ] {
            let typed: Vec<String> = typed.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!(confirmed(&choice.gone, &typed), right, "{typed:?}");
        }
    }
}
