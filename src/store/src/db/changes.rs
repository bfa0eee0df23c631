//! The feed of configuration changes (`tchange`), read by sequence number.

pub(crate) mod write;

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::AgentId;

/// The limit in `SINCE`.
pub(crate) const MAX_CHANGES_PER_READ: u64 = 10_000;

/// The changes after a sequence number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The sequence number to pass to the next query.
    pub last_seq: u64,
    /// The agents to reload because they or their modules changed, with their shards and without duplicates.
    /// An agent that cannot be loaded was deleted.
    pub agents: Vec<(u16, AgentId)>,
    /// The sequence numbers after `last_seq` that have already been returned.
    pub delivered: Vec<u64>,
    /// Whether an export target was added.
    pub has_new_export_target: bool,
}

statements! {
    SINCE = "SELECT seq, shard, id, utimestamp > UNIX_TIMESTAMP() - 10 FROM tchange WHERE seq > ? ORDER BY seq LIMIT 10000";
    NEWEST = "SELECT CAST(COALESCE(MAX(seq), 0) AS UNSIGNED) FROM tchange";
}

/// Announces a new export target. No agent has the ID 0, so earlier versions find nothing to reload.
pub(crate) const RECORD_NEW_EXPORT_TARGET: &str =
    "INSERT INTO tchange (shard, kind, id, utimestamp) VALUES (0, 2, 0, UNIX_TIMESTAMP())";

impl Store {
    /// Returns the sequence number from which to follow changes. Call it **before** loading agents. The
    /// number may be slightly older than the newest one, so that a change that is being committed is not
    /// missed.
    #[boxed]
    pub async fn last_change(&self) -> Result<u64, StoreError> {
        let newest: u64 =
            read!(self, "reading changes", |c| Ok(sqlx::query_scalar(NEWEST).fetch_one(&mut *c).await?))?;
        Ok(self.changes_since(newest.saturating_sub(1000)).await?.last_seq)
    }

    /// Returns the changes after `seq`. Sequence numbers are assigned before their transaction commits, so
    /// `last_seq` does not advance past a gap that is less than 10 s old. Changes after such a gap may
    /// therefore be returned more than once.
    #[boxed]
    pub async fn changes_since(&self, seq: u64) -> Result<Changes, StoreError> {
        self.changes_after(seq, &[]).await
    }

    /// Like [`Store::changes_since`], but omits the changes that an earlier call returned (`delivered`).
    #[boxed]
    pub async fn changes_after(&self, seq: u64, delivered: &[u64]) -> Result<Changes, StoreError> {
        let rows: Vec<(u64, u16, u32, bool)> = read!(self, "reading changes", |c| Ok(sqlx::query_as(SINCE)
            .bind(seq)
            .fetch_all(&mut *c)
            .await?))?;
        Ok(collect_changes(seq, delivered, &rows))
    }
}

/// Builds the result from rows of (sequence number, shard, agent, less than 10 s old), in ascending order.
fn collect_changes(seq: u64, delivered: &[u64], rows: &[(u64, u16, u32, bool)]) -> Changes {
    let mut changes = Changes { last_seq: seq, ..Changes::default() };
    let mut is_after_gap = false;
    let mut last = seq;
    for (number, shard, id, recent) in rows {
        // When reading from 0, the first row does not indicate a gap: older rows may have been purged.
        is_after_gap |= *recent && *number != last + 1 && last != 0;
        last = *number;
        if is_after_gap {
            changes.delivered.push(*number);
        } else {
            changes.last_seq = *number;
        }
        if delivered.binary_search(number).is_err() {
            match id {
                0 => changes.has_new_export_target = true,
                _ => changes.agents.push((*shard, AgentId(*id))),
            }
        }
    }
    changes.agents.sort_unstable();
    changes.agents.dedup();
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rereads_recent_gap_but_not_old_gap() {
        let old = collect_changes(4, &[], &[(5, 1, 10, false), (7, 1, 11, false), (8, 1, 10, true)]);
        assert_eq!((old.last_seq, old.agents.len()), (8, 2));
        let rows = [(5, 1, 10, false), (7, 2, 11, true), (8, 3, 12, true)];
        let recent = collect_changes(4, &[], &rows);
        assert_eq!((recent.last_seq, recent.agents.len(), recent.delivered.as_slice()), (5, 3, &[7, 8][..]));
        // The change that filled the gap is returned, and the others are not repeated.
        let filled = collect_changes(5, &recent.delivered, &[(6, 4, 13, true), rows[1], rows[2]]);
        assert_eq!((filled.last_seq, filled.agents), (8, vec![(4, AgentId(13))]));
        assert_eq!(collect_changes(8, &[], &[]).last_seq, 8);
        let export = collect_changes(8, &[], &[(9, 0, 0, true)]);
        assert!(export.has_new_export_target && export.agents.is_empty() && !filled.has_new_export_target);
    }
}
