//! Decides which binary logs a node may purge: none that a member of the group still has to read.
//!
//! Pure. The master sends every supervisor the position that each member has applied. Each supervisor
//! persists these positions ([`MemberPositions`]), because a new master knows nothing about a member that is
//! offline. The applied position counts, not the received one, because a member loses transactions that it
//! has received but not applied when its server restarts.

use super::disk_space::Logs;
use super::group::Group;
use super::plan::Report;
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The sequence number that each member has applied, or `None` if the master does not know it.
pub type Applied = BTreeMap<NodeId, Option<u64>>;

/// Returns each member's applied position, based on the supervisors' reports. The primary is given the
/// highest position that a replica has applied: if the primary fails, transactions beyond that may be
/// truncated, and it then resumes from the earlier position.
#[must_use]
pub fn applied(group: &Group, reports: &BTreeMap<NodeId, Report>) -> Applied {
    let seq = |node: NodeId| {
        let local = &reports.get(&node)?.local;
        (local.up && node != group.primary && local.source.is_some()).then_some(local.applied_seq)
    };
    let others = group.members.keys().filter_map(|node| seq(*node)).max();
    let own = reports.get(&group.primary).filter(|report| report.local.up).map(|head| head.local.binlog_seq);
    let alone = group.members.len() < 2;
    let of = |node: &NodeId| match *node == group.primary {
        true if alone => own,
        true => others.filter(|_| own.is_some()),
        false => seq(*node),
    };
    group.members.keys().map(|node| (*node, of(node))).collect()
}

/// The pseudo node ID that stands in for the backups. No real node has this ID.
const BACKUPS: NodeId = 0;

/// A binary log file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BinaryLog {
    pub name: String,
    pub bytes: u64,
    /// The last sequence number before the start of this log.
    pub after: u64,
}

/// Limits on keeping binary logs for an offline member. The logs are kept until the first limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// The longest time a member may be offline, in seconds. The default covers a long weekend.
    pub away_s: u64,
    /// The maximum number of bytes kept for the member. Fetching more takes longer than reseeding most
    /// databases.
    pub bytes: u64,
    /// The maximum percentage of the disk used for the member, so that a lost member cannot fill the
    /// primary's disk.
    pub percent: u64,
    /// The same limits once disk space is critical. They apply to every member, online or not. They allow for
    /// two logs, so that a member that is nearly caught up keeps its position when a new log starts. A member
    /// that lags further is reseeded.
    pub short_bytes: u64,
    pub short_percent: u64,
}

impl Default for Patience {
    fn default() -> Patience {
        Patience {
            away_s: 3 * 24 * 3600,
            bytes: 10 << 30,
            percent: 20,
            short_bytes: 512 << 20,
            short_percent: 5,
        }
    }
}

/// A supervisor's record of one member's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Note {
    /// The applied position that the member last reported, or `None` if it has never reported one.
    pub seq: Option<u64>,
    /// Seconds since the member last reported.
    pub away_s: u64,
}

/// A supervisor's record of all members' progress, persisted on disk. Elapsed time is accumulated instead of
/// read from a clock, so a clock jump has no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Notes(pub BTreeMap<NodeId, Note>);

impl Notes {
    /// Records the positions sent by the master, `elapsed_s` seconds after the previous update.
    pub fn hear(&mut self, told: &Applied, passed_s: u64) {
        self.0.retain(|node, _| told.contains_key(node));
        for (node, seq) in told {
            let note = self.0.entry(*node).or_default();
            match seq {
                Some(_) => *note = Note { seq: *seq, away_s: 0 },
                None => note.away_s = note.away_s.saturating_add(passed_s),
            }
        }
    }

    /// Adds the position of the binary log archive, so that unarchived transactions are kept as they are for
    /// an offline member. `archived_seq` is the last archived transaction, or 0 if none need to be archived.
    #[must_use]
    pub fn and_backups(mut self, saved: u64) -> Notes {
        // While no member is known, nothing is purged. Adding the backups must not change that.
        if saved > 0 && !self.0.is_empty() {
            self.0.insert(BACKUPS, Note { seq: Some(saved), away_s: 1 });
        }
        self
    }

    /// Returns the oldest log that must be kept, or `None` if all must be kept. `logs` is ordered oldest
    /// first. `disk_bytes` is the size of the disk, or 0 if unknown. `disk_critical` means that the disk is
    /// almost full.
    #[must_use]
    pub fn keep_from<'a>(
        &self,
        logs: &'a [BinaryLog],
        disk: u64,
        short: bool,
        patience: &Patience,
    ) -> Option<&'a str> {
        let part = |bytes: u64, percent: u64| match disk / 100 * percent {
            0 => bytes,
            part => part.min(bytes),
        };
        let most = part(patience.bytes, patience.percent);
        let most_short = part(patience.short_bytes, patience.short_percent);
        let mut keep = logs.len().checked_sub(1)?;
        for note in self.0.values() {
            let from = first(logs, note.seq);
            let held = bytes(&logs[from..]);
            let away = note.away_s > 0 && (note.away_s >= patience.away_s || held > most);
            // The newest log is never purged, so it does not count towards the limit.
            let behind = short && bytes(&logs[from..logs.len() - 1]) > most_short;
            if !away && !behind {
                keep = keep.min(from);
            }
        }
        // Purge nothing while no member is known.
        (keep > 0 && !self.0.is_empty()).then(|| logs[keep].name.as_str())
    }

    /// Returns the total size of the logs, and how much of it is kept for each member.
    #[must_use]
    pub fn held(&self, logs: &[BinaryLog]) -> Logs {
        let held = self.0.iter().map(|(node, note)| (*node, bytes(&logs[first(logs, note.seq)..])));
        Logs { bytes: bytes(logs), held: held.collect() }
    }
}

/// Returns the index of the log that holds the transactions after `seq`: the last log that starts at or
/// before it.
fn first(logs: &[BinaryLog], seq: Option<u64>) -> usize {
    seq.and_then(|seq| logs.iter().rposition(|log| log.after <= seq)).unwrap_or(0)
}

fn bytes(logs: &[BinaryLog]) -> u64 {
    logs.iter().map(|log| log.bytes).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Entry, Local};

    fn logs() -> Vec<BinaryLog> {
        let log = |n: u64| BinaryLog { name: format!("binlog.{n}"), bytes: 1 << 30, after: 100 * n };
        (0..20).map(log).collect()
    }

    #[test]
    fn nothing_goes_that_a_member_needs() {
        const DAY: u64 = 24 * 3600;
        let note = |seq: u64, away_s| Note { seq: Some(seq), away_s };
        let never = |away_s| Note { seq: None, away_s };
        // (case, member positions, disk size in bytes, oldest log to keep)
        let table: [(&str, Vec<Note>, u64, Option<&str>); 11] = [
            ("no member is known", vec![], 0, None),
            ("all members are caught up", vec![note(5_000, 0), note(5_000, 0)], 0, Some("binlog.19")),
            ("the slowest member decides", vec![note(1_950, 0), note(1_234, 0)], 0, Some("binlog.12")),
            (
                "a log that starts at the member's position is enough",
                vec![note(1_300, 0)],
                0,
                Some("binlog.13"),
            ),
            ("logs are kept indefinitely for an online member", vec![note(1_950, 0), note(5, 0)], 1, None),
            ("member offline for two days", vec![note(1_950, 0), note(1_234, 2 * DAY)], 0, Some("binlog.12")),
            (
                "member offline for three days",
                vec![note(1_950, 0), note(1_234, 3 * DAY)],
                0,
                Some("binlog.19"),
            ),
            ("offline member needs 11 GiB", vec![note(1_950, 0), note(950, 1)], 0, Some("binlog.19")),
            ("20 % of a small disk", vec![note(1_950, 0), note(1_234, 1)], 30 << 30, Some("binlog.19")),
            ("logs are kept for a new member", vec![note(1_950, 0), never(0)], 0, None),
            (
                "logs are not kept indefinitely for a new member",
                vec![note(1_950, 0), never(3 * DAY)],
                0,
                Some("binlog.19"),
            ),
        ];
        for (what, notes, disk, keep) in table {
            let notes = Notes((2..).zip(notes).collect());
            assert_eq!(notes.keep_from(&logs(), disk, false, &Patience::default()), keep, "{what}");
        }
        for short in [false, true] {
            assert_eq!(Notes::default().keep_from(&[], 0, short, &Patience::default()), None);
            let notes = Notes(BTreeMap::from([(2, note(u64::MAX, u64::MAX))]));
            assert_eq!(notes.keep_from(&[], u64::MAX, short, &Patience::default()), None);
        }
    }

    #[test]
    fn on_a_critical_disk_nobody_is_waited_for_long() {
        let note = |seq: Option<u64>, away_s| Note { seq, away_s };
        // Each log is 128 MiB. (case, member positions, disk size in MiB, oldest log to keep)
        let table: [(&str, Vec<Note>, u64, Option<&str>); 6] = [
            ("no member is known", vec![], 0, None),
            (
                "online member that never catches up",
                vec![note(Some(1_950), 0), note(Some(5), 0)],
                0,
                Some("binlog.19"),
            ),
            (
                "member within the limit",
                vec![note(Some(1_950), 0), note(Some(1_540), 0)],
                0,
                Some("binlog.15"),
            ),
            (
                "member beyond the limit",
                vec![note(Some(1_950), 0), note(Some(1_440), 0)],
                0,
                Some("binlog.19"),
            ),
            ("small disk", vec![note(Some(1_950), 0), note(Some(1_540), 0)], 8 << 10, Some("binlog.19")),
            ("new member", vec![note(Some(1_950), 0), note(None, 0)], 0, Some("binlog.19")),
        ];
        let logs: Vec<BinaryLog> =
            logs().into_iter().map(|log| BinaryLog { bytes: 128 << 20, ..log }).collect();
        for (what, notes, disk, keep) in table {
            let notes = Notes((2..).zip(notes).collect());
            assert_eq!(notes.keep_from(&logs, disk << 20, true, &Patience::default()), keep, "{what}");
        }
        let notes =
            Notes(BTreeMap::from([(2, note(Some(1_950), 0)), (3, note(Some(1_750), 0)), (4, note(None, 9))]));
        let held = BTreeMap::from([(2, 128 << 20), (3, 384 << 20), (4, (20 * 128) << 20)]);
        assert_eq!(notes.held(&logs), Logs { bytes: (20 * 128) << 20, held });
        assert_eq!(notes.held(&[]).bytes, 0);
    }

    #[test]
    fn what_no_backup_has_yet_stays_while_there_is_room() {
        let member = Notes(BTreeMap::from([(2, Note { seq: Some(5_000), away_s: 0 })]));
        // (last archived transaction, disk size in bytes, disk is critical, oldest log to keep)
        for (saved, disk, short, keep) in [
            (0, 0, false, Some("binlog.19")),
            (5_000, 0, false, Some("binlog.19")),
            (1_234, 0, false, Some("binlog.12")),
            (950, 0, false, Some("binlog.19")),
            (1_234, 30 << 30, false, Some("binlog.19")),
            (1_234, 0, true, Some("binlog.19")),
        ] {
            let notes = member.clone().and_backups(saved);
            assert_eq!(notes.keep_from(&logs(), disk, short, &Patience::default()), keep, "{saved} {disk}");
        }
        assert_eq!(Notes::default().and_backups(7), Notes::default());
    }

    #[test]
    fn one_that_is_away_keeps_its_place_until_it_is_heard_of() {
        let mut notes = Notes::default();
        notes.hear(&Applied::from([(2, Some(7)), (3, Some(5))]), 10);
        notes.hear(&Applied::from([(2, Some(9)), (3, None)]), 10);
        notes.hear(&Applied::from([(2, Some(9)), (3, None), (4, None)]), 10);
        assert_eq!(notes.0[&3], Note { seq: Some(5), away_s: 20 });
        assert_eq!(notes.0[&4], Note { seq: None, away_s: 10 });
        notes.hear(&Applied::from([(3, Some(6))]), 10);
        assert_eq!(
            notes.0,
            BTreeMap::from([(3, Note { seq: Some(6), away_s: 0 })]),
            "members that left are forgotten"
        );
    }

    #[test]
    fn the_primary_counts_as_far_as_another_one() {
        let mut group = Group::new(2);
        let local = |seq| Local { up: true, binlog_seq: seq, applied_seq: seq, ..Local::default() };
        let report = |local| Report { local, ..Report::default() };
        let mut reports = BTreeMap::from([(2, report(local(90)))]);
        assert_eq!(applied(&group, &reports), Applied::from([(2, Some(90))]), "alone");
        group.apply(&Entry::Joined { node: 3 }).unwrap();
        group.apply(&Entry::Joined { node: 4 }).unwrap();
        assert_eq!(applied(&group, &reports), Applied::from([(2, None), (3, None), (4, None)]));
        reports.insert(3, report(Local { source: Some(2), ..local(80) }));
        reports.insert(4, report(Local { up: false, ..local(85) }));
        assert_eq!(applied(&group, &reports), Applied::from([(2, Some(80)), (3, Some(80)), (4, None)]));
    }
}
