//! The spool: durable queue of accepted files that have not reached the database yet.
//!
//! Layout of the spool directory (a single file system, owned by the Tentacle server and also used by the
//! data server):
//!
//! | path | content | written by |
//! |---|---|---|
//! | `journal/` | pending entries in arrival order (`journal.rs`, `segment.rs`) | Tentacle server |
//! | `work/<shard>/<id>.entry` | pending entries that are large or old; `<shard>` is 3 hex digits | Tentacle server |
//! | `done/<segment>` | status log for the entries of a journal segment | both |
//! | `done/<shard>/<id>.entry` | committed entries, to be deleted here and on the other node | data server ([`Spool::mark_done`]) |
//! | `forward/<shard>/<id>.entry` | entries that belong to another shard; `<shard>` is the correct one | data server ([`Spool::forward`]) |
//! | `bad/<name>`, `bad/<name>.reason` | rejected files with a JSON reason; bounded, oldest deleted first | data server ([`Spool::copy_to_bad`]) |
//! | `readiness` | text: format version, boot ID, then one line per shard with the epoch for which all nodes were queried | Tentacle server |
//! | `sequence` | upper bound of the receiver's sequence numbers | Tentacle server |
//! | `tmp/` | files being written; emptied when the Tentacle server starts | Tentacle server |
//!
//! `<id>` is `<receive ms>-<receiver>-<sequence>`, with 16 hex digits each, so names sort in acceptance
//! order. An entry consists of one line of JSON ([`Header`] and a checksum), a line feed, and the content. A
//! file appears under its final name only when it is complete and on disk.
//!
//! # Use by the data server
//!
//! When a lease update makes the node the owner of shard `s` in epoch `e`, wait until [`Spool::readiness`]
//! contains `(s, e)`. The local Tentacle server writes that once it has fetched the shard's entries from
//! every live node.
//!
//! Then repeat: find entries with [`Tail::poll`] and [`Spool::files`]`(s)` (sorted), read each with
//! [`Spool::read`], process it, commit it (with `header.key` in `treport_done`), and call
//! [`Spool::mark_done`], preceded by [`Spool::copy_to_bad`] if the file is rejected. If the agent's name maps
//! to another shard, call [`Spool::forward`] instead. An entry is forwarded at most once: if
//! `header.forwarded` is set, process it regardless.
//!
//! The same file may appear twice under different IDs; use the report key to deduplicate. All calls block on
//! disk I/O, so use a blocking thread.

mod bad;
mod dir_cache;
mod disk;
mod entry;
mod intake;
mod journal;
mod recover;
mod segment;
mod tail;

pub use bad::BadLosses;
pub use dir_cache::DirCache;
pub use entry::{Entry, EntryId, Header, Stored};
pub use intake::{Accepted, Intake, Offer};
pub use tail::{Tail, TailUpdate};

pub(crate) use intake::LARGE_FILE_BYTES;

use disk::{create_dir, remove, sync_dir, touch, write};
use entry::Location;
use segment::{EntryStatus, Segment};
use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

/// Format version of a spool entry's header.
pub const VERSION: u32 = 1;
const READINESS_FILE: &str = "readiness";
const READINESS_VERSION: &str = "1";
/// Prefix of the boot ID line in the readiness file. Older readers ignore this line.
const READINESS_BOOT_PREFIX: &str = "boot ";

/// Size limits of a spool.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum total content size of pending spool entries, in bytes. Files that would exceed it are
    /// rejected.
    pub max_bytes: u64,
    /// Maximum number of pending spool entries.
    pub max_entries: u64,
    /// Maximum number of files in `bad`, not counting the reason files.
    pub max_bad_files: usize,
    /// Maximum total size of the files in `bad`, in bytes.
    pub max_bad_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        // 10,000 agents send about 3 million files a day. A database outage of one hour must fit with a wide
        // margin.
        Limits { max_bytes: 8 << 30, max_entries: 2_000_000, max_bad_files: 1_000, max_bad_bytes: 256 << 20 }
    }
}

/// Error of a spool operation.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SpoolError {
    /// A file system operation failed.
    #[error("the spool cannot {action} {path}; check the disk and the directory's owner")]
    Io {
        /// The operation that failed, as a verb.
        action: &'static str,
        /// The affected path.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: Arc<io::Error>,
    },
    /// The spool has reached one of its limits, or the disk is full.
    #[error("the spool is full ({0}); it will drain when the data server resumes committing")]
    Full(&'static str),
    /// A spool entry with the same name but different content is pending.
    #[error("a different file named {0} is already pending in the spool")]
    Exists(String),
    /// A spool entry is corrupt.
    #[error("spool entry {path} is corrupt: {why}; move it out of the spool and have the sender resend it")]
    Corrupt {
        /// Path of the spool entry.
        path: PathBuf,
        /// Description of the corruption.
        why: String,
    },
    /// The spool entry has already been forwarded once.
    #[error("spool entry {0} has already been forwarded once and must be processed in its current shard")]
    ForwardedTwice(EntryId),
}

impl SpoolError {
    fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                SpoolError::Full("no space left on the disk")
            }
            _ => SpoolError::Io { action, path: path.to_owned(), source: Arc::new(source) },
        }
    }

    /// Returns whether the spool entry no longer exists. This is benign: another thread or process moved or
    /// deleted it first.
    pub fn is_not_found(&self) -> bool {
        matches!(self, SpoolError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// Handle to a spool directory. It is cheap to clone, and two processes may open the same directory.
#[derive(Clone, Debug)]
pub struct Spool {
    root: PathBuf,
    limits: Limits,
    /// The `work` directory, whose modification time signals new entries.
    work_dir: Arc<File>,
}

impl Spool {
    /// Opens the spool, creating any missing directories.
    pub fn open(root: impl Into<PathBuf>, limits: Limits) -> Result<Spool, SpoolError> {
        let root = root.into();
        for folder in ["work", "done", "forward", "bad", "tmp"] {
            create_dir(&root.join(folder))?;
        }
        let work = root.join("work");
        let work = Arc::new(File::open(&work).map_err(|e| SpoolError::io("open", &work, e))?);
        Ok(Spool { root, limits, work_dir: work })
    }

    /// Returns the spool directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the limits that the spool was opened with.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Returns a shard's pending spool entries in acceptance order. Reads the whole journal; use a [`Tail`]
    /// for incremental reads.
    pub fn entries(&self, shard: u16) -> Result<Vec<Entry>, SpoolError> {
        let records = self.journal_entries(|entry_shard, status| entry_shard == shard && status.is_none())?;
        self.merge_with_files(shard, records)
    }

    /// Merges journal entries with the shard's entry files. An entry that is being moved to its own file may
    /// be in both lists and is returned once.
    fn merge_with_files(&self, shard: u16, mut entries: Vec<Entry>) -> Result<Vec<Entry>, SpoolError> {
        entries.extend(self.files(shard)?);
        entries.sort_by_key(|entry| entry.id);
        entries.dedup_by_key(|entry| entry.id);
        Ok(entries)
    }

    /// Returns those of a shard's pending spool entries that have their own file.
    pub fn files(&self, shard: u16) -> Result<Vec<Entry>, SpoolError> {
        list(&self.shard_dir("work", shard), shard)
    }

    /// Returns an incremental reader of the journal.
    pub fn tail(&self) -> Tail {
        Tail::new(self.clone())
    }

    /// Returns the journal entries whose shard and status match the predicate.
    fn journal_entries(
        &self,
        predicate: impl Fn(u16, Option<EntryStatus>) -> bool,
    ) -> Result<Vec<Entry>, SpoolError> {
        let mut found = Vec::new();
        for name in segment::names(&self.root)? {
            let segment = match Segment::open(&self.root, &name) {
                Err(error) if error.is_not_found() => continue,
                segment => segment?,
            };
            let (mut offset, statuses) = (0, segment.statuses()?);
            segment.entries(&mut offset, |_, entry| {
                if predicate(entry.shard, statuses.get(&(entry.shard, entry.id)).copied()) {
                    found.push(entry);
                }
            })?;
        }
        Ok(found)
    }

    /// Returns the shards that have had entries in this spool. Some may be empty by now.
    pub fn shards(&self) -> Result<Vec<u16>, SpoolError> {
        let mut shards = self.shards_in("work")?;
        shards.extend(self.journal_entries(|_, _| true)?.iter().map(|entry| entry.shard));
        shards.sort_unstable();
        shards.dedup();
        Ok(shards)
    }

    /// Returns the shards that have had entry files in `work`.
    pub(crate) fn shards_with_files(&self) -> Result<Vec<u16>, SpoolError> {
        self.shards_in("work")
    }

    /// Returns whether the shard has any pending spool entry.
    pub fn has_work(&self, shard: u16) -> bool {
        self.entries(shard).is_ok_and(|entries| !entries.is_empty())
    }

    /// Returns a timestamp that changes when a spool entry is added to `work` for any shard. Directory
    /// timestamps are coarse, so a second change shortly after the first may leave it unchanged.
    pub fn work_modified(&self) -> Option<SystemTime> {
        modified_time(&self.root.join("work"))
    }

    /// Like [`work_modified`](Self::work_modified), for one shard.
    pub fn shard_modified(&self, shard: u16) -> Option<SystemTime> {
        modified_time(&self.shard_dir("work", shard))
    }

    /// Reads a spool entry's header and content, and verifies its checksum.
    pub fn read(&self, entry: &Entry) -> Result<Stored, SpoolError> {
        entry.read()
    }

    /// Marks a spool entry as committed, so that the Tentacle server deletes it on both nodes.
    pub fn mark_done(&self, entry: &Entry) -> Result<(), SpoolError> {
        self.mark_all_done(std::slice::from_ref(entry))
    }

    /// Marks several entries as committed. Attempts all of them and returns the first error.
    pub fn mark_all_done(&self, entries: &[Entry]) -> Result<(), SpoolError> {
        let (mut outcome, mut files) = (Ok(()), Vec::new());
        for part in entries.chunk_by(|first, other| first.segment() == other.segment()) {
            let Some(segment) = part.first().and_then(Entry::segment) else {
                files.extend(part.iter().cloned());
                continue;
            };
            let ids: Vec<_> = part.iter().map(|entry| (entry.shard, entry.id)).collect();
            outcome = outcome.and(segment.append_status(EntryStatus::Done, &ids));
            // The Tentacle server reads the status log one last time when it deletes a segment. From then on,
            // the segment's entries are files and must be moved.
            if segment.is_deleted() {
                files.extend(ids.into_iter().map(|(shard, id)| self.entry(shard, id)));
            }
        }
        for entry in files {
            match self.move_entry(&entry, "done", entry.shard) {
                Err(error) if error.is_not_found() => {}
                moved => outcome = outcome.and(moved),
            }
        }
        outcome
    }

    /// Returns the new location of a journal entry whose segment has been deleted, or `None` if the entry has
    /// not moved.
    pub fn relocated(&self, entry: &Entry) -> Option<Entry> {
        entry.segment().is_some_and(|segment| segment.is_deleted()).then(|| self.entry(entry.shard, entry.id))
    }

    /// Passes a spool entry whose agent name maps to `shard` to the Tentacle server, which sends it to that
    /// shard's owner.
    pub fn forward(&self, entry: &Entry, shard: u16) -> Result<(), SpoolError> {
        if self.read(entry)?.header.forwarded {
            return Err(SpoolError::ForwardedTwice(entry.id));
        }
        let Some(segment) = entry.segment() else { return self.move_entry(entry, "forward", shard) };
        let target = self.file("forward", shard, entry.id);
        self.write_file(target.path(), &entry.bytes()?, true)?;
        segment.append_status(EntryStatus::Forwarded, &[(entry.shard, entry.id)])
    }

    /// Returns the shards whose entries have been fetched from every live node, each with its ownership
    /// epoch. If the readiness file is missing or unreadable, no shard is ready.
    pub fn readiness(&self) -> HashMap<u16, u64> {
        let text = fs::read_to_string(self.root.join(READINESS_FILE)).unwrap_or_default();
        let mut lines = text.lines();
        if lines.next() != Some(READINESS_VERSION) {
            return HashMap::new();
        }
        // After a reboot, entries may be corrupt from a power failure until the Tentacle server has recovered
        // the journal.
        let boot = text.lines().find_map(|line| line.strip_prefix(READINESS_BOOT_PREFIX));
        if boot.is_some_and(|boot| boot != journal::boot_id()) {
            return HashMap::new();
        }
        let parse_line = |line: &str| {
            let (shard, epoch) = line.split_once(' ')?;
            Some((u16::from_str_radix(shard, 16).ok()?, epoch.parse().ok()?))
        };
        lines.filter_map(parse_line).collect()
    }

    /// Publishes the only shards and epochs that the data server may process. Called by the Tentacle server.
    /// All shards share one file, because writing a file per shard would slow down a takeover of 2,000
    /// shards.
    pub fn set_readiness(&self, epochs: &HashMap<u16, u64>) -> Result<(), SpoolError> {
        let mut text = format!("{READINESS_VERSION}\n{READINESS_BOOT_PREFIX}{}\n", journal::boot_id());
        for (shard, epoch) in epochs {
            text.push_str(&format!("{} {epoch}\n", hex(*shard)));
        }
        // Not synced: after a crash, the other nodes should be queried again anyway.
        let (target, temp) = (self.root.join(READINESS_FILE), self.root.join("tmp").join(READINESS_FILE));
        fs::write(&temp, text).map_err(|e| SpoolError::io("write", &temp, e))?;
        fs::rename(&temp, &target).map_err(|e| SpoolError::io("rename", &target, e))
    }

    /// Returns the spool entries that the data server has committed, for the Tentacle server to delete.
    pub fn done_entries(&self) -> Result<Vec<Entry>, SpoolError> {
        let mut done = self.journal_entries(|_, status| status == Some(EntryStatus::Done))?;
        done.extend(self.scan_done(&mut DirCache::default())?);
        Ok(done)
    }

    /// Returns the committed entries that have their own file. Meant for polling: skips directories that were
    /// empty and have not changed.
    pub fn scan_done(&self, dir_cache: &mut DirCache) -> Result<Vec<Entry>, SpoolError> {
        self.scan_entries("done", dir_cache)
    }

    /// Returns the spool entries that the Tentacle server must forward. The `shard` of each is the
    /// destination shard.
    pub fn forward_entries(&self) -> Result<Vec<Entry>, SpoolError> {
        self.scan_forward(&mut DirCache::default())
    }

    /// Like [`scan_done`](Self::scan_done), for entries to forward. These always have their own file.
    pub fn scan_forward(&self, dir_cache: &mut DirCache) -> Result<Vec<Entry>, SpoolError> {
        self.scan_entries("forward", dir_cache)
    }

    /// Returns whether the spool entry has been committed on this node and its replica has yet to be deleted.
    pub fn is_done(&self, shard: u16, id: EntryId) -> bool {
        self.file("done", shard, id).path().exists()
            || self.done_entries().is_ok_and(|done| done.iter().any(|entry| entry.id == id))
    }

    /// Returns whether the spool entry is pending on this node.
    pub fn is_pending(&self, shard: u16, id: EntryId) -> bool {
        self.entry(shard, id).path().exists()
            || self.entries(shard).is_ok_and(|entries| entries.iter().any(|entry| entry.id == id))
    }

    /// Returns a handle to the spool entry's location in `work`, whether or not the file exists.
    pub fn entry(&self, shard: u16, id: EntryId) -> Entry {
        self.file("work", shard, id)
    }

    fn file(&self, folder: &str, shard: u16, id: EntryId) -> Entry {
        Entry { id, shard, location: Location::File(self.shard_dir(folder, shard).join(id.file_name())) }
    }

    /// Durably writes a spool entry with the given header to its own file. Idempotent.
    pub fn put(&self, header: &Header, content: &[u8]) -> Result<Entry, SpoolError> {
        let entry = self.entry(header.shard, header.id());
        self.write_file(entry.path(), &entry::encode(header, content)?, true)?;
        self.notify_data_server();
        Ok(entry)
    }

    /// Signals to the data server that there are new spool entries.
    fn notify_data_server(&self) {
        // The timestamp is updated after the entries are written, so a scan in between is repeated. If the
        // update fails, the entries are still stored and a later scan finds them.
        if let Err(error) = touch(&self.work_dir) {
            tracing::warn!(%error, "cannot notify the data server of new files");
        }
    }

    /// Deletes a spool entry, whether it is in the journal or has its own file. A missing entry is not an
    /// error.
    pub fn delete(&self, entry: &Entry) -> Result<(), SpoolError> {
        match entry.segment() {
            Some(segment) => segment.append_status(EntryStatus::Deleted, &[(entry.shard, entry.id)]),
            None => remove(entry.path()),
        }
    }

    fn move_entry(&self, entry: &Entry, folder: &str, shard: u16) -> Result<(), SpoolError> {
        let target = self.file(folder, shard, entry.id);
        // Not synced: if the rename is lost, the entry is processed again and deduplicated by its report key.
        let moved = match fs::rename(entry.path(), target.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_dir(&self.shard_dir(folder, shard))?;
                fs::rename(entry.path(), target.path())
            }
            moved => moved,
        };
        moved.map_err(|e| SpoolError::io("move", entry.path(), e))
    }

    fn shard_dir(&self, folder: &str, shard: u16) -> PathBuf {
        self.root.join(folder).join(hex(shard))
    }

    fn shards_in(&self, folder: &str) -> Result<Vec<u16>, SpoolError> {
        let path = self.root.join(folder);
        let mut shards: Vec<u16> = fs::read_dir(&path)
            .map_err(|e| SpoolError::io("list", &path, e))?
            .flatten()
            .filter_map(|file| u16::from_str_radix(file.file_name().to_str()?, 16).ok())
            .collect();
        shards.sort_unstable();
        Ok(shards)
    }

    fn scan_entries(&self, folder: &str, dir_cache: &mut DirCache) -> Result<Vec<Entry>, SpoolError> {
        let mut all = Vec::new();
        for shard in self.shards_in(folder)? {
            let path = self.shard_dir(folder, shard);
            let Some(scan) = dir_cache.begin_scan(shard, modified_time(&path)) else { continue };
            let entries = list(&path, shard)?;
            dir_cache.finish_scan(&scan, entries.is_empty());
            all.extend(entries);
        }
        Ok(all)
    }

    /// Writes a temporary file and renames it to `target`. If `synced` is set, the file is on disk when this
    /// returns.
    fn write_file(&self, target: &Path, bytes: &[u8], synced: bool) -> Result<(), SpoolError> {
        let (temp, folder) = (self.temp_path(target), target.parent().unwrap_or(&self.root));
        let renamed = |()| fs::rename(&temp, target).map_err(|e| SpoolError::io("rename", target, e));
        let written =
            write(&temp, bytes, synced).and_then(renamed).or_else(|error| match error.is_not_found() {
                // This is the first file in its directory.
                true => create_dir(folder).and_then(|()| renamed(())),
                false => Err(error),
            });
        if written.is_err() {
            let _ = fs::remove_file(&temp);
        }
        written.and_then(|()| if synced { sync_dir(folder) } else { Ok(()) })
    }

    /// Returns a unique path in `tmp`.
    fn temp_path(&self, target: &Path) -> PathBuf {
        let name = target.file_name().and_then(|name| name.to_str()).unwrap_or("file");
        // Both processes write here (entries and bad files). The PID makes names unique across processes, and
        // the counter across threads.
        let number = TEMP_COUNTER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let short: String = name.chars().rev().take(40).collect();
        self.root.join("tmp").join(format!("{}-{number}-{short}", std::process::id()))
    }
}

static TEMP_COUNTER: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);

fn modified_time(folder: &Path) -> Option<SystemTime> {
    folder.metadata().ok()?.modified().ok()
}

fn hex(shard: u16) -> String {
    format!("{shard:03x}")
}

fn list(folder: &Path, shard: u16) -> Result<Vec<Entry>, SpoolError> {
    let files = match fs::read_dir(folder) {
        Ok(files) => files,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(SpoolError::io("list", folder, e)),
    };
    let mut entries: Vec<Entry> = files
        .flatten()
        .filter_map(|file| {
            let id = EntryId::from_file_name(file.file_name().to_str()?)?;
            Some(Entry { id, shard, location: Location::File(file.path()) })
        })
        .collect();
    entries.sort_unstable_by_key(|entry| entry.id);
    Ok(entries)
}

#[cfg(test)]
mod tests;
