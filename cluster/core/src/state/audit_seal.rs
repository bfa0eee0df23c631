//! The signed head of the audit log's hash chain. It only moves forward, even after a restore.

use super::{ApplyOutcome, ClusterState, Command, CommandError};
use elpis_node_api::{AuditSeal, AuditSealUpdate, DatabaseRecovery};

impl Command {
    /// Returns the command that stores a new head.
    ///
    /// Heads are written without an operator's request, so they must not prevent a rollback. Older versions
    /// cannot read an unknown variant, but they apply an empty [`Command::AccountsMade`] without effect.
    #[must_use]
    pub fn seal_audit(update: AuditSealUpdate) -> Command {
        let audit_seal = Some(Box::new(update));
        Command::AccountsMade { epoch: 0, made: Vec::new(), dropped: Vec::new(), audit_seal }
    }
}

impl ClusterState {
    pub(super) fn seal_audit(&mut self, update: &AuditSealUpdate) -> Result<ApplyOutcome, CommandError> {
        let (new, mut recovery) = (&update.head, None);
        if let Some(seal) = &self.audit_seal {
            let old = &seal.head;
            if old == new {
                return Ok(ApplyOutcome::Unchanged);
            }
            let settles_more =
                (new.sequence, &new.hash) == (old.sequence, &old.hash) && new.settled_id > old.settled_id;
            if new.sequence <= old.sequence && !settles_more {
                return Err(CommandError::StaleAuditHead { given: new.sequence, current: old.sequence });
            }
            recovery = seal.recovery.clone().filter(|pending| Some(pending.index) != update.recovery_index);
        }
        self.audit_seal = Some(AuditSeal { head: new.clone(), recovery });
        Ok(ApplyOutcome::Done)
    }

    /// Records that the database may have lost committed rows at an operator's request, which authorizes a
    /// checkpoint in the chain.
    pub(super) fn record_database_recovery(&mut self, index: u64, description: &str) {
        if let Some(seal) = &mut self.audit_seal {
            seal.recovery =
                Some(DatabaseRecovery { index, description: description.to_owned(), is_restore: false });
        }
    }

    /// Marks the recovery that was just recorded as a restore from a backup.
    pub fn mark_recovery_as_restore(&mut self) {
        if let Some(recovery) = self.audit_seal.as_mut().and_then(|seal| seal.recovery.as_mut()) {
            recovery.is_restore = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::Entry;
    use crate::state::recovery_audit;
    use crate::state::testing::live_cluster;
    use elpis_node_api::{AuditHead, NodeId};

    fn seal(sequence: u64, hash: &str, settled_id: u64, recovery_index: Option<u64>) -> Command {
        let head = AuditHead { sequence, hash: hash.into(), settled_id, ..AuditHead::default() };
        Command::seal_audit(AuditSealUpdate { head, recovery_index })
    }

    fn pending(state: &ClusterState) -> Option<&DatabaseRecovery> {
        state.audit_seal.as_ref().unwrap().recovery.as_ref()
    }

    #[test]
    fn head_only_moves_forward() {
        let mut state = live_cluster(1);
        let revision = state.revision;
        assert_eq!(state.apply(300, &seal(5, "a", 2, None)), Ok(ApplyOutcome::Done));
        assert_eq!(state.apply(301, &seal(5, "a", 2, None)), Ok(ApplyOutcome::Unchanged));
        for stale in [seal(4, "a", 9, None), seal(5, "b", 9, None), seal(5, "a", 1, None)] {
            assert!(matches!(state.apply(302, &stale), Err(CommandError::StaleAuditHead { .. })));
        }
        assert_eq!(state.apply(303, &seal(5, "a", 5, None)), Ok(ApplyOutcome::Done));
        assert_eq!(state.apply(304, &seal(6, "b", 5, None)), Ok(ApplyOutcome::Done));
        assert_eq!(state.revision, revision, "services get no new map");
    }

    #[test]
    fn recovery_is_pending_until_a_head_includes_its_checkpoint() {
        let mut state = live_cluster(3);
        for entry in [Entry::Formed { primary: 2 }, Entry::Joined { node: 3 }] {
            state.apply(300, &Command::Database(entry)).unwrap();
        }
        state.apply(301, &seal(5, "a", 0, None)).unwrap();
        let mut restored =
            state.recovered_with(2, 900, &recovery_audit(0, "node 2".into(), "restored")).unwrap();
        let expected = DatabaseRecovery { index: 900, description: "restored".into(), is_restore: false };
        assert_eq!(pending(&restored), Some(&expected));
        restored.mark_recovery_as_restore();
        assert!(pending(&restored).unwrap().is_restore);

        let adopt = Command::Database(Entry::Adopt { epoch: 2, node: 3, without: [2].into() });
        assert!(state.apply(302, &adopt).is_err() && pending(&state).is_none());
        let over = Command::LeaseOver { node: 2, session: 1, at_ms: 0, reason: String::new() };
        state.apply(303, &over).unwrap();
        state.apply(304, &adopt).unwrap();
        state.apply(305, &seal(6, "b", 0, None)).unwrap();
        assert_eq!(pending(&state).map(|recovery| recovery.index), Some(304));
        state.apply(306, &seal(7, "c", 0, Some(304))).unwrap();
        assert_eq!(pending(&state), None);
    }

    #[test]
    fn older_versions_read_the_entry_and_their_snapshots_load() {
        #[derive(Debug, PartialEq, serde::Deserialize)]
        enum ReleasedCommand {
            AccountsMade { epoch: u64, made: Vec<NodeId>, dropped: Vec<NodeId> },
        }
        let entry = serde_json::to_string(&seal(5, "a", 0, None)).unwrap();
        let empty = ReleasedCommand::AccountsMade { epoch: 0, made: vec![], dropped: vec![] };
        assert_eq!(serde_json::from_str::<ReleasedCommand>(&entry).unwrap(), empty);
        let snapshot = serde_json::to_string(&live_cluster(1)).unwrap();
        assert!(!snapshot.contains("audit_seal"));
        assert_eq!(serde_json::from_str::<ClusterState>(&snapshot).unwrap().audit_seal, None);
    }
}
