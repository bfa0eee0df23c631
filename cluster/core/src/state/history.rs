//! The history database that the nodes run themselves: a second database group next to the main one.
//!
//! It does not exist until an operator enables it. A member whose version predates it could not read its
//! entries, so the first entry is written only after all members have reported a sufficient
//! [`elpis_node_api::COMPATIBILITY_LEVEL`].

use super::{Applied, ClusterState, Command, MANAGED, NodeState, Refused};
use crate::database::{self, Entry, Group};
use elpis_node_api::{Database, DatabaseKind, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The lowest compatibility level that supports these entries.
pub const LEVEL: u16 = 2;
/// The number of nodes that hold a copy.
const COPIES: usize = 2;

/// The agreed state of the history database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub group: Group,
    /// Whether an operator has disabled the history database. Its servers stop, but their files are kept.
    #[serde(default)]
    pub rests: bool,
}

/// A Raft entry that changes the history database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Enables the history database. This node becomes the primary, with its existing files or new ones.
    Begin {
        primary: NodeId,
    },
    /// Disables the history database.
    Rest,
    Group(Entry),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Begin { primary } => write!(f, "history database, first on node {primary}"),
            Change::Rest => f.write_str("no history database"),
            Change::Group(entry) => write!(f, "history database group: {entry:?}"),
        }
    }
}

impl Command {
    /// Returns the command that applies `entry` to the given database group.
    #[must_use]
    pub fn group(of: DatabaseKind, entry: Entry) -> Command {
        match of {
            DatabaseKind::Main => Command::Database(entry),
            DatabaseKind::History => Command::History(Change::Group(entry)),
        }
    }
}

impl ClusterState {
    /// Returns the group of one of the databases that the nodes run.
    #[must_use]
    pub fn group_of(&self, kind: DatabaseKind) -> Option<&Group> {
        match kind {
            DatabaseKind::Main => self.group.as_ref(),
            DatabaseKind::History => self.history.as_ref().map(|history| &history.group),
        }
    }

    /// Returns whether the database is disabled, in which case its servers must stop.
    #[must_use]
    pub fn rests(&self, kind: DatabaseKind) -> bool {
        kind == DatabaseKind::History && self.history.as_ref().is_some_and(|history| history.rests)
    }

    /// Returns the history database as the services see it. Each node fills in the address and the account.
    pub(super) fn history_map(&self) -> Option<Database> {
        let history = self.history.as_ref().filter(|history| !history.rests)?;
        Some(Database {
            epoch: history.group.epoch,
            url: String::new(),
            user: String::new(),
            password: String::new(),
            mode: MANAGED.to_owned(),
            ready: history.group.is_made(),
            primary: history.group.primary,
        })
    }

    /// Returns whether this node should have no copy of the history database. A node that already has a copy
    /// keeps it. `disks` holds the nodes with a dedicated history disk.
    #[must_use]
    pub fn lacks_history(&self, node: NodeId, disks: &BTreeSet<NodeId>) -> bool {
        let Some(history) = &self.history else { return true };
        let holds = |id: &NodeId| self.keeps_copies(*id);
        let members: BTreeSet<NodeId> = history.group.members.keys().copied().filter(holds).collect();
        !members.contains(&node)
            && (members.len() >= COPIES || self.history_place(&members, disks) != Some(node))
    }

    fn keeps_copies(&self, id: NodeId) -> bool {
        let stays = self.nodes.get(&id).is_some_and(|node| node.state != NodeState::Removed);
        stays && !self.roles.bare.contains(&id)
    }

    /// Returns the best node for an additional copy: one with a dedicated disk, or else one whose main
    /// database has less work.
    fn history_place(&self, taken: &BTreeSet<NodeId>, disks: &BTreeSet<NodeId>) -> Option<NodeId> {
        let group = self.group.as_ref()?;
        let free = self.members().filter(|(id, node)| {
            node.live() && !node.gate_address.is_empty() && self.keeps_copies(*id) && !taken.contains(id)
        });
        // Break ties by the highest ID, because the first nodes of a cluster tend to have more work.
        let rank = |(id, node): &(NodeId, &super::Node)| {
            (!node.draining, disks.contains(id), group.primary != *id, !group.ack_set.contains(id), *id)
        };
        free.max_by_key(rank).map(|(id, _)| id)
    }

    /// Returns the node that would be the primary if the history database were enabled now. The previous
    /// primary is preferred, because it has the files.
    #[must_use]
    pub fn history_begins_on(&self, disks: &BTreeSet<NodeId>) -> Option<NodeId> {
        let here = |id: &NodeId| self.live(*id) && self.keeps_copies(*id);
        let last = self.history.as_ref().map(|history| &history.group);
        let verified = |group: &Group| {
            let whole = group.members.iter().filter(|(_, member)| member.verified).map(|(id, _)| *id);
            std::iter::once(group.primary).chain(whole).find(here)
        };
        last.and_then(verified).or_else(|| self.history_place(&BTreeSet::new(), disks))
    }

    pub(super) fn change_history(&mut self, change: &Change) -> Result<Applied, Refused> {
        let not_fit = Refused::Database(database::Refused::NotFit);
        match (change, &mut self.history) {
            (Change::Begin { primary }, before) => {
                // A group cannot continue if its primary was removed and no candidate can replace it.
                let lost = |history: &History| {
                    let leader = self.nodes.get(&history.group.primary);
                    leader.is_none_or(|node| node.state == NodeState::Removed)
                        && history.group.heirs().is_empty()
                };
                if before.as_ref().is_some_and(|history| !history.rests && !lost(history)) {
                    return Ok(Applied::Unchanged);
                }
                if !self.nodes.get(primary).is_some_and(super::Node::live) {
                    return Err(Refused::NotLive(*primary));
                }
                let mut group = Group::new(*primary);
                if let Some(before) = before {
                    // Start above any epoch that a server of the previous group has seen.
                    group.epoch = before.group.epoch + 2;
                }
                *before = Some(History { group, rests: false });
                Ok(Applied::Done)
            }
            (Change::Rest, None) => Ok(Applied::Unchanged),
            (Change::Rest, Some(history)) => Ok(match std::mem::replace(&mut history.rests, true) {
                true => Applied::Unchanged,
                false => Applied::Done,
            }),
            (Change::Group(Entry::Formed { .. } | Entry::Adopt { .. }), _) => Err(not_fit),
            (Change::Group(entry), Some(history)) if !history.rests => {
                let before = history.group.clone();
                history.group.apply(entry).map_err(Refused::Database)?;
                Ok(if history.group == before { Applied::Unchanged } else { Applied::Done })
            }
            (Change::Group(_), _) => Err(not_fit),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::Member;
    use crate::state::testing::live;

    /// Returns nodes 2, 3 and 4. Node 2 is the primary of the main database, and node 3 is in its ack set.
    fn three() -> ClusterState {
        let mut state = live(3);
        let mut group = Group::new(2);
        group.members = [2, 3, 4].map(|node| (node, Member { verified: true })).into();
        group.ack_set = [3].into();
        state.group = Some(group);
        for node in state.nodes.values_mut() {
            "127.0.0.1:1".clone_into(&mut node.gate_address);
        }
        state
    }

    fn begin(primary: NodeId) -> Command {
        Command::History(Change::Begin { primary })
    }

    #[test]
    fn it_begins_where_the_main_database_has_least_to_do_and_another_node_follows() {
        let mut state = three();
        let none = BTreeSet::new();
        assert_eq!(state.history_begins_on(&none), Some(4));
        assert_eq!(state.history_begins_on(&[2].into()), Some(2), "node 2 has a dedicated disk");
        assert!([2, 3, 4].into_iter().all(|node| state.lacks_history(node, &none)));
        state.apply(300, &begin(4)).unwrap();
        let lacks = |state: &ClusterState| [2, 3, 4].map(|node| state.lacks_history(node, &none));
        assert_eq!(lacks(&state), [true, false, false]);
        assert_eq!(state.apply(301, &begin(3)), Ok(Applied::Unchanged));
        let joined = Command::group(DatabaseKind::History, Entry::Joined { node: 3 });
        state.apply(302, &joined).unwrap();
        // A node that is temporarily offline keeps its place, but a removed node does not.
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        state.apply(303, &over).unwrap();
        assert_eq!(lacks(&state), [true, false, false]);
        state.apply(304, &Command::Remove { node: 3 }).unwrap();
        assert_eq!(lacks(&state), [false, true, false]);
        assert_eq!(live(1).history_begins_on(&none), None, "the database is external");
    }

    #[test]
    fn it_rests_and_goes_on_where_its_files_are() {
        let mut state = three();
        assert_eq!(state.apply(300, &Command::History(Change::Rest)), Ok(Applied::Unchanged));
        assert!(state.map().history.is_none());
        state.apply(301, &begin(3)).unwrap();
        let seen = state.map().history.unwrap();
        assert_eq!((seen.epoch, seen.primary, seen.ready), (1, 3, false));
        let made = Command::group(DatabaseKind::History, Entry::Verified { epoch: 1, node: 3 });
        state.apply(302, &made).unwrap();
        assert!(state.map().history.unwrap().ready);
        state.apply(303, &Command::History(Change::Rest)).unwrap();
        assert!(state.rests(DatabaseKind::History) && state.map().history.is_none());
        assert!(state.apply(304, &made).is_err(), "entries are rejected while the database is disabled");
        assert_eq!(state.history_begins_on(&[4].into()), Some(3));
        state.apply(305, &begin(3)).unwrap();
        assert!(
            state.history.as_ref().unwrap().group.epoch > 2,
            "no server can mistake the new group for the previous one"
        );
        // No candidate can replace the lost primary, so a new group is needed.
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        state.apply(306, &over).unwrap();
        assert_eq!(state.apply(307, &begin(4)), Ok(Applied::Unchanged), "the primary may still return");
        state.apply(308, &Command::Remove { node: 3 }).unwrap();
        assert_eq!(state.apply(309, &begin(4)), Ok(Applied::Done));
    }

    #[test]
    fn a_state_without_one_is_as_before() {
        let mut state = three();
        let text = serde_json::to_string(&state).unwrap();
        assert!(!text.contains("\"history\""), "an older version can read the state");
        assert_eq!(serde_json::from_str::<ClusterState>(&text).unwrap(), state);
        state.apply(300, &begin(4)).unwrap();
        let text = serde_json::to_string(&state).unwrap();
        assert_eq!(serde_json::from_str::<ClusterState>(&text).unwrap(), state);
    }
}
