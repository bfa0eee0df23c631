//! Builds the state for a cluster that continues with a single node after permanently losing its quorum.

use super::{ClusterState, Command, CommandError, HoldDown, NodeState, Roles};
use crate::database::{Entry, Group, ReplicationMode};
use elpis_node_api::NodeId;

/// The amount added to epochs, sessions and terms. The lost majority may have increased them after its last
/// contact with this node, and none of its numbers may be reused.
pub const RECOVERY_JUMP: u64 = 1 << 20;
/// The corresponding amount for the log index, and therefore for node IDs.
pub const RECOVERY_INDEX_JUMP: u64 = 1 << 32;

impl ClusterState {
    /// Returns the state with which node `me` continues alone, as if written by the Raft log entry at
    /// `index`: a new generation, with all other nodes removed and no open join codes. If the nodes run the
    /// database, this node's copy becomes authoritative.
    ///
    /// # Errors
    /// If `me` is not a member, or if the nodes run the database and `me` has no copy.
    pub fn recovered_with(
        &self,
        me: NodeId,
        index: u64,
        audit: &Command,
    ) -> Result<ClusterState, CommandError> {
        let mut next = self.clone();
        next.member_mut(me)?;
        if let Some(group) = &self.group {
            next.group = Some(group.recovered_with(me).map_err(CommandError::Database)?);
        }
        if let Some(history) = &mut next.history {
            // Without a local copy, the history database is lost with its nodes. Disable it so that it blocks
            // nothing; an operator can start a new one.
            match history.group.recovered_with(me) {
                Ok(group) => history.group = group,
                Err(_) => history.disabled = true,
            }
        }
        next.generation += 1;
        next.revision = index;
        next.joins.clear();
        for (id, node) in &mut next.nodes {
            node.session += RECOVERY_JUMP;
            (node.draining, node.hold, node.up_index) = (false, HoldDown::default(), 0);
            // Mark this node as down, not up. The next leader declares it live, as after every start.
            node.state = if *id == me { NodeState::Down } else { NodeState::Removed };
            if *id != me {
                // Record the accounts as created, so that they get dropped.
                next.accounts.entry(*id).or_insert(0);
            }
        }
        // Passwords depend on the generation. Recreate this node's accounts, and raise the epoch to notify
        // services that still use the old passwords.
        next.accounts.remove(&me);
        if let Some(database) = &mut next.database {
            database.epoch += RECOVERY_JUMP;
        }
        for shard in next.shards.iter_mut() {
            shard.max_epoch += RECOVERY_JUMP;
            (shard.epoch, shard.to) = (shard.max_epoch, None);
        }
        // As the only node, this one has every role.
        let step = next.roles.step;
        next.roles = Roles { step: if step > 0 { step + RECOVERY_JUMP } else { 0 }, ..Roles::default() };
        for job in next.jobs.values_mut() {
            job.epoch += RECOVERY_JUMP;
        }
        if let Command::Audit { what, .. } = audit {
            next.record_database_recovery(index, what);
        }
        next.apply(index, audit)?;
        Ok(next)
    }

    /// Returns a number above every incarnation that a process on an earlier node with the same name can have
    /// had, or 0 if there was no such node. Fence rows are keyed by name, and a node that rejoins with an
    /// empty data directory restarts its count.
    #[must_use]
    pub fn incarnation_base(&self, me: NodeId) -> u64 {
        let name_of = |id: &NodeId| self.nodes.get(id).map(|node| node.name.as_str());
        let before = self.nodes.keys().any(|id| *id < me && name_of(id) == name_of(&me));
        if before { me.saturating_mul(RECOVERY_JUMP) } else { 0 }
    }

    /// Returns the first session for a new node with this name, which is above the sessions of all earlier
    /// nodes with the name.
    pub(super) fn first_session(&self, name: &str) -> u64 {
        let before = self.nodes.values().filter(|node| node.name == name).map(|node| node.session);
        before.max().unwrap_or(0) + 1
    }
}

impl Group {
    /// Returns a database replication group that consists only of the copy on `me`. If `me` was the primary,
    /// it continues immediately. Otherwise the group is in a failover that promotes `me`, as if an operator
    /// had adopted its copy.
    fn recovered_with(&self, me: NodeId) -> Result<Group, crate::database::GroupError> {
        let member = self.members.get(&me).ok_or(crate::database::GroupError::NotEligible)?;
        let mut next = Group::new(self.primary);
        (next.epoch, next.base_seq) = (self.epoch + RECOVERY_JUMP, self.base_seq);
        next.mode = ReplicationMode::Single;
        next.members = [(me, *member)].into();
        next.moved.clone_from(&self.moved);
        if self.primary != me {
            let without = [self.primary].into();
            next.apply(&Entry::Adopt { epoch: next.epoch + 1, node: me, without })?;
        }
        Ok(next)
    }
}

/// Returns the audit command for a recovery, with its text truncated like that of any audit record.
#[must_use]
pub fn audit(at_ms: i64, who: String, what: &str) -> Command {
    Command::Audit { at_ms, who, what: what.chars().take(1000).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::{admit, live_cluster};
    use crate::state::{ApplyOutcome, JoinCode, Secret};

    const INDEX: u64 = 500 + RECOVERY_INDEX_JUMP;

    fn three_nodes() -> ClusterState {
        let mut state = live_cluster(3);
        let accounts =
            Command::AccountsMade { epoch: 1, made: vec![2, 4], dropped: vec![], audit_seal: None };
        let database = Command::SetDatabase {
            url: String::new(),
            user: "a".into(),
            password: Secret::default(),
            mode: crate::state::MANAGED.into(),
            ready: true,
        };
        let entries = [
            Entry::Formed { primary: 2 },
            Entry::Joined { node: 3 },
            Entry::Verified { epoch: 1, node: 3 },
            Entry::Grow { epoch: 1, node: 3 },
            Entry::Waits { epoch: 1 },
            Entry::Sync { epoch: 1 },
        ];
        let first = [
            Command::Assign { shards: (0..4096).map(|shard| (shard, 2 + u64::from(shard % 3))).collect() },
            Command::Release { shards: vec![(1, 4)] },
            Command::SetJob { name: "purge".into(), node: 2 },
            Command::OpenJoin { code: "c".into(), verifier: "v".into(), expires_ms: 9, tries: 5 },
            Command::Drain { node: 4 },
            database,
            accounts,
        ];
        for (index, command) in (300u64..).zip(first.into_iter().chain(entries.map(Command::Database))) {
            state.apply(index, &command).unwrap();
        }
        state
    }

    fn audit_command() -> Command {
        audit(7, "node 3".into(), "recover")
    }

    #[test]
    fn recovery_keeps_one_node_and_invalidates_the_others() {
        let before = three_nodes();
        let after = before.recovered_with(3, INDEX, &audit_command()).unwrap();
        assert_eq!((after.generation, &after.uuid, after.revision), (2, &before.uuid, INDEX));
        assert_eq!(after.members().map(|(id, _)| id).collect::<Vec<_>>(), [3]);
        assert_eq!(after.joins, [].into());
        for (id, node) in &after.nodes {
            assert!(node.session > before.nodes[id].session + 1000, "{node:?}");
            assert!(!node.draining && !node.is_live(), "{node:?}");
        }
        let shards = before.shards.iter().zip(after.shards.iter());
        assert!(
            shards.clone().all(|(old, new)| new.epoch > old.max_epoch + 1000 && new.max_epoch >= new.epoch)
        );
        assert!(shards.clone().all(|(old, new)| new.owner == old.owner && new.to.is_none()));
        assert!(after.jobs["purge"].epoch > before.jobs["purge"].epoch + 1000);
        let epoch = |state: &ClusterState| state.database.as_ref().unwrap().epoch;
        assert!(epoch(&after) > epoch(&before), "services switch to their new passwords");
        assert_eq!(
            after.accounts,
            [(2, 1), (4, 1)].into(),
            "the other nodes' accounts get dropped, and this node's are recreated"
        );
        assert_eq!(after.audit.last().unwrap().what, "recover");
        // The usual entries declare the node live and assign it all the work.
        let mut state = after.clone();
        let session = state.nodes[&3].session;
        state.apply(INDEX + 2, &Command::NodeUp { node: 3, session }).unwrap();
        let all = Command::Assign { shards: (0..4096).map(|shard| (shard, 3)).collect() };
        assert_eq!(state.apply(INDEX + 3, &all), Ok(ApplyOutcome::Shards(4096 - 1365)));
        assert_eq!(state.owned_count(3), 4096);
        // Entries for an earlier session or a lost node are rejected.
        let old = Command::LeaseOver { node: 3, session: 1, at_ms: 1, reason: String::new() };
        assert!(matches!(state.apply(INDEX + 4, &old), Err(CommandError::StaleSession { .. })));
        let returning = Command::NodeUp { node: 2, session: before.nodes[&2].session };
        assert_eq!(state.apply(INDEX + 5, &returning), Err(CommandError::Removed(2)));
    }

    #[test]
    fn database_continues_with_survivors_copy() {
        let before = three_nodes();
        // The node was in the ack set, so its copy is adopted.
        let group = before.recovered_with(3, INDEX, &audit_command()).unwrap().group.unwrap();
        assert_eq!((group.primary, group.adopting, group.failing_over), (2, Some(3), true));
        assert!(group.failover_candidates().is_empty() && group.epoch > 1000, "{group:?}");
        assert_eq!(group.members.keys().copied().collect::<Vec<_>>(), [3]);
        let mut promoted = group.clone();
        promoted.apply(&Entry::Promoted { epoch: group.epoch + 1, primary: 3, base_seq: 7 }).unwrap();
        assert_eq!((promoted.primary, promoted.mode, promoted.adopting), (3, ReplicationMode::Single, None));
        assert!(promoted.members[&3].verified);
        // The node was the primary, so it continues alone.
        let group = before.recovered_with(2, INDEX, &audit_command()).unwrap().group.unwrap();
        assert_eq!((group.primary, group.adopting, group.failing_over), (2, None, false));
        assert_eq!((group.mode, group.ack_set.len()), (ReplicationMode::Single, 0));
        // A node without a copy cannot recover the cluster.
        assert!(matches!(before.recovered_with(4, INDEX, &audit_command()), Err(CommandError::Database(_))));
        assert_eq!(before.recovered_with(9, INDEX, &audit_command()), Err(CommandError::UnknownNode(9)));
        let mut external = before;
        external.group = None;
        assert_eq!(external.recovered_with(4, INDEX, &audit_command()).unwrap().group, None);
    }

    #[test]
    fn rejoining_node_gets_higher_session_and_incarnation() {
        let mut state = three_nodes().recovered_with(3, INDEX, &audit_command()).unwrap();
        let old = state.nodes[&2].session;
        let mut rejoin = admit(2);
        if let Command::AdmitNode { uuid, spki, .. } = &mut rejoin {
            (*uuid, *spki) = ("new".into(), "new".into());
        }
        state.apply(INDEX + 1, &rejoin).unwrap();
        let new = &state.nodes[&(INDEX + 1)];
        assert!(new.name == "n2" && new.session > old, "{new:?}");
        assert!(state.incarnation_base(INDEX + 1) > 1 << 40);
        assert_eq!((state.incarnation_base(2), state.incarnation_base(3)), (0, 0));
        state.joins.insert(
            "x".into(),
            JoinCode { verifier: Secret::default(), expires_ms: 0, tries: 0, replaces: None },
        );
        let twice = state.recovered_with(3, 2 * INDEX, &audit_command()).unwrap();
        assert_eq!((twice.generation, twice.members().count(), twice.joins.len()), (3, 1, 0));
    }
}
