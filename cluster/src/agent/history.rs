//! The history database that the nodes run: an operator wants one, or wants it no more; how it stands.

use super::member::Member;
use super::messages::{GroupKnowledge, Knowledge};
use super::sock::No;
use super::{Agent, audit, status};
use crate::database::{Entry, Room};
use crate::state::{ClusterState, Command, history};
use elpis_node_api::{DatabaseKind, NodeId};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};

/// The history database in the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryLine {
    /// Node whose server takes statements, or will.
    pub primary: String,
    /// It does now.
    pub works: bool,
    /// Hardly anything of its disk is free: it takes no more samples.
    pub short_of_room: bool,
    /// As that of the main database: `sync` = another copy holds every commit, and would go on.
    pub mode: String,
    /// Other nodes with a whole copy.
    pub copies: Vec<String>,
    /// Nodes that are to have one, and have none yet or one that is not compared.
    pub joining: Vec<String>,
}

/// An operator wants one: a node begins to make it, unless it is there.
pub(super) async fn begin(agent: &Agent, member: &Member) -> Result<(), No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, format!("{why}; nothing was changed"));
    let state = member.state();
    let known = status::ask_leader(agent, member, &member.node.raft_view()).await;
    let known = known.ok_or_else(|| no("there is no master to ask".to_owned()))?;
    if let Some(why) = against(&state, &known) {
        return Err(no(why));
    }
    let with_disk = |known: &&GroupKnowledge| known.disks.disks.iter().any(|disk| disk.what == "history");
    let disks = known.database.iter().filter(|(_, known)| with_disk(known)).map(|(node, _)| *node).collect();
    let primary = state.history_begins_on(&disks);
    let primary = primary.ok_or_else(|| no("no node that is up could keep it".to_owned()))?;
    order(member, history::Change::Begin { primary }).await
}

/// An operator wants it no more: its servers end, and their files stay.
pub(super) async fn rest(member: &Member) -> Result<(), No> {
    order(member, history::Change::Rest).await
}

/// A drained node leads the history database no more, where the other copy holds every commit.
pub(super) async fn give_away(agent: &Agent, member: &Member, node: NodeId) {
    let state = member.state();
    let kind = DatabaseKind::History;
    let Some(group) = state.group_of(kind).filter(|group| group.primary == node && !state.rests(kind)) else {
        return;
    };
    let takes = |id: &NodeId| state.nodes.get(id).is_some_and(|node| node.live() && !node.draining);
    let why = match group.heirs().into_iter().find(takes) {
        None => "no other node holds every commit".to_owned(),
        Some(heir) => {
            let entry = Entry::FailoverStart { epoch: group.epoch + 1, prefer: Some(heir) };
            match member.node.propose(Command::group(kind, entry)).await {
                Ok(_) => return,
                Err(error) => error.to_string(),
            }
        }
    };
    agent.note(None, "database", &format!("a drained node goes on leading the history database: {why}"));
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

/// PURE: what stands against a history database of the nodes' own.
fn against(state: &ClusterState, known: &Knowledge) -> Option<String> {
    if state.group.is_none() {
        let why = "the nodes of this cluster run no database; run the history database on a server of your own, and name it \
                   with --url";
        return Some(why.to_owned());
    }
    if state.history.is_some() {
        // All members knew it when it was first written.
        return None;
    }
    let level = |id: &NodeId| known.nodes.get(id)?.duties.as_ref().map(|duties| duties.level);
    // One that is away may come back with another version.
    let old = state.members().filter(|(id, node)| !node.live() || level(id) < Some(history::LEVEL));
    let old: Vec<&str> = old.map(|(_, node)| node.name.as_str()).collect();
    if !old.is_empty() {
        return Some(format!(
            "{} is down, or runs a program that is too old to know a history database of the nodes; start it, or update it",
            old.join(", ")
        ));
    }
    let updates = state.rollout.as_ref().is_some_and(|rollout| rollout.ended_ms.is_none());
    updates.then(|| "an update goes on: wait for its end, or stop it with `elpis update stop`".to_owned())
}

/// PURE: how it stands; `None` = there is none.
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
    use crate::agent::messages::NodeKnowledge;
    use crate::database::{Group, Member as Copy};
    use crate::duties::Duties;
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
        assert!(against(&state, &known).unwrap().contains("run no database"));
        state.group = Some(Group::new(2));
        assert_eq!(against(&state, &known), None);
        known.nodes.insert(4, heard(1));
        assert!(
            against(&state, &known).unwrap().starts_with("n4 is down, or runs a program that is too old")
        );
        known.nodes.insert(4, NodeKnowledge::default());
        assert!(against(&state, &known).is_some(), "it does not even say");
        known.nodes.insert(4, heard(history::LEVEL));
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        state.apply(300, &over).unwrap();
        assert!(against(&state, &known).unwrap().starts_with("n3 is down"));
        state.apply(301, &Command::History(history::Change::Begin { primary: 2 })).unwrap();
        assert_eq!(against(&state, &known), None, "all knew it when the first was written");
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
