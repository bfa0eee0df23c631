//! Decides which binary logs a node may purge: none that a member of the database replication group still has
//! to read.
//!
//! Performs no I/O. The master sends every database supervisor the position that each member has applied.
//! Each supervisor persists these positions ([`MemberPositions`]), because a new master knows nothing about a
//! member that is offline. The applied position counts, not the received one, because a member loses
//! transactions that it has received but not applied when its server restarts.

use super::disk_space::BinlogUsage;
use super::group::Group;
use super::plan::MemberReport;
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The sequence number that each member has applied, or `None` if the master does not know it.
pub type AppliedPositions = BTreeMap<NodeId, Option<u64>>;

/// Returns each member's applied position, based on the database supervisors' status reports. The primary is
/// given the highest position that a replica has applied: if the primary fails, transactions beyond that may
/// be truncated, and it then resumes from the earlier position.
#[must_use]
pub fn applied_positions(group: &Group, reports: &BTreeMap<NodeId, MemberReport>) -> AppliedPositions {
    let seq = |node: NodeId| {
        let local = &reports.get(&node)?.local;
        (local.up && node != group.primary && local.source.is_some()).then_some(local.applied_seq)
    };
    let max_replica_seq = group.members.keys().filter_map(|node| seq(*node)).max();
    let primary_seq =
        reports.get(&group.primary).filter(|report| report.local.up).map(|report| report.local.binlog_seq);
    let alone = group.members.len() < 2;
    let position_of = |node: &NodeId| match *node == group.primary {
        true if alone => primary_seq,
        true => max_replica_seq.filter(|_| primary_seq.is_some()),
        false => seq(*node),
    };
    group.members.keys().map(|node| (*node, position_of(node))).collect()
}

/// The pseudo node ID that stands in for the backups. No real node has this ID.
const BACKUP_NODE_ID: NodeId = 0;

/// A binary log file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BinaryLog {
    pub name: String,
    pub bytes: u64,
    /// The last sequence number before the start of this log.
    pub after_seq: u64,
}

/// Limits on keeping binary logs for an offline member. The logs are kept until the first limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgeLimits {
    /// The longest time a member may be offline, in seconds. The default covers a long weekend.
    pub max_offline_s: u64,
    /// The maximum number of bytes kept for the member. Fetching more takes longer than reseeding most
    /// databases.
    pub max_bytes: u64,
    /// The maximum percentage of the disk used for the member, so that a lost member cannot fill the
    /// primary's disk.
    pub max_percent: u64,
    /// The same limits once disk space is critical. They apply to every member, online or not. They allow for
    /// two logs, so that a member that is nearly caught up keeps its position when a new log starts. A member
    /// that lags further is reseeded.
    pub critical_max_bytes: u64,
    pub critical_max_percent: u64,
}

impl Default for PurgeLimits {
    fn default() -> PurgeLimits {
        PurgeLimits {
            max_offline_s: 3 * 24 * 3600,
            max_bytes: 10 << 30,
            max_percent: 20,
            critical_max_bytes: 512 << 20,
            critical_max_percent: 5,
        }
    }
}

/// A database supervisor's record of one member's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberPosition {
    /// The applied position that the member last reported, or `None` if it has never reported one.
    pub seq: Option<u64>,
    /// Seconds since the member last reported.
    #[serde(rename = "away_s")]
    pub offline_s: u64,
}

/// A database supervisor's record of all members' progress, persisted on disk. Elapsed time is accumulated
/// instead of read from a clock, so a clock jump has no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MemberPositions(pub BTreeMap<NodeId, MemberPosition>);

impl MemberPositions {
    /// Records the positions sent by the master, `elapsed_s` seconds after the previous update.
    pub fn update(&mut self, applied: &AppliedPositions, elapsed_s: u64) {
        self.0.retain(|node, _| applied.contains_key(node));
        for (node, seq) in applied {
            let position = self.0.entry(*node).or_default();
            match seq {
                Some(_) => *position = MemberPosition { seq: *seq, offline_s: 0 },
                None => position.offline_s = position.offline_s.saturating_add(elapsed_s),
            }
        }
    }

    /// Adds the position of the binary log archive, so that unarchived transactions are kept as they are for
    /// an offline member. `archived_seq` is the last archived transaction, or 0 if none need to be archived.
    #[must_use]
    pub fn with_backup_position(mut self, archived_seq: u64) -> MemberPositions {
        // While no member is known, nothing is purged. Adding the backups must not change that.
        if archived_seq > 0 && !self.0.is_empty() {
            self.0.insert(BACKUP_NODE_ID, MemberPosition { seq: Some(archived_seq), offline_s: 1 });
        }
        self
    }

    /// Returns the oldest log that must be kept, or `None` if all must be kept. `logs` is ordered oldest
    /// first. `disk_bytes` is the size of the disk, or 0 if unknown. `disk_critical` means that the disk is
    /// almost full.
    #[must_use]
    pub fn oldest_to_keep<'a>(
        &self,
        logs: &'a [BinaryLog],
        disk_bytes: u64,
        disk_critical: bool,
        limits: &PurgeLimits,
    ) -> Option<&'a str> {
        let limit = |bytes: u64, percent: u64| match disk_bytes / 100 * percent {
            0 => bytes,
            limit => limit.min(bytes),
        };
        let max_bytes = limit(limits.max_bytes, limits.max_percent);
        let critical_max_bytes = limit(limits.critical_max_bytes, limits.critical_max_percent);
        let mut keep = logs.len().checked_sub(1)?;
        for position in self.0.values() {
            let from = first_needed_index(logs, position.seq);
            let needed_bytes = total_bytes(&logs[from..]);
            let expired = position.offline_s > 0
                && (position.offline_s >= limits.max_offline_s || needed_bytes > max_bytes);
            // The newest log is never purged, so it does not count towards the limit.
            let too_far_behind =
                disk_critical && total_bytes(&logs[from..logs.len() - 1]) > critical_max_bytes;
            if !expired && !too_far_behind {
                keep = keep.min(from);
            }
        }
        // Purge nothing while no member is known.
        (keep > 0 && !self.0.is_empty()).then(|| logs[keep].name.as_str())
    }

    /// Returns the total size of the logs, and how much of it is kept for each member.
    #[must_use]
    pub fn usage(&self, logs: &[BinaryLog]) -> BinlogUsage {
        let held = self
            .0
            .iter()
            .map(|(node, position)| (*node, total_bytes(&logs[first_needed_index(logs, position.seq)..])));
        BinlogUsage { bytes: total_bytes(logs), held: held.collect() }
    }
}

/// Returns the index of the log that holds the transactions after `seq`: the last log that starts at or
/// before it.
fn first_needed_index(logs: &[BinaryLog], seq: Option<u64>) -> usize {
    seq.and_then(|seq| logs.iter().rposition(|log| log.after_seq <= seq)).unwrap_or(0)
}

fn total_bytes(logs: &[BinaryLog]) -> u64 {
    logs.iter().map(|log| log.bytes).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Entry, ServerStatus};

    fn logs() -> Vec<BinaryLog> {
        let log = |n: u64| BinaryLog { name: format!("binlog.{n}"), bytes: 1 << 30, after_seq: 100 * n };
        (0..20).map(log).collect()
    }

    #[test]
    fn keeps_logs_that_members_need() {
        const DAY: u64 = 24 * 3600;
        let position = |seq: u64, offline_s| MemberPosition { seq: Some(seq), offline_s };
        let unreported = |offline_s| MemberPosition { seq: None, offline_s };
        // (case, member positions, disk size in bytes, oldest log to keep)
        let table: [(&str, Vec<MemberPosition>, u64, Option<&str>); 11] = [
            ("no member is known", vec![], 0, None),
            ("all members are caught up", vec![position(5_000, 0), position(5_000, 0)], 0, Some("binlog.19")),
            (
                "the slowest member decides",
                vec![position(1_950, 0), position(1_234, 0)],
                0,
                Some("binlog.12"),
            ),
            (
                "a log that starts at the member's position is enough",
                vec![position(1_300, 0)],
                0,
                Some("binlog.13"),
            ),
            (
                "logs are kept indefinitely for an online member",
                vec![position(1_950, 0), position(5, 0)],
                1,
                None,
            ),
            (
                "member offline for two days",
                vec![position(1_950, 0), position(1_234, 2 * DAY)],
                0,
                Some("binlog.12"),
            ),
            (
                "member offline for three days",
                vec![position(1_950, 0), position(1_234, 3 * DAY)],
                0,
                Some("binlog.19"),
            ),
            ("offline member needs 11 GiB", vec![position(1_950, 0), position(950, 1)], 0, Some("binlog.19")),
            (
                "20 % of a small disk",
                vec![position(1_950, 0), position(1_234, 1)],
                30 << 30,
                Some("binlog.19"),
            ),
            ("logs are kept for a new member", vec![position(1_950, 0), unreported(0)], 0, None),
            (
                "logs are not kept indefinitely for a new member",
                vec![position(1_950, 0), unreported(3 * DAY)],
                0,
                Some("binlog.19"),
            ),
        ];
        for (case, positions, disk, keep) in table {
            let positions = MemberPositions((2..).zip(positions).collect());
            assert_eq!(
                positions.oldest_to_keep(&logs(), disk, false, &PurgeLimits::default()),
                keep,
                "{case}"
            );
        }
        for disk_critical in [false, true] {
            assert_eq!(
                MemberPositions::default().oldest_to_keep(&[], 0, disk_critical, &PurgeLimits::default()),
                None
            );
            let positions = MemberPositions(BTreeMap::from([(2, position(u64::MAX, u64::MAX))]));
            assert_eq!(positions.oldest_to_keep(&[], u64::MAX, disk_critical, &PurgeLimits::default()), None);
        }
    }

    #[test]
    fn critical_disk_tightens_limits_for_all_members() {
        let position = |seq: Option<u64>, offline_s| MemberPosition { seq, offline_s };
        // Each log is 128 MiB. (case, member positions, disk size in MiB, oldest log to keep)
        let table: [(&str, Vec<MemberPosition>, u64, Option<&str>); 6] = [
            ("no member is known", vec![], 0, None),
            (
                "online member that never catches up",
                vec![position(Some(1_950), 0), position(Some(5), 0)],
                0,
                Some("binlog.19"),
            ),
            (
                "member within the limit",
                vec![position(Some(1_950), 0), position(Some(1_540), 0)],
                0,
                Some("binlog.15"),
            ),
            (
                "member beyond the limit",
                vec![position(Some(1_950), 0), position(Some(1_440), 0)],
                0,
                Some("binlog.19"),
            ),
            (
                "small disk",
                vec![position(Some(1_950), 0), position(Some(1_540), 0)],
                8 << 10,
                Some("binlog.19"),
            ),
            ("new member", vec![position(Some(1_950), 0), position(None, 0)], 0, Some("binlog.19")),
        ];
        let logs: Vec<BinaryLog> =
            logs().into_iter().map(|log| BinaryLog { bytes: 128 << 20, ..log }).collect();
        for (case, positions, disk, keep) in table {
            let positions = MemberPositions((2..).zip(positions).collect());
            assert_eq!(
                positions.oldest_to_keep(&logs, disk << 20, true, &PurgeLimits::default()),
                keep,
                "{case}"
            );
        }
        let positions = MemberPositions(BTreeMap::from([
            (2, position(Some(1_950), 0)),
            (3, position(Some(1_750), 0)),
            (4, position(None, 9)),
        ]));
        let held = BTreeMap::from([(2, 128 << 20), (3, 384 << 20), (4, (20 * 128) << 20)]);
        assert_eq!(positions.usage(&logs), BinlogUsage { bytes: (20 * 128) << 20, held });
        assert_eq!(positions.usage(&[]).bytes, 0);
    }

    #[test]
    fn keeps_unarchived_logs_while_space_allows() {
        let member =
            MemberPositions(BTreeMap::from([(2, MemberPosition { seq: Some(5_000), offline_s: 0 })]));
        // (last archived transaction, disk size in bytes, disk is critical, oldest log to keep)
        for (archived_seq, disk, disk_critical, keep) in [
            (0, 0, false, Some("binlog.19")),
            (5_000, 0, false, Some("binlog.19")),
            (1_234, 0, false, Some("binlog.12")),
            (950, 0, false, Some("binlog.19")),
            (1_234, 30 << 30, false, Some("binlog.19")),
            (1_234, 0, true, Some("binlog.19")),
        ] {
            let positions = member.clone().with_backup_position(archived_seq);
            assert_eq!(
                positions.oldest_to_keep(&logs(), disk, disk_critical, &PurgeLimits::default()),
                keep,
                "{archived_seq} {disk}"
            );
        }
        assert_eq!(MemberPositions::default().with_backup_position(7), MemberPositions::default());
    }

    #[test]
    fn offline_member_keeps_position_until_it_reports() {
        let mut positions = MemberPositions::default();
        positions.update(&AppliedPositions::from([(2, Some(7)), (3, Some(5))]), 10);
        positions.update(&AppliedPositions::from([(2, Some(9)), (3, None)]), 10);
        positions.update(&AppliedPositions::from([(2, Some(9)), (3, None), (4, None)]), 10);
        assert_eq!(positions.0[&3], MemberPosition { seq: Some(5), offline_s: 20 });
        assert_eq!(positions.0[&4], MemberPosition { seq: None, offline_s: 10 });
        positions.update(&AppliedPositions::from([(3, Some(6))]), 10);
        assert_eq!(
            positions.0,
            BTreeMap::from([(3, MemberPosition { seq: Some(6), offline_s: 0 })]),
            "members that left are forgotten"
        );
    }

    #[test]
    fn primary_position_is_highest_replica_position() {
        let mut group = Group::new(2);
        let local =
            |seq| ServerStatus { up: true, binlog_seq: seq, applied_seq: seq, ..ServerStatus::default() };
        let report = |local| MemberReport { local, ..MemberReport::default() };
        let mut reports = BTreeMap::from([(2, report(local(90)))]);
        assert_eq!(applied_positions(&group, &reports), AppliedPositions::from([(2, Some(90))]), "alone");
        group.apply(&Entry::Joined { node: 3 }).unwrap();
        group.apply(&Entry::Joined { node: 4 }).unwrap();
        assert_eq!(
            applied_positions(&group, &reports),
            AppliedPositions::from([(2, None), (3, None), (4, None)])
        );
        reports.insert(3, report(ServerStatus { source: Some(2), ..local(80) }));
        reports.insert(4, report(ServerStatus { up: false, ..local(85) }));
        assert_eq!(
            applied_positions(&group, &reports),
            AppliedPositions::from([(2, Some(80)), (3, Some(80)), (4, None)])
        );
    }
}
