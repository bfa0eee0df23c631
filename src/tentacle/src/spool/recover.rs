//! Journal recovery: moves the pending entries that a previous process left in the journal to their own files
//! before processing starts.

use super::disk::{make_folder, remove, sync_all};
use super::entry::{Stored, decode};
use super::journal::this_boot;
use super::segment::{FOLDER, Fate, HEAD, MARK, Segment, Whose, boot_of};
use super::{Entry, Header, Spool, SpoolError};
use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;

/// Replaces the boot ID in the name of a segment whose entries may not be durable because a sync failed.
const DOUBTFUL: &str = "doubtful";
/// Maximum age of a recoverable entry, in milliseconds. The keys of committed reports are retained for one
/// day longer.
const KNOWN_MS: i64 = 6 * 86_400_000;

/// A segment written by a previous process.
#[derive(Debug)]
pub(super) struct Old {
    path: PathBuf,
    number: u64,
    /// Whether the segment is redundant: an older version wrote it, whose entries also have their own files
    /// and whose journal only protects against power failures, and the machine has not rebooted since.
    is_spare: bool,
    /// Whether a sync has failed since, so that the entries must be rewritten.
    is_doubtful: bool,
    /// Status of the entries, as far as it is known.
    fates: HashMap<Whose, Fate>,
    /// Whether nothing in the segment is needed any more.
    is_over: bool,
}

impl Old {
    /// Renames the segment after a failed sync, so that the next start rewrites its entries instead of
    /// trusting a sync.
    fn doubt(&mut self) -> Result<(), SpoolError> {
        let doubtful = self.path.with_file_name(format!("{DOUBTFUL}-{:016x}", self.number));
        fs::rename(&self.path, &doubtful).map_err(|e| SpoolError::io("rename", &self.path, e))?;
        (self.path, self.is_spare, self.is_doubtful, self.is_over) = (doubtful, false, true, false);
        Ok(())
    }
}

/// Recovers the journal. `now_ms` is cluster time, or 0 if unknown. Returns the highest segment number, and
/// the segments that could not be restored for lack of space.
pub(super) fn recover(spool: &Spool, now_ms: i64) -> Result<(u64, Vec<Old>), SpoolError> {
    let mut old = look(spool)?;
    let last = old.iter().map(|segment| segment.number).max().unwrap_or(0);
    restore(spool, &mut old, now_ms).1?;
    // Remove the status logs of deleted segments.
    let folder = spool.root.join("done");
    for file in fs::read_dir(&folder).map_err(|e| SpoolError::io("list", &folder, e))?.flatten() {
        let name = file.file_name();
        if boot_of(&name.to_string_lossy()).is_some() && !spool.root.join(FOLDER).join(&name).exists() {
            remove(&file.path())?;
        }
    }
    Ok((last, old))
}

fn look(spool: &Spool) -> Result<Vec<Old>, SpoolError> {
    let (folder, this) = (spool.root.join(FOLDER), this_boot());
    make_folder(&folder)?;
    let mut old = Vec::new();
    for file in fs::read_dir(&folder).map_err(|e| SpoolError::io("list", &folder, e))?.flatten() {
        let name = file.file_name().to_string_lossy().into_owned();
        let (boot, number) = name.rsplit_once('-').unwrap_or_default();
        let is_this = |boot: &str| !this.is_empty() && boot == this;
        let fates = match boot_of(&name).is_some_and(is_this) {
            true => Segment::open(&spool.root, &name)?.fates()?,
            false => HashMap::new(),
        };
        let number = u64::from_str_radix(number, 16).unwrap_or(0);
        let (is_spare, is_doubtful) = (is_this(boot), boot == DOUBTFUL);
        old.push(Old { path: file.path(), number, is_spare, is_doubtful, fates, is_over: false });
    }
    old.sort_by_key(|segment| segment.number);
    Ok(old)
}

/// Headers and content sizes of the entries that were restored to files.
type Made = Vec<(Header, u64)>;

/// Writes the pending entries of these segments to files and deletes the segments. Segments that do not fit
/// on the disk stay in the list. An entry that was committed before a power failure is restored too, and is
/// deduplicated by its report key.
pub(super) fn restore(spool: &Spool, old: &mut Vec<Old>, now_ms: i64) -> (Made, Result<(), SpoolError>) {
    let (mut made, mut outcome) = (Vec::new(), Ok(()));
    if old.is_empty() {
        return (made, outcome);
    }
    for segment in old.iter_mut() {
        let restored = if segment.is_spare { Ok(()) } else { restore_one(spool, segment, now_ms, &mut made) };
        segment.is_over = restored.is_ok();
        match restored {
            // Not fatal: processing the other entries frees space.
            Err(error @ SpoolError::Full(_)) => {
                tracing::error!(%error, segment = %segment.path.display(), "not enough space to restore accepted files; they remain in the journal");
            }
            restored => outcome = outcome.and(restored),
        }
    }
    if !made.is_empty() {
        spool.tell();
        tracing::info!(entries = made.len(), "restored pending files from the previous process's journal");
    }
    let synced = sync_all(&spool.root);
    for segment in old.iter_mut().filter(|segment| segment.is_over) {
        let ended = if synced.is_ok() { remove(&segment.path) } else { segment.doubt() };
        outcome = outcome.and(ended);
    }
    old.retain(|segment| !segment.is_over);
    (made, outcome.and(synced))
}

fn restore_one(spool: &Spool, segment: &Old, now_ms: i64, made: &mut Made) -> Result<(), SpoolError> {
    let path = &segment.path;
    let bytes = fs::read(path).map_err(|e| SpoolError::io("read", path, e))?;
    for part in parts(&bytes) {
        let (Part::Entry(raw) | Part::Odd(raw)) = part;
        let odd = |why: &str| SpoolError::Damaged { path: path.clone(), why: why.to_owned() };
        let stored = match part {
            Part::Entry(entry) => decode(entry.to_vec(), path),
            Part::Odd(_) => Err(odd("invalid bytes between two records")),
        };
        // For older entries, it is no longer known whether they were committed.
        let is_old = |stored: &Stored| stored.header.receive_ms + KNOWN_MS < now_ms;
        let (header, size) = match stored {
            Ok(stored) if !is_old(&stored) => (stored.header, stored.content.len() as u64),
            other => {
                let error = other.err().unwrap_or_else(|| odd("entry is older than six days"));
                tracing::warn!(%error, bytes = raw.len(), "moving part of the journal to bad/");
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let reason = serde_json::json!({ "version": 1, "error": error.to_string() });
                spool.set_aside(&format!("journal-{name}"), raw, &reason.to_string())?;
                continue;
            }
        };
        let (entry, done) =
            ["work", "done"].map(|folder| spool.file(folder, header.shard, header.id())).into();
        // A reused file may still hold the content of its previous entry.
        let holds_it = |entry: &Entry| entry.read().is_ok_and(|stored| stored.header.id() == entry.id);
        let entry = match segment.fates.get(&(header.shard, header.id())) {
            Some(Fate::Deleted | Fate::Forwarded) => continue,
            // Other nodes may still hold a replica.
            Some(Fate::Done) => done,
            None if holds_it(&done) || (holds_it(&entry) && !segment.is_doubtful) => continue,
            None => entry,
        };
        if let Err(error) = spool.write_file(entry.path(), raw, segment.is_doubtful) {
            // A partially written entry would be treated as corrupt.
            remove(entry.path())?;
            return Err(error);
        }
        made.push((header, size));
    }
    Ok(())
}

/// A part of a segment: an entry or invalid bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Part<'a> {
    /// An encoded entry, as it would be stored in its own file. Its checksum has not been verified yet.
    Entry(&'a [u8]),
    /// Bytes between two records that belong to neither.
    Odd(&'a [u8]),
}

/// Splits a segment into records (pure function). A final record that was torn by a power failure is omitted,
/// because it was never acknowledged.
pub(super) fn parts(mut bytes: &[u8]) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    while bytes.len() > HEAD {
        let length = bytes[4..HEAD].try_into().map_or(0, u32::from_le_bytes) as usize;
        let is_record = bytes.starts_with(MARK) && length <= bytes.len() - HEAD;
        let end = if is_record { HEAD + length } else { 0 };
        // A record must be followed by another record or by the end of the segment, because an entry's
        // content may itself contain the magic bytes.
        let is_sure = is_record && (bytes.len() - end < MARK.len() || bytes[end..].starts_with(MARK));
        let next = || bytes[1..].windows(MARK.len()).position(|window| window == MARK).map(|at| at + 1);
        match is_sure {
            true => {}
            false => match next() {
                Some(at) if !is_record || at < end => {
                    parts.push(Part::Odd(&bytes[..at]));
                    bytes = &bytes[at..];
                    continue;
                }
                None if !is_record => break,
                // The record is intact; only the bytes after it are corrupt.
                _ => {}
            },
        }
        parts.push(Part::Entry(&bytes[HEAD..end]));
        bytes = &bytes[end..];
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn record(entry: &[u8]) -> Vec<u8> {
        [MARK.as_slice(), &u32::try_from(entry.len()).unwrap().to_le_bytes(), entry].concat()
    }

    #[test]
    fn a_damaged_record_hides_no_other_one() {
        let (first, last) = (record(b"first"), record(b"last"));
        let mut middle = record(b"middle");
        middle[4] = 200;
        let all = [first.as_slice(), &middle, &last].concat();
        assert_eq!(parts(&all), [Part::Entry(b"first"), Part::Odd(&middle), Part::Entry(b"last")]);
        let mut middle = record(b"middle");
        middle[0] = 0;
        let all = [first.as_slice(), &middle, &last].concat();
        assert_eq!(parts(&all), [Part::Entry(b"first"), Part::Odd(&middle), Part::Entry(b"last")]);
        // Bytes inside an entry that look like a record are not treated as one.
        let sly = [record(b"x"), record(b"y")].concat();
        assert_eq!(parts(&[record(&sly), last.clone()].concat()), [Part::Entry(&sly), Part::Entry(b"last")]);
    }

    proptest! {
        /// Wherever a power failure truncates the file, exactly the complete records are found.
        #[test]
        fn a_torn_tail_costs_one_record(entries in prop::collection::vec(prop::collection::vec(0u8..60, 1..60), 1..12), cut in 0usize..800) {
            let records: Vec<Vec<u8>> = entries.iter().map(|entry| record(entry)).collect();
            let all = records.concat();
            let cut = cut.min(all.len());
            let whole = records.iter().scan(0, |end, record| { *end += record.len(); Some(*end) }).filter(|end| *end <= cut).count();
            let expected: Vec<Part<'_>> = entries[..whole].iter().map(|entry| Part::Entry(entry)).collect();
            prop_assert_eq!(parts(&all[..cut]), expected);
        }
    }
}
