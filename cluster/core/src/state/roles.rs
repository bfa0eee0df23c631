//! Node roles, and the probers of shards whose owner does not run the checks.
//!
//! A shard's owner evaluates the results of its checks, so the node that runs them needs no release, and a
//! new prober takes effect immediately. Only exceptions to the rule "the owner runs the checks" are stored,
//! and nothing is written while there are none. A member whose version predates these entries could not read
//! them. The first entry is therefore written only after all members have reported support
//! ([`crate::capabilities`]), and from then on [`Roles::step`] records that it was written.

use super::{Applied, ClusterState, Refused};
use elpis_node_api::{NodeId, Owner, Role};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The agreed state of roles and probers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roles {
    /// Incremented by every change. 0 means that there has been none yet.
    pub step: u64,
    /// The disabled roles, by node.
    pub off: BTreeMap<NodeId, BTreeSet<Role>>,
    /// The nodes that hold no copy of the database.
    pub bare: BTreeSet<NodeId>,
    /// The shards whose checks run on a node other than the owner. That node is always live.
    pub probers: BTreeMap<u16, Owner>,
}

/// A Raft entry that changes roles or probers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Sets the probers of these shards. Naming a shard's owner removes the exception.
    Probers { shards: Vec<(u16, NodeId)> },
    /// Disables `roles`, a subset of [`Role::SWITCHED`], on the node and enables all others. With `no_copy`,
    /// the node holds no copy of the database.
    Off {
        node: NodeId,
        roles: BTreeSet<Role>,
        #[serde(default)]
        bare: bool,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Probers { shards } => write!(f, "change the prober of {} shards", shards.len()),
            Change::Off { node, roles, bare } => {
                write!(f, "node {node} has all roles")?;
                if !roles.is_empty() {
                    let names: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
                    write!(f, " but {}", names.join(", "))?;
                }
                if *bare { f.write_str(", and no copy of the database") } else { Ok(()) }
            }
        }
    }
}

impl ClusterState {
    /// Returns whether the role is enabled on the node.
    #[must_use]
    pub fn has_role(&self, node: NodeId, role: Role) -> bool {
        !self.roles.off.get(&node).is_some_and(|off| off.contains(&role))
    }

    /// Returns the node that runs a shard's checks.
    #[must_use]
    pub fn prober(&self, shard: u16) -> NodeId {
        let owner = || self.shards.get(usize::from(shard)).map_or(0, |shard| shard.owner);
        self.roles.probers.get(&shard).map_or_else(owner, |prober| prober.node)
    }

    /// Returns whether the node's copy of the database may be removed now: the node should hold none, and two
    /// other copies remain.
    #[must_use]
    pub fn sheds_copy(&self, node: NodeId) -> bool {
        let has_copy = self.group.as_ref().is_some_and(|group| group.members.contains_key(&node));
        self.roles.bare.contains(&node) && (!has_copy || self.other_copies(node) >= 2)
    }

    /// Returns the number of shards whose checks the node runs.
    #[must_use]
    pub fn probed(&self, node: NodeId) -> usize {
        (0u16..).take(self.shards.len()).filter(|shard| self.prober(*shard) == node).count()
    }

    pub(super) fn change_roles(&mut self, change: &Change) -> Result<Applied, Refused> {
        let step = self.roles.step + 1;
        let done = match change {
            Change::Probers { shards } => {
                let fitting = shards.iter().filter(|(shard, node)| self.probes_from_now(*shard, *node, step));
                Applied::Shards(u32::try_from(fitting.count()).unwrap_or(u32::MAX))
            }
            Change::Off { node, roles, bare } => {
                self.member(*node)?;
                let newly_bare = *bare && !self.roles.bare.contains(node);
                if newly_bare && self.other_copies(*node) < 2 {
                    return Err(Refused::FewCopies(*node));
                }
                let roles: BTreeSet<Role> =
                    roles.iter().copied().filter(|role| Role::SWITCHED.contains(role)).collect();
                let before = self.roles.off.get(node).cloned().unwrap_or_default();
                let others = |role: Role| {
                    self.members().any(|(id, other)| id != *node && other.live() && self.has_role(id, role))
                };
                if let Some(role) = roles.difference(&before).find(|role| !others(**role)) {
                    return Err(Refused::LastWithRole(*role));
                }
                match roles == before && *bare == self.roles.bare.contains(node) {
                    true => Applied::Unchanged,
                    false => {
                        self.roles.off.insert(*node, roles);
                        self.roles.off.retain(|_, off| !off.is_empty());
                        match bare {
                            true => self.roles.bare.insert(*node),
                            false => self.roles.bare.remove(node),
                        };
                        Applied::Done
                    }
                }
            }
        };
        if !matches!(done, Applied::Unchanged | Applied::Shards(0)) {
            self.roles.step = step;
        }
        Ok(done)
    }

    /// Returns the number of other live nodes that have a verified copy of the database and are keeping it.
    #[must_use]
    pub fn other_copies(&self, node: NodeId) -> usize {
        let members = self.group.iter().flat_map(|group| &group.members);
        let whole = members.filter(|(_, copy)| copy.verified).map(|(id, _)| *id);
        whole.filter(|id| *id != node && self.live(*id) && !self.roles.bare.contains(id)).count()
    }

    /// Sets a shard's prober and returns whether that changed anything. A node that is not live is ignored,
    /// because the list may have been planned against an older state.
    fn probes_from_now(&mut self, shard: u16, node: NodeId, epoch: u64) -> bool {
        let owner = self.shards.get(usize::from(shard)).map_or(0, |shard| shard.owner);
        if owner == 0 || !self.live(node) || self.prober(shard) == node {
            return false;
        }
        match owner == node {
            true => drop(self.roles.probers.remove(&shard)),
            false => drop(self.roles.probers.insert(shard, Owner { node, epoch })),
        }
        true
    }

    /// Removes the exceptions whose prober is no longer live or now owns the shard.
    pub(crate) fn end_exceptions(&mut self) {
        let (shards, nodes) = (&self.shards, &self.nodes);
        self.roles.probers.retain(|shard, prober| {
            let owns = shards.get(usize::from(*shard)).is_none_or(|shard| shard.owner == prober.node);
            !owns && nodes.get(&prober.node).is_some_and(super::Node::live)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Group, Member};
    use crate::state::Command;
    use crate::state::testing::live;
    use proptest::prelude::*;

    fn probers(shards: &[(u16, NodeId)]) -> Command {
        Command::Roles(Change::Probers { shards: shards.to_vec() })
    }

    fn off(node: NodeId, roles: &[Role]) -> Command {
        Command::Roles(Change::Off { node, roles: roles.iter().copied().collect(), bare: false })
    }

    fn bare(node: NodeId, bare: bool) -> Command {
        Command::Roles(Change::Off { node, roles: [].into(), bare })
    }

    /// Returns nodes 2, 3 and 4, where node 2 owns the first ten shards.
    fn owned() -> ClusterState {
        let mut state = live(3);
        state.apply(200, &Command::Assign { shards: (0..10).map(|shard| (shard, 2)).collect() }).unwrap();
        state
    }

    #[test]
    fn an_exception_stands_while_its_node_lives_and_is_not_the_owner() {
        let mut state = owned();
        // The owner itself, a shard without an owner, a shard that does not exist, and a node that is not a
        // member.
        let odd = probers(&[(1, 2), (20, 3), (5000, 3), (1, 9)]);
        assert_eq!(state.apply(201, &odd), Ok(Applied::Shards(0)));
        assert_eq!((state.roles.step, state.revision), (0, 200), "nothing has been written");
        assert_eq!(state.apply(202, &probers(&[(1, 3), (2, 3), (3, 4)])), Ok(Applied::Shards(3)));
        assert_eq!((state.revision, state.prober(1), state.prober(4)), (202, 3, 2));
        assert_eq!(state.map().probed(3).iter().map(|(shard, _)| *shard).collect::<Vec<_>>(), [1, 2]);
        assert_eq!((state.probed(2), state.probed(3), state.probed(4)), (7, 2, 1));
        // The checks return to the owner, then move away again with a later epoch.
        let before = state.roles.probers[&1].epoch;
        state.apply(203, &probers(&[(1, 2)])).unwrap();
        assert!(!state.roles.probers.contains_key(&1));
        state.apply(204, &probers(&[(1, 3)])).unwrap();
        assert!(state.roles.probers[&1].epoch > before);
        // The shard moves to its prober, and the other prober fails.
        state.apply(205, &Command::Release { shards: vec![(1, 3)] }).unwrap();
        let epoch = state.shards[1].named;
        state.apply(206, &Command::CompleteMoves { shards: vec![(1, epoch)] }).unwrap();
        assert_eq!(state.roles.probers.keys().copied().collect::<Vec<_>>(), [2, 3]);
        let over = Command::LeaseOver { node: 4, session: 1, at_ms: 0, reason: String::new() };
        state.apply(207, &over).unwrap();
        assert_eq!(state.roles.probers.keys().copied().collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn the_last_node_with_a_role_keeps_it() {
        let mut state = owned();
        let (data, console) = (Role::DataServer, Role::Console);
        assert_eq!(state.apply(201, &off(2, &[])), Ok(Applied::Unchanged));
        assert_eq!(state.roles.step, 0, "nothing has been written");
        assert_eq!(state.apply(202, &off(2, &[data, Role::DbGate])), Ok(Applied::Done));
        assert!(!state.has_role(2, data) && state.has_role(2, Role::DbGate) && state.has_role(2, console));
        assert!(!state.map().has_role(2, data) && state.map().has_role(3, data));
        assert_eq!(state.apply(203, &off(3, &[data])), Ok(Applied::Done));
        assert_eq!(state.apply(204, &off(4, &[data, console])), Err(Refused::LastWithRole(data)));
        assert!(state.has_role(4, console), "a rejected change has no partial effect");
        // A node that is down does not count as having the role.
        let over = |node| Command::LeaseOver { node, session: 1, at_ms: 0, reason: String::new() };
        state.apply(205, &off(2, &[])).unwrap();
        state.apply(206, &over(2)).unwrap();
        assert!(state.apply(207, &off(4, &[data])).is_err());
        // The settings of a removed node are discarded.
        state.apply(208, &over(3)).unwrap();
        state.apply(209, &Command::Remove { node: 3 }).unwrap();
        assert!(state.roles.off.is_empty());
        assert!(state.apply(210, &off(3, &[])).is_err());
    }

    #[test]
    fn two_other_nodes_keep_a_whole_copy() {
        let mut state = owned();
        assert_eq!(state.apply(201, &bare(4, true)), Err(Refused::FewCopies(4)), "the database is external");
        let mut group = Group::new(2);
        group.members = [2, 3, 4].map(|node| (node, Member { verified: true })).into();
        state.group = Some(group);
        assert_eq!(state.apply(202, &bare(4, true)), Ok(Applied::Done));
        assert_eq!(state.apply(203, &bare(4, true)), Ok(Applied::Unchanged));
        assert!(state.sheds_copy(4) && !state.sheds_copy(3));
        let over = Command::LeaseOver { node: 3, session: 1, at_ms: 0, reason: String::new() };
        let mut one_dies = state.clone();
        one_dies.apply(204, &over).unwrap();
        assert!(!one_dies.sheds_copy(4), "the copy is needed until the failed node returns");
        assert_eq!(state.apply(204, &bare(3, true)), Err(Refused::FewCopies(3)));
        assert_eq!(state.apply(205, &bare(4, false)), Ok(Applied::Done));
        state.group.as_mut().unwrap().members.insert(2, Member::default());
        assert_eq!(
            state.apply(206, &bare(3, true)),
            Err(Refused::FewCopies(3)),
            "one copy is not verified yet"
        );
    }

    #[test]
    fn a_state_of_before_is_read() {
        let mut state = owned();
        let mut value = serde_json::to_value(&state).unwrap();
        value.as_object_mut().unwrap().remove("roles");
        assert_eq!(serde_json::from_value::<ClusterState>(value).unwrap(), state);
        state.apply(201, &probers(&[(1, 3)])).unwrap();
        let text = serde_json::to_string(&state).unwrap();
        assert_eq!(serde_json::from_str::<ClusterState>(&text).unwrap(), state);
    }

    proptest! {
        /// For any sequence of commands, an exception names a live node other than the owner, and epochs only
        /// increase.
        #[test]
        fn exceptions_stay_exceptions(steps in prop::collection::vec((0u8..6, 0u16..4, 2u64..5), 1..100)) {
            let mut state = owned();
            let mut last = BTreeMap::new();
            for (index, (what, shard, node)) in (300u64..).zip(steps) {
                let session = state.nodes[&node].session;
                let epoch = state.shards[usize::from(shard)].named;
                let command = match what {
                    0 => Command::Release { shards: vec![(shard, node)] },
                    1 => Command::CompleteMoves { shards: vec![(shard, epoch)] },
                    2 => Command::LeaseOver { node, session, at_ms: 0, reason: String::new() },
                    3 => Command::NodeUp { node, session },
                    4 => Command::Assign { shards: vec![(shard, node)] },
                    _ => probers(&[(shard, node)]),
                };
                let _ = state.apply(index, &command);
                for (shard, prober) in &state.roles.probers {
                    prop_assert!(state.live(prober.node));
                    prop_assert!(state.shards[usize::from(*shard)].owner != prober.node);
                    let (before, who) = last.insert(*shard, (prober.epoch, prober.node)).unwrap_or((0, 0));
                    prop_assert!(prober.epoch > before || (prober.epoch, prober.node) == (before, who));
                }
            }
        }
    }
}
