//! Journal segment format, shared by the Tentacle server and the data server: records, and a log of their
//! status.
//!
//! | file | content |
//! |---|---|
//! | `journal/log<boot>-<number>` | records: `ESJ1`, the entry's length (4 bytes, little-endian), the entry |
//! | `done/log<boot>-<number>` | status log: 32-byte updates (see [`EntryStatus`]), appended by both servers and never synced |
//!
//! After a power failure, the status log is ignored. A committed spool entry is then processed again and
//! deduplicated by its report key.

use super::entry::Location;
use super::{Entry, EntryId, SpoolError};
use serde::Deserialize;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

pub(super) const JOURNAL_DIR: &str = "journal";
const STATUS_LOG_DIR: &str = "done";
/// Name prefix of segments whose entries do not also have their own files.
const SEGMENT_PREFIX: &str = "log";
pub(super) const RECORD_MAGIC: &[u8; 4] = b"ESJ1";
pub(super) const RECORD_HEADER_BYTES: usize = 8;
/// Number of bytes read at a time. No record is longer.
const READ_WINDOW_BYTES: usize = 2 << 20;
const STATUS_UPDATE_BYTES: usize = 32;

/// Status of a journal entry that is no longer pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryStatus {
    /// The spool entry's samples are committed. Other nodes may still hold a replica.
    Done = 1,
    /// The spool entry is no longer needed.
    Deleted = 2,
    /// The spool entry has been copied to `forward`, to be moved to another shard.
    Forwarded = 3,
}

/// A shard and the ID of a spool entry in it.
pub(super) type ShardEntryId = (u16, EntryId);
/// One record of the status log.
type StatusUpdate = (ShardEntryId, EntryStatus);

/// An open journal file.
#[derive(Debug)]
pub(super) struct Segment {
    path: PathBuf,
    file: File,
    status_log_path: PathBuf,
    status_log: OnceLock<File>,
    /// Offset up to which the Tentacle server has read the status log.
    status_log_offset: AtomicU64,
}

impl PartialEq for Segment {
    fn eq(&self, other: &Segment) -> bool {
        // Called for every entry, so avoid the slow component-wise comparison of paths.
        std::ptr::eq(self, other) || self.path.as_os_str() == other.path.as_os_str()
    }
}

impl Eq for Segment {}

fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SpoolError {
    move |error| SpoolError::io(action, path, error)
}

/// Returns the names of all segments, oldest first.
pub(super) fn names(root: &Path) -> Result<Vec<String>, SpoolError> {
    let folder = root.join(JOURNAL_DIR);
    let files = match fs::read_dir(&folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        files => files.map_err(io("list", &folder))?,
    };
    let mut names: Vec<String> = files
        .flatten()
        .filter_map(|file| file.file_name().into_string().ok())
        .filter(|name| name.starts_with(SEGMENT_PREFIX))
        .collect();
    names.sort_unstable_by(|one, other| number(one).cmp(number(other)));
    Ok(names)
}

/// Returns the number in a segment's name, as 16 hex digits.
fn number(name: &str) -> &str {
    name.rsplit_once('-').map_or("", |(_, number)| number)
}

/// Returns the boot ID under which a segment was written, or `None` if the segment's entries also have their
/// own files.
pub(super) fn boot_of(name: &str) -> Option<&str> {
    Some(name.strip_prefix(SEGMENT_PREFIX)?.rsplit_once('-')?.0)
}

impl Segment {
    pub(super) fn create(root: &Path, boot: &str, number: u64) -> Result<Arc<Segment>, SpoolError> {
        let name = format!("{SEGMENT_PREFIX}{boot}-{number:016x}");
        Segment::open_with(root, &name, File::options().read(true).append(true).create(true))
    }

    /// Opens a segment for reading.
    pub(super) fn open(root: &Path, name: &str) -> Result<Arc<Segment>, SpoolError> {
        Segment::open_with(root, name, File::options().read(true))
    }

    fn open_with(root: &Path, name: &str, options: &fs::OpenOptions) -> Result<Arc<Segment>, SpoolError> {
        let path = root.join(JOURNAL_DIR).join(name);
        let file = options.open(&path).map_err(io("open", &path))?;
        let status_log_path = root.join(STATUS_LOG_DIR).join(name);
        Ok(Arc::new(Segment {
            path,
            file,
            status_log_path,
            status_log: OnceLock::new(),
            status_log_offset: AtomicU64::new(0),
        }))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// Returns whether the Tentacle server has deleted the segment. Its remaining entries then have their own
    /// files, but this handle can still be read.
    pub(super) fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    /// Deletes the segment file. Use [`Segment::remove_status_log`] to delete its status log.
    pub(super) fn remove(&self) -> Result<(), SpoolError> {
        super::remove(&self.path)
    }

    pub(super) fn remove_status_log(&self) -> Result<(), SpoolError> {
        super::remove(&self.status_log_path)
    }

    pub(super) fn read(&self, offset: u64, length: u32) -> Result<Vec<u8>, SpoolError> {
        let mut bytes = vec![0; length as usize];
        let read = self.file.read_exact_at(&mut bytes, offset).map_err(|error| match error.kind() {
            // The record was truncated after a failed write, before it was acknowledged.
            io::ErrorKind::UnexpectedEof => io::ErrorKind::NotFound.into(),
            _ => error,
        });
        read.map_err(io("read", &self.path))?;
        Ok(bytes)
    }

    /// Calls `visit` with the offset and entry of each complete record from `offset` onwards, and advances
    /// `offset` past them.
    pub(super) fn entries(
        self: &Arc<Segment>,
        offset: &mut u64,
        mut visit: impl FnMut(u64, Entry),
    ) -> Result<(), SpoolError> {
        let mut window = Vec::new();
        loop {
            let end = self.file.metadata().map_err(io("read", &self.path))?.len();
            let length = usize::try_from(end.saturating_sub(*offset))
                .unwrap_or(READ_WINDOW_BYTES)
                .min(READ_WINDOW_BYTES);
            if length <= RECORD_HEADER_BYTES {
                return Ok(());
            }
            window.resize(length, 0);
            self.file.read_exact_at(&mut window, *offset).map_err(io("read", &self.path))?;
            let mut rest = &window[..];
            while let Some(entry) = first_entry(rest).map_err(|why| self.corrupt(*offset, why))? {
                let entry_offset = *offset + RECORD_HEADER_BYTES as u64;
                if let Some((shard, id)) = parse_id(entry) {
                    let length = u32::try_from(entry.len()).unwrap_or(u32::MAX);
                    visit(
                        *offset,
                        Entry { id, shard, location: Location::Record(self.clone(), entry_offset, length) },
                    );
                }
                *offset = entry_offset + entry.len() as u64;
                rest = &rest[RECORD_HEADER_BYTES + entry.len()..];
            }
            if rest.len() == window.len() {
                return Ok(());
            }
        }
    }

    fn corrupt(&self, offset: u64, why: &str) -> SpoolError {
        SpoolError::Corrupt { path: self.path.clone(), why: format!("{why} at byte {offset}") }
    }

    /// Opens the status log, creating it if `create` is set. Returns `None` if it does not exist.
    fn open_status_log(&self, create: bool) -> Result<Option<&File>, SpoolError> {
        if let Some(file) = self.status_log.get() {
            return Ok(Some(file));
        }
        match File::options().read(true).append(true).create(create).open(&self.status_log_path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => {
                let file = file.map_err(io("open", &self.status_log_path))?;
                Ok(Some(self.status_log.get_or_init(|| file)))
            }
        }
    }

    /// Appends the status of spool entries to the status log in a single write.
    pub(super) fn append_status(
        &self,
        status: EntryStatus,
        entries: &[ShardEntryId],
    ) -> Result<(), SpoolError> {
        let mut updates = Vec::with_capacity(entries.len() * STATUS_UPDATE_BYTES);
        for (shard, id) in entries {
            updates.extend_from_slice(&(status as u32).to_le_bytes());
            updates.extend_from_slice(&u32::from(*shard).to_le_bytes());
            updates.extend_from_slice(&id.receive_ms.to_le_bytes());
            updates.extend_from_slice(&id.receiver.to_le_bytes());
            updates.extend_from_slice(&id.sequence.to_le_bytes());
        }
        // Do not create a status log for a deleted segment: it would never be read.
        let Some(mut file) = self.open_status_log(!self.is_deleted())? else { return Ok(()) };
        file.write_all(&updates).map_err(io("write", &self.status_log_path))
    }

    /// Reads the whole status log. The last update for each spool entry wins.
    pub(super) fn statuses(&self) -> Result<HashMap<ShardEntryId, EntryStatus>, SpoolError> {
        Ok(self.read_status_log(0)?.0.into_iter().collect())
    }

    /// Returns the status updates that the Tentacle server has not read yet.
    pub(super) fn new_status_updates(&self) -> Result<Vec<StatusUpdate>, SpoolError> {
        let (updates, end_offset) = self.read_status_log(self.status_log_offset.load(Ordering::Relaxed))?;
        self.status_log_offset.store(end_offset, Ordering::Relaxed);
        Ok(updates)
    }

    fn read_status_log(&self, from: u64) -> Result<(Vec<StatusUpdate>, u64), SpoolError> {
        let Some(file) = self.open_status_log(false)? else { return Ok((Vec::new(), from)) };
        let end = file.metadata().map_err(io("read", &self.status_log_path))?.len();
        let mut bytes = vec![
            0;
            usize::try_from(end.saturating_sub(from)).unwrap_or(0) / STATUS_UPDATE_BYTES
                * STATUS_UPDATE_BYTES
        ];
        file.read_exact_at(&mut bytes, from).map_err(io("read", &self.status_log_path))?;
        let updates =
            bytes.as_chunks::<STATUS_UPDATE_BYTES>().0.iter().filter_map(parse_status_update).collect();
        Ok((updates, from + bytes.len() as u64))
    }
}

fn parse_status_update(bytes: &[u8; STATUS_UPDATE_BYTES]) -> Option<StatusUpdate> {
    let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap_or_default());
    let head = number(0);
    let status = match head as u32 {
        1 => EntryStatus::Done,
        2 => EntryStatus::Deleted,
        3 => EntryStatus::Forwarded,
        _ => return None,
    };
    let id = EntryId { receive_ms: number(8).cast_signed(), receiver: number(16), sequence: number(24) };
    Some(((u16::try_from(head >> 32).ok()?, id), status))
}

/// Returns the spool entry in the first record, or `None` if the record is still incomplete.
fn first_entry(bytes: &[u8]) -> Result<Option<&[u8]>, &'static str> {
    let Some((head, rest)) = bytes.split_first_chunk::<RECORD_HEADER_BYTES>() else { return Ok(None) };
    let length = head[4..].try_into().map_or(0, u32::from_le_bytes) as usize;
    match head.starts_with(RECORD_MAGIC) {
        false => Err("invalid record header"),
        true if length + RECORD_HEADER_BYTES > READ_WINDOW_BYTES => Err("oversized record"),
        true => Ok(rest.get(..length)),
    }
}

/// Parses the shard and ID from a spool entry's header. An entry whose header cannot be parsed is skipped
/// here; it is detected as corrupt once it has its own file.
fn parse_id(entry: &[u8]) -> Option<ShardEntryId> {
    #[derive(Deserialize)]
    struct Header {
        shard: u16,
        receive_ms: i64,
        receiver: u64,
        sequence: u64,
    }
    let end = entry.iter().position(|&byte| byte == b'\n')?;
    let Header { shard, receive_ms, receiver, sequence } = serde_json::from_slice(&entry[..end]).ok()?;
    Some((shard, EntryId { receive_ms, receiver, sequence }))
}
