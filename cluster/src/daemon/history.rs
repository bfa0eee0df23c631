//! Enables, disables and reports the status of the managed history database.

use super::member::Member;
use super::messages::{GroupKnowledge, Knowledge};
use super::sock::No;
use super::{Agent, audit, status};
use crate::database::{Entry, Room};
use crate::state::{ClusterState, Command, history};
use elpis_node_api::{DatabaseKind, NodeId};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};

/// Status of the managed history database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryLine {
    /// Name of the node whose server is, or is about to become, the primary.
    pub primary: String,
    /// Whether the primary currently accepts writes.
    pub works: bool,
    /// Whether the primary's disk is nearly full, so that it accepts no more samples.
    pub short_of_room: bool,
    /// Replication mode, as for the main database. `sync` means that a replica has every commit and can take
    /// over.
    pub mode: String,
    /// Names of the nodes with a complete replica.
    pub copies: Vec<String>,
    /// Names of the nodes whose replica is still missing or unverified.
    pub joining: Vec<String>,
}

/// Enables the history database. One node starts creating it, unless it already exists.
pub(super) async fn begin(agent: &Agent, member: &Member) -> Result<(), No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, format!("{why}; nothing was changed"));
    let state = member.state();
    let known = status::ask_leader(agent, member, &member.node.raft_view()).await;
    let known = known.ok_or_else(|| no("the cluster has no master".to_owned()))?;
    if let Some(why) = against(&state, &known) {
        return Err(no(why));
    }
    let with_disk = |known: &&GroupKnowledge| known.disks.disks.iter().any(|disk| disk.what == "history");
    let disks = known.database.iter().filter(|(_, known)| with_disk(known)).map(|(node, _)| *node).collect();
    let primary = state.history_begins_on(&disks);
    let primary = primary.ok_or_else(|| no("no online node can host the history database".to_owned()))?;
    order(member, history::Change::Begin { primary }).await
}

/// Disables the history database. Its servers stop, and their files are retained.
pub(super) async fn rest(member: &Member) -> Result<(), No> {
    order(member, history::Change::Rest).await
}

/// Moves the history primary off a drained node, provided that the replica has every commit.
pub(super) async fn give_away(agent: &Agent, member: &Member, node: NodeId) {
    let state = member.state();
    let kind = DatabaseKind::History;
    let Some(group) = state.group_of(kind).filter(|group| group.primary == node && !state.rests(kind)) else {
        return;
    };
    let takes = |id: &NodeId| state.nodes.get(id).is_some_and(|node| node.live() && !node.draining);
    let why = match group.heirs().into_iter().find(takes) {
        None => "no other node has every commit".to_owned(),
        Some(heir) => {
            let entry = Entry::FailoverStart { epoch: group.epoch + 1, prefer: Some(heir) };
            match member.node.propose(Command::group(kind, entry)).await {
                Ok(_) => return,
                Err(error) => error.to_string(),
            }
        }
    };
    agent.note(None, "database", &format!("the history database's primary remains on a drained node: {why}"));
}

async fn order(member: &Member, change: history::Change) -> Result<(), No> {
    let command = Command::History(change);
    if member.state().changes(&command) {
        let what = command.to_string();
        member.node.propose(command).await?;
        audit::record(member, &what).await;
    }
    Ok(())
}

/// Returns the reason why the managed history database cannot be enabled, if any.
fn against(state: &ClusterState, known: &Knowledge) -> Option<String> {
    if state.group.is_none() {
        let why = "this cluster has no managed database; run the history database on your own server and specify \
         it with --url";
        return Some(why.to_owned());
    }
    if state.history.is_some() {
        // All members supported the history database when it was first enabled.
        return None;
    }
    let level = |id: &NodeId| known.nodes.get(id)?.duties.as_ref().map(|duties| duties.level);
    // An offline node may come back with a different version.
    let old = state.members().filter(|(id, node)| !node.live() || level(id) < Some(history::LEVEL));
    let old: Vec<&str> = old.map(|(_, node)| node.name.as_str()).collect();
    if !old.is_empty() {
        return Some(format!(
            "{} is down, or its version is too old to support a managed history database; start or \
             update it",
            old.join(", ")
        ));
    }
    let updates = state.rollout.as_ref().is_some_and(|rollout| rollout.ended_ms.is_none());
    updates.then(|| {
        "an update is in progress; wait for it to finish, or stop it with `elpis update stop`".to_owned()
    })
}

/// Returns the status of the history database, or `None` if it is not enabled.
pub(super) fn line(state: &ClusterState, known: Option<&Knowledge>) -> Option<HistoryLine> {
    let group = state.group_of(DatabaseKind::History).filter(|_| !state.rests(DatabaseKind::History))?;
    let name = |id: &NodeId| state.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone());
    let report = known.and_then(|known| known.history.get(&group.primary)).map(|known| &known.report);
    let others = |whole: bool| {
        let others =
            group.members.iter().filter(move |(id, copy)| **id != group.primary && copy.verified == whole);
        others.map(|(id, _)| name(id)).collect()
    };
    Some(HistoryLine {
        primary: name(&group.primary),
        works: report.is_some_and(|told| told.memory.leading == Some(group.epoch) && told.local.writes),
        short_of_room: report.is_some_and(|told| told.local.room >= Room::Critical),
        mode: group.mode.as_str().to_owned(),
        copies: others(true),
        joining: others(false),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capabilities::Duties;
    use crate::daemon::messages::NodeKnowledge;
    use crate::database::{Group, Member as Copy};
    use crate::state::testing::live;

    #[test]
    fn no_member_gets_an_entry_that_it_cannot_read() {
        let mut state = live(3);
        let heard = |level| NodeKnowledge {
            duties: Some(Duties { level, ..Duties::default() }),
            ..NodeKnowledge::default()
        };
        let nodes = (2..5).map(|id| (id, heard(history::LEVEL))).collect();
        let mut known = Knowledge { nodes, ..Knowledge::default() };
        assert!(against(&state, &known).unwrap().contains("no managed database"));
        state.group = Some(Group::new(2));
        assert_eq!(against(&state, &known), None);
        known.nodes.insert(4, heard(1));
        assert!(against(&state, &known).unwrap().starts_with("n4 is down, or its version is too old"));
        known.nodes.insert(4, NodeKnowledge::default());
        assert!(against(&state, &known).is_some(), "the node reports no compatibility level");
        known.nodes.insert(4, heard(history::LEVEL));
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        state.apply(300, &over).unwrap();
        assert!(against(&state, &known).unwrap().starts_with("n3 is down"));
        state.apply(301, &Command::History(history::Change::Begin { primary: 2 })).unwrap();
        assert_eq!(against(&state, &known), None, "all members supported it when it was first enabled");
    }

    #[test]
    fn the_status_names_who_leads_and_who_follows() {
        let mut state = live(3);
        assert_eq!(line(&state, None), None);
        state.apply(300, &Command::History(history::Change::Begin { primary: 3 })).unwrap();
        let members = &mut state.history.as_mut().unwrap().group.members;
        members.extend([(2, Copy { verified: false }), (4, Copy { verified: true })]);
        let mut known = Knowledge::default();
        let said = line(&state, Some(&known)).unwrap();
        assert_eq!((said.primary.as_str(), said.works), ("n3", false));
        assert_eq!((said.copies, said.joining), (vec!["n4".to_owned()], vec!["n2".to_owned()]));
        let told = known.history.entry(3).or_default();
        (told.report.memory.leading, told.report.local.writes) = (Some(1), true);
        assert!(line(&state, Some(&known)).unwrap().works);
        state.apply(301, &Command::History(history::Change::Rest)).unwrap();
        assert_eq!(line(&state, Some(&known)), None);
    }
}
