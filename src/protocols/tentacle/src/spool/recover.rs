//! Journal recovery: moves the pending spool entries that a previous process left in the journal to their own
//! files before processing starts.

use super::disk::{create_dir, remove, sync_file_system};
use super::entry::{Stored, decode};
use super::journal::boot_id;
use super::segment::{
    EntryStatus, JOURNAL_DIR, RECORD_HEADER_BYTES, RECORD_MAGIC, Segment, ShardEntryId, boot_of,
};
use super::{Entry, Header, Spool, SpoolError};
use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;

/// Replaces the boot ID in the name of a segment whose entries may not be durable because a sync failed.
const SYNC_ERROR_PREFIX: &str = "doubtful";
/// Maximum age of a recoverable entry, in milliseconds. The keys of committed reports are retained for one
/// day longer.
const MAX_ENTRY_AGE_MS: i64 = 6 * 86_400_000;

/// A segment written by a previous process.
#[derive(Debug)]
pub(super) struct OldSegment {
    path: PathBuf,
    number: u64,
    /// Whether the segment is redundant: an older version wrote it, whose entries also have their own files
    /// and whose journal only protects against power failures, and the machine has not rebooted since.
    is_redundant: bool,
    /// Whether a sync has failed since, so that the spool entries must be rewritten.
    has_sync_error: bool,
    /// Status of the spool entries, as far as it is known.
    statuses: HashMap<ShardEntryId, EntryStatus>,
    /// Whether nothing in the segment is needed any more.
    is_restored: bool,
}

impl OldSegment {
    /// Renames the segment after a failed sync, so that the next start rewrites its spool entries instead of
    /// trusting a sync.
    fn mark_sync_error(&mut self) -> Result<(), SpoolError> {
        let new_path = self.path.with_file_name(format!("{SYNC_ERROR_PREFIX}-{:016x}", self.number));
        fs::rename(&self.path, &new_path).map_err(|e| SpoolError::io("rename", &self.path, e))?;
        (self.path, self.is_redundant, self.has_sync_error, self.is_restored) =
            (new_path, false, true, false);
        Ok(())
    }
}

/// Recovers the journal. `now_ms` is cluster time, or 0 if unknown. Returns the highest segment number, and
/// the segments that could not be restored for lack of space.
pub(super) fn recover(spool: &Spool, now_ms: i64) -> Result<(u64, Vec<OldSegment>), SpoolError> {
    let mut old = list_old_segments(spool)?;
    let last = old.iter().map(|segment| segment.number).max().unwrap_or(0);
    restore(spool, &mut old, now_ms).1?;
    // Remove the status logs of deleted segments.
    let folder = spool.root.join("done");
    for file in fs::read_dir(&folder).map_err(|e| SpoolError::io("list", &folder, e))?.flatten() {
        let name = file.file_name();
        if boot_of(&name.to_string_lossy()).is_some() && !spool.root.join(JOURNAL_DIR).join(&name).exists() {
            remove(&file.path())?;
        }
    }
    Ok((last, old))
}

fn list_old_segments(spool: &Spool) -> Result<Vec<OldSegment>, SpoolError> {
    let (folder, current_boot) = (spool.root.join(JOURNAL_DIR), boot_id());
    create_dir(&folder)?;
    let mut old = Vec::new();
    for file in fs::read_dir(&folder).map_err(|e| SpoolError::io("list", &folder, e))?.flatten() {
        let name = file.file_name().to_string_lossy().into_owned();
        let (boot, number) = name.rsplit_once('-').unwrap_or_default();
        let is_current_boot = |boot: &str| !current_boot.is_empty() && boot == current_boot;
        let statuses = match boot_of(&name).is_some_and(is_current_boot) {
            true => Segment::open(&spool.root, &name)?.statuses()?,
            false => HashMap::new(),
        };
        let number = u64::from_str_radix(number, 16).unwrap_or(0);
        let (is_redundant, has_sync_error) = (is_current_boot(boot), boot == SYNC_ERROR_PREFIX);
        old.push(OldSegment {
            path: file.path(),
            number,
            is_redundant,
            has_sync_error,
            statuses,
            is_restored: false,
        });
    }
    old.sort_by_key(|segment| segment.number);
    Ok(old)
}

/// Headers and content sizes of the spool entries that were restored to files.
type RestoredEntries = Vec<(Header, u64)>;

/// Writes the pending spool entries of these segments to files and deletes the segments. Segments that do not
/// fit on the disk stay in the list. An entry that was committed before a power failure is restored too, and
/// is deduplicated by its report key.
pub(super) fn restore(
    spool: &Spool,
    old: &mut Vec<OldSegment>,
    now_ms: i64,
) -> (RestoredEntries, Result<(), SpoolError>) {
    let (mut restored_entries, mut outcome) = (Vec::new(), Ok(()));
    if old.is_empty() {
        return (restored_entries, outcome);
    }
    for segment in old.iter_mut() {
        let restored = if segment.is_redundant {
            Ok(())
        } else {
            restore_segment(spool, segment, now_ms, &mut restored_entries)
        };
        segment.is_restored = restored.is_ok();
        match restored {
            // Not fatal: processing the other entries frees space.
            Err(error @ SpoolError::Full(_)) => {
                tracing::error!(%error, segment = %segment.path.display(), "not enough space to restore accepted files; they remain in the journal");
            }
            restored => outcome = outcome.and(restored),
        }
    }
    if !restored_entries.is_empty() {
        spool.notify_data_server();
        tracing::info!(
            entries = restored_entries.len(),
            "restored pending files from the previous process's journal"
        );
    }
    let synced = sync_file_system(&spool.root);
    for segment in old.iter_mut().filter(|segment| segment.is_restored) {
        let result = if synced.is_ok() { remove(&segment.path) } else { segment.mark_sync_error() };
        outcome = outcome.and(result);
    }
    old.retain(|segment| !segment.is_restored);
    (restored_entries, outcome.and(synced))
}

fn restore_segment(
    spool: &Spool,
    segment: &OldSegment,
    now_ms: i64,
    restored_entries: &mut RestoredEntries,
) -> Result<(), SpoolError> {
    let path = &segment.path;
    let bytes = fs::read(path).map_err(|e| SpoolError::io("read", path, e))?;
    for part in split_records(&bytes) {
        let (SegmentPart::Entry(raw) | SegmentPart::Garbage(raw)) = part;
        let corrupt = |why: &str| SpoolError::Corrupt { path: path.clone(), why: why.to_owned() };
        let stored = match part {
            SegmentPart::Entry(entry) => decode(entry.to_vec(), path),
            SegmentPart::Garbage(_) => Err(corrupt("invalid bytes between two records")),
        };
        // For older entries, it is no longer known whether they were committed.
        let is_old = |stored: &Stored| stored.header.receive_ms + MAX_ENTRY_AGE_MS < now_ms;
        let (header, size) = match stored {
            Ok(stored) if !is_old(&stored) => (stored.header, stored.content.len() as u64),
            other => {
                let error = other.err().unwrap_or_else(|| corrupt("entry is older than six days"));
                tracing::warn!(%error, bytes = raw.len(), "moving part of the journal to bad/");
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let reason = serde_json::json!({ "version": 1, "error": error.to_string() });
                spool.quarantine(&format!("journal-{name}"), raw, &reason.to_string())?;
                continue;
            }
        };
        let (entry, done) =
            ["work", "done"].map(|folder| spool.file(folder, header.shard, header.id())).into();
        // A reused file may still hold the content of its previous entry.
        let holds_entry = |entry: &Entry| entry.read().is_ok_and(|stored| stored.header.id() == entry.id);
        let entry = match segment.statuses.get(&(header.shard, header.id())) {
            Some(EntryStatus::Deleted | EntryStatus::Forwarded) => continue,
            // Other nodes may still hold a replica.
            Some(EntryStatus::Done) => done,
            None if holds_entry(&done) || (holds_entry(&entry) && !segment.has_sync_error) => continue,
            None => entry,
        };
        if let Err(error) = spool.write_file(entry.path(), raw, segment.has_sync_error) {
            // A partially written entry would be treated as corrupt.
            remove(entry.path())?;
            return Err(error);
        }
        restored_entries.push((header, size));
    }
    Ok(())
}

/// A part of a segment: a spool entry or invalid bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SegmentPart<'a> {
    /// An encoded entry, as it would be stored in its own file. Its checksum has not been verified yet.
    Entry(&'a [u8]),
    /// Bytes between two records that belong to neither.
    Garbage(&'a [u8]),
}

/// Splits a segment into records (pure function). A final record that was torn by a power failure is omitted,
/// because it was never acknowledged.
pub(super) fn split_records(mut bytes: &[u8]) -> Vec<SegmentPart<'_>> {
    let mut split_records = Vec::new();
    while bytes.len() > RECORD_HEADER_BYTES {
        let length = bytes[4..RECORD_HEADER_BYTES].try_into().map_or(0, u32::from_le_bytes) as usize;
        let is_record = bytes.starts_with(RECORD_MAGIC) && length <= bytes.len() - RECORD_HEADER_BYTES;
        let end = if is_record { RECORD_HEADER_BYTES + length } else { 0 };
        // A record must be followed by another record or by the end of the segment, because an entry's
        // content may itself contain the magic bytes.
        let is_delimited =
            is_record && (bytes.len() - end < RECORD_MAGIC.len() || bytes[end..].starts_with(RECORD_MAGIC));
        let next = || {
            bytes[1..].windows(RECORD_MAGIC.len()).position(|window| window == RECORD_MAGIC).map(|at| at + 1)
        };
        match is_delimited {
            true => {}
            false => match next() {
                Some(at) if !is_record || at < end => {
                    split_records.push(SegmentPart::Garbage(&bytes[..at]));
                    bytes = &bytes[at..];
                    continue;
                }
                None if !is_record => break,
                // The record is intact; only the bytes after it are corrupt.
                _ => {}
            },
        }
        split_records.push(SegmentPart::Entry(&bytes[RECORD_HEADER_BYTES..end]));
        bytes = &bytes[end..];
    }
    split_records
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn record(entry: &[u8]) -> Vec<u8> {
        [RECORD_MAGIC.as_slice(), &u32::try_from(entry.len()).unwrap().to_le_bytes(), entry].concat()
    }

    #[test]
    fn corrupt_record_does_not_hide_others() {
        let (first, last) = (record(b"first"), record(b"last"));
        let mut middle = record(b"middle");
        middle[4] = 200;
        let all = [first.as_slice(), &middle, &last].concat();
        assert_eq!(
            split_records(&all),
            [SegmentPart::Entry(b"first"), SegmentPart::Garbage(&middle), SegmentPart::Entry(b"last")]
        );
        let mut middle = record(b"middle");
        middle[0] = 0;
        let all = [first.as_slice(), &middle, &last].concat();
        assert_eq!(
            split_records(&all),
            [SegmentPart::Entry(b"first"), SegmentPart::Garbage(&middle), SegmentPart::Entry(b"last")]
        );
        // Bytes inside an entry that look like a record are not treated as one.
        let nested = [record(b"x"), record(b"y")].concat();
        assert_eq!(
            split_records(&[record(&nested), last.clone()].concat()),
            [SegmentPart::Entry(&nested), SegmentPart::Entry(b"last")]
        );
    }

    proptest! {
        /// Wherever a power failure truncates the file, exactly the complete records are found.
        #[test]
        fn torn_tail_loses_only_last_record(entries in prop::collection::vec(prop::collection::vec(0u8..60, 1..60), 1..12), cut in 0usize..800) {
            let records: Vec<Vec<u8>> = entries.iter().map(|entry| record(entry)).collect();
            let all = records.concat();
            let cut = cut.min(all.len());
            let complete = records.iter().scan(0, |end, record| { *end += record.len(); Some(*end) }).filter(|end| *end <= cut).count();
            let expected: Vec<SegmentPart<'_>> = entries[..complete].iter().map(|entry| SegmentPart::Entry(entry)).collect();
            prop_assert_eq!(split_records(&all[..cut]), expected);
        }
    }
}
